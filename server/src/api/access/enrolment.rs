//! `Access.TokenCreate` and `Access.Enroll`.

use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::{
    Refusal, State, TokenDigest,
    access::{Claim, SIGN_IN_PREFIX, ShownCertificate, check_name_pattern},
};
use holdfast_kernel::{
    access::Caller,
    api::certificates,
    audit::{Entry, Who, action},
    context::NodeContext,
    identity::{CaPin, PublicKey, public_key_of},
    status::{self, Reason, invalid},
};
use holdfast_model::token::{ENROLMENT, TokenText};
use holdfast_proto::{
    Timestamp, limits,
    log::v1::{self as log, identity_change::Change},
    v1,
};
use tonic::Status;
use zeroize::Zeroizing;

use super::{
    AccessService, body_of,
    issue::{self, Signed},
    sign_in, waiting,
};

/// A call of `Access.Enroll`.
pub(super) struct Attempt<'a> {
    service: &'a AccessService,
    pub(super) context: &'a NodeContext,
    pub(super) caller: &'a Caller,
    pub(super) token: TokenDigest,
    public_key: PublicKey,
    pub(super) deadline: Instant,
}

/// The answer to a machine.
enum Answer {
    /// Its key is listed already, by an earlier attempt or by an admission.
    Listed(v1::IdentityCertificate),
    New(v1::EnrolmentToken),
    Waits(v1::WaitingMachine),
    /// A known machine has a new key and a revoked token. It is recorded as rejected, because its disk may be new too.
    Refused(v1::WaitingMachine, Refusal),
}

pub(super) async fn create_token(
    context: &NodeContext,
    caller: &Caller,
    request: v1::TokenCreateRequest,
    deadline: Instant,
) -> Result<v1::TokenCreateResponse, Status> {
    let (mut wanted, mut ttl_ms) = (request.token.unwrap_or_default(), request.ttl_ms);
    if wanted.sign_in {
        if wanted.replace
            || wanted.validity_ms > MAX_SESSION_MS
            || wanted.roles.len() > limits::GRANT_ROLES
        {
            return Err(invalid(format!(
                "a sign-in token has at most {} roles, replaces no machines, and its certificates are valid for at \
                 most a day",
                limits::GRANT_ROLES
            )));
        }
        (wanted.name, wanted.uses, wanted.temporary) =
            (format!("{SIGN_IN_PREFIX}*"), u32::MAX, true);
        ttl_ms = SIGN_IN_TTL_MS;
        if wanted.validity_ms == 0 {
            wanted.validity_ms = SESSION_MS;
        }
    } else if wanted.uses == 0 || !(1..=limits::ENROLMENT_TOKEN_TTL_MS).contains(&ttl_ms) {
        return Err(invalid(
            "a token has at least one use, and is valid for at most a year",
        ));
    }
    check_name_pattern(&wanted.name).map_err(invalid)?;
    let validity = issue::validity(wanted.validity_ms)?;
    context.barrier(deadline).await?;
    context.read(check_ca_is_safe)?;
    // During a rotation it must work before and after the old CA is retired.
    let shown = public_key_of(&context.trust.own()).map_err(invalid)?;
    let pins = [CaPin::of(&shown), certificates::held(context)?.pin()];
    let text = TokenText {
        cluster: context.cluster.to_string(),
        secret: Zeroizing::new(rand::random()),
        pins: pins.map(|pin| *pin.as_bytes()),
        fields: [vec![wanted.name.clone()], context.read(endpoints)].concat(),
    };
    let (digest, now_ms) = (TokenDigest::of(&*text.secret), context.replica.now_ms());
    let token = v1::EnrolmentToken {
        id: digest.id(),
        used: 0,
        expires_at_ms: now_ms + ttl_ms,
        validity_ms: validity.as_millis() as u64,
        author: caller.author().to_string(),
        created_at_ms: now_ms,
        revoked_at_ms: 0,
        ..wanted
    };
    let body = body_of(Change::TokenCreate(log::DigestedToken {
        digest: Bytes::copy_from_slice(digest.as_bytes()),
        token: Some(token.clone()),
    }));
    // A repeated call creates another token, so the reply to the first would not match it.
    let author = token.author.clone();
    context.propose_for(author, body, deadline).await?;
    Ok(v1::TokenCreateResponse {
        header: context.header_now(),
        token: Some(token),
        text: text.encode(ENROLMENT).to_string(),
    })
}

