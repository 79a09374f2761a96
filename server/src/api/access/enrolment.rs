//! `Access.TokenCreate` and `Access.Enroll`.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use bytes::Bytes;
use holdfast_core::{
    State, TokenDigest,
    access::{ShownCertificate, check_name_pattern},
};
use holdfast_kernel::{
    access::Caller,
    api::certificates,
    audit::{Entry, Who, action},
    cluster_version::{self, MACHINES},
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
};

pub(super) async fn create_token(
    context: &NodeContext,
    caller: &Caller,
    request: v1::TokenCreateRequest,
    deadline: Instant,
) -> Result<v1::TokenCreateResponse, Status> {
    let wanted = request.token.unwrap_or_default();
    check_name_pattern(&wanted.name).map_err(invalid)?;
    if wanted.uses == 0 || !(1..=limits::ENROLMENT_TOKEN_TTL_MS).contains(&request.ttl_ms) {
        return Err(invalid(
            "a token has at least one use, and is valid for at most a year",
        ));
    }
    let validity = issue::validity(wanted.validity_ms)?;
    cluster_version::require(context, MACHINES, "a token for clients", deadline).await?;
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
        expires_at_ms: now_ms + request.ttl_ms,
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
    context
        .propose_own(author, String::new(), body, deadline)
        .await?;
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
    let context = &service.context;
    let (identity, digest) = (
        issue::identity(&request.name)?,
        TokenDigest::of(&request.secret),
    );
    if !request.name.starts_with(char::is_alphanumeric) {
        return Err(invalid(
            "the name of a machine begins with a letter or a digit",
        ));
    }
    let public_key = PublicKey::from_request(&request.certificate_request).map_err(invalid)?;
    let authority = certificates::held(context)?;
    let id = ShownCertificate::id_of(public_key.der());
    let check = || {
        let now = Timestamp::from_millis(context.replica.now_ms());
        context.read(|state| {
            check_ca_is_safe(state)?;
            let token = state.access().check_enrolment(digest, &identity, id, now);
            token.cloned().map_err(|refusal| status::refused(&refusal))
        })
    };
    let address = caller.address().map(|address| address.ip());
    let token = match check() {
        Ok(token) => token,
        Err(status) if !service.attempts.admit(address, Instant::now()) => {
            if Reason::NameTaken.is_of(&status) {
                return Err(status);
            }
            return Err(Reason::TooMany.status(
                "too many enrolments from this address have failed; wait a minute, and use a valid token",
            ));
        }
        Err(_) => {
            context.barrier(deadline).await?;
            check()?
        }
    };
    let validity = Duration::from_millis(token.validity_ms);
    let renewal = match token.temporary {
        true => v1::Renewal::Temporary,
        false => v1::Renewal::Allowed,
    };
    let mut signed = Signed::new(
        context,
        &authority,
        &identity,
        &public_key,
        validity,
        renewal,
    )?;
    signed.listed.token = token.id;
    let earlier = context.read(|state| state.access().roles_of(&identity));
    let roles = earlier.iter().map(ToString::to_string).chain(token.roles);
    let roles = Vec::from_iter(BTreeSet::from_iter(roles));
    let entry = Entry::by_caller(Who::new(identity.clone(), caller.address()), action::ENROLL)
        .target(format!("{identity}: certificate {id:016x}"))
        .allowed(format!("holds token {:016x} of {}", token.id, token.author));
    context.audit.record(entry.clone()).await?;
    let body = body_of(Change::Certify(log::Certify {
        identity: identity.clone(),
        certificate: Some(signed.listed),
        token_digest: Bytes::copy_from_slice(digest.as_bytes()),
        renews_issued_at_ms: 0,
    }));
    let proposed = context.propose_own(identity, String::new(), body, deadline);
    proposed
        .await
        .map_err(|status| context.audit.note_failure(entry, status))?;
    Ok(v1::EnrollResponse {
        certificate: signed.certificate,
        authority: signed.authority,
        expires_at_ms: signed.listed.expires_at_ms,
        endpoints: context.read(endpoints),
        roles,
    })
}

/// With the key of a CA that has leaked, anyone can pose as a node and collect tokens.
fn check_ca_is_safe(state: &State) -> Result<(), Status> {
    let cause = state.next_authority().and_then(|next| next.cause.as_ref());
    match cause.is_some_and(|cause| cause.member.is_some()) {
        true => Err(Reason::NotPossible.status(
            "a compromised CA is being replaced, so no machine can enrol; complete this with `kvctl ca replace`, \
             then create a token",
        )),
        false => Ok(()),
    }
}

/// The addresses of the members that serve clients.
fn endpoints(state: &State) -> Vec<String> {
    let members = state.members();
    let serving = members.filter(|member| !member.removed && member.role.holds_keys());
    serving.map(|member| member.address.to_string()).collect()
}