/// Everyone can call this method, so nothing is signed or proposed before the token is known to be valid.
pub(super) async fn enroll(
    service: &AccessService,
    caller: &Caller,
    request: v1::EnrollRequest,
    deadline: Instant,
) -> Result<v1::EnrollResponse, Status> {
    let identity = issue::identity(&request.name)?;
    if !request.name.starts_with(char::is_alphanumeric) {
        return Err(invalid(
            "the name of a machine begins with a letter or a digit",
        ));
    }
    let attempt = Attempt {
        service,
        context: &service.context,
        caller,
        token: TokenDigest::of(&request.secret),
        public_key: PublicKey::from_request(&request.certificate_request).map_err(invalid)?,
        deadline,
    };
    certificates::held(attempt.context)?;
    if request.subject.is_empty() {
        attempt.enroll(&identity).await
    } else {
        sign_in::sign_in(&attempt, identity, request).await
    }
}

impl Attempt<'_> {
    async fn enroll(&self, asked: &str) -> Result<v1::EnrollResponse, Status> {
        let (identity, answer) = self
            .check(|state, now| {
                let identity = state.access().spelling(asked).unwrap_or(asked);
                Ok((identity.to_owned(), self.answer(state, identity, now)?))
            })
            .await?;
        let signed = match answer {
            Answer::Waits(machine) => {
                return Err(
                    waiting::refuse(self.context, self.caller, machine, self.deadline).await,
                );
            }
            Answer::Refused(machine, refusal) => {
                waiting::note_refusal(self.context, self.caller, machine, self.deadline).await;
                return Err(status::refused(&refusal));
            }
            Answer::Listed(listed) => {
                let left_ms = listed
                    .expires_at_ms
                    .saturating_sub(self.context.replica.now_ms());
                let signed = self.sign(
                    &identity,
                    left_ms,
                    listed.renewal() == v1::Renewal::Temporary,
                )?;
                let entry = self.entry(&identity, &format!("certificate {:016x} again", listed.id));
                let entry = entry.allowed(format!("holds token {:016x}", listed.token));
                self.context.audit.record(entry).await?;
                signed
            }
            Answer::New(token) => {
                let signed = self.sign(&identity, token.validity_ms, token.temporary)?;
                let change = Change::Certify(log::Certify {
                    identity: identity.clone(),
                    certificate: Some(signed.listed.clone()),
                    token_digest: Bytes::copy_from_slice(self.token.as_bytes()),
                    renews_issued_at_ms: 0,
                });
                let what = format!("certificate {:016x}", signed.listed.id);
                self.propose(&identity, &what, &token, change).await?;
                // A follower applies the entry after the leader has answered.
                self.context.barrier(self.deadline).await?;
                signed
            }
        };
        let roles = self
            .context
            .read(|state| state.access().roles_of(&identity));
        Ok(self.response(
            identity,
            roles.iter().map(ToString::to_string).collect(),
            signed,
        ))
    }

    fn answer(&self, state: &State, identity: &str, now: Timestamp) -> Result<Answer, Refusal> {
        let (access, key, token) = (
            state.access(),
            ShownCertificate::id_of(self.public_key.der()),
            self.token.id(),
        );
        // A machine that the token has brought this far does not depend on its expiry or its uses any more.
        let known = access
            .identity(identity)
            .filter(|known| known.revoked.is_none());
        let listed =
            known.and_then(|known| known.valid_certificates(now).find(|one| one.id == key));
        let listed = listed
            .filter(|one| one.token == token && !one.renewed && !access.is_from_sign_in(identity));
        // The cluster forgets a token, and with it a revocation.
        let retired_ms = state.retired_before().map_or(0, Timestamp::as_millis);
        let oldest_ms = now.as_millis().saturating_sub(FETCH_MS).max(retired_ms);
        if let Some(listed) =
            listed.filter(|one| one.issued_at_ms >= oldest_ms && !access.is_token_revoked(token))
        {
            return Ok(Answer::Listed(listed.clone()));
        }
        let waiting = access
            .waiting_with(identity, key)
            .filter(|one| one.token == token || one.rejected);
        if let Some(waiting) = waiting.filter(|one| !access.is_token_revoked(one.token)) {
            return Ok(Answer::Waits(waiting.clone()));
        }
        let machine = |token: &v1::EnrolmentToken, roles| v1::WaitingMachine {
            identity: identity.to_owned(),
            key,
            token: token.id,
            roles,
            validity_ms: token.validity_ms,
            temporary: token.temporary,
            ..v1::WaitingMachine::default()
        };
        let version = state.cluster_version();
        let refusal = match access.check_enrolment(self.token, identity, key, now, version) {
            Ok((token, Claim::Waits)) => {
                return Ok(Answer::Waits(machine(token, token.roles.clone())));
            }
            Ok((token, _)) => return Ok(Answer::New(token.clone())),
            Err(refusal) => refusal,
        };
        // The token in an image has often ended when a machine is reinstalled. It then brings no roles.
        let is_reinstalled = known.is_some_and(|known| {
            let listed = || known.certificates.iter();
            listed().any(|one| one.token != 0)
                && listed().all(|one| one.id != key)
                && !known.is_from_sign_in()
        });
        let shown = access.tokens().find(|one| one.id == token && !one.sign_in);
        match shown.filter(|_| is_reinstalled) {
            Some(token) if token.revoked_at_ms != 0 => {
                Ok(Answer::Refused(machine(token, Vec::new()), refusal))
            }
            Some(token) if token.used >= token.uses || token.expires_at_ms <= now.as_millis() => {
                Ok(Answer::Waits(machine(token, Vec::new())))
            }
            _ => Err(refusal),
        }
    }

    /// Decides by the newest state. An address that has failed too often is refused without asking the leader.
    pub(super) async fn check<T>(
        &self,
        check: impl Fn(&State, Timestamp) -> Result<T, Refusal>,
    ) -> Result<T, Status> {
        let check = || {
            let (state, now_ms) = (
                self.context.replica.store().view(),
                self.context.replica.now_ms(),
            );
            check_ca_is_safe(&state)?;
            check(&state, Timestamp::from_millis(now_ms))
                .map_err(|refusal| status::refused(&refusal))
        };
        let address = self.caller.address().map(|address| address.ip());
        if let Err(status) = check()
            && !self.service.attempts.admit(address, Instant::now())
        {
            return Err(if Reason::TokenInvalid.is_of(&status) {
                Reason::TooMany.status(
                    "too many enrolments from this address have failed; wait a minute, and use a valid token",
                )
            } else {
                status
            });
        }
        self.context.barrier(self.deadline).await?;
        check()
    }

    pub(super) fn sign(
        &self,
        identity: &str,
        validity_ms: u64,
        is_temporary: bool,
    ) -> Result<Signed, Status> {
        let renewal = if is_temporary {
            v1::Renewal::Temporary
        } else {
            v1::Renewal::Allowed
        };
        let (authority, validity) = (
            certificates::held(self.context)?,
            Duration::from_millis(validity_ms),
        );
        let mut signed = Signed::new(
            self.context,
            &authority,
            identity,
            &self.public_key,
            validity,
            renewal,
        )?;
        signed.listed.token = self.token.id();
        Ok(signed)
    }

    /// Records a use of the token in the audit log, and then proposes it.
    pub(super) async fn propose(
        &self,
        identity: &str,
        what: &str,
        token: &v1::EnrolmentToken,
        change: Change,
    ) -> Result<(), Status> {
        let (context, entry) = (self.context, self.entry(identity, what));
        let entry = entry.allowed(format!("holds token {:016x} of {}", token.id, token.author));
        context.audit.record(entry.clone()).await?;
        let proposed = context.propose_for(identity.to_owned(), body_of(change), self.deadline);
        proposed
            .await
            .map(drop)
            .map_err(|status| context.audit.note_failure(entry, status))
    }

    fn entry(&self, identity: &str, what: &str) -> Entry {
        let who = Who::new(identity.to_owned(), self.caller.address());
        Entry::by_caller(who, action::ENROLL).target(format!("{identity}: {what}"))
    }

    pub(super) fn response(
        &self,
        identity: String,
        roles: Vec<String>,
        signed: Signed,
    ) -> v1::EnrollResponse {
        v1::EnrollResponse {
            certificate: signed.certificate,
            authority: signed.authority,
            expires_at_ms: signed.listed.expires_at_ms,
            endpoints: self.context.read(endpoints),
            roles,
            identity,
        }
    }
}

/// With the key of a CA that has leaked, anyone can pose as a node and collect tokens.
fn check_ca_is_safe(state: &State) -> Result<(), Status> {
    let cause = state.next_authority().and_then(|next| next.cause.as_ref());
    if cause.is_some_and(|cause| cause.member.is_some()) {
        Err(Reason::NotPossible.status(
            "a compromised CA is being replaced, so no machine can enrol; complete this with `kvctl ca replace`, \
             then create a token",
        ))
    } else {
        Ok(())
    }
}

/// The addresses of the members that serve clients.
fn endpoints(state: &State) -> Vec<String> {
    let members = state.members();
    let serving = members.filter(|member| !member.removed && member.role.holds_keys());
    serving.map(|member| member.address.to_string()).collect()
}

/// How long a machine can fetch the certificate for a listed key with a token that has ended.
const FETCH_MS: u64 = 30 * 24 * 60 * 60 * 1_000;
const SESSION_MS: u64 = 60 * 60 * 1_000;
const MAX_SESSION_MS: u64 = 24 * SESSION_MS;
/// A console runs unattended, so its token must outlast it.
const SIGN_IN_TTL_MS: u64 = 100 * limits::ENROLMENT_TOKEN_TTL_MS;
