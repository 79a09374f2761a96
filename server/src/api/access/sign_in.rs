//! `Access.Enroll` with a sign-in token, and `Access.SignOut`.

use std::time::Instant;

use bytes::Bytes;
use holdfast_core::{
    Refusal, State, TokenDigest,
    access::{Claim, SIGN_IN_PREFIX, SignIn},
};
use holdfast_kernel::{access::Caller, context::NodeContext, status::Reason};
use holdfast_model::token::REVOKED;
use holdfast_proto::{
    log::v1::{self as log, identity_change::Change},
    v1,
};
use tonic::{Status, metadata::MetadataValue};

use super::{body_of, enrolment::Attempt, waiting};

pub(super) async fn sign_in(
    attempt: &Attempt<'_>,
    identity: String,
    request: v1::EnrollRequest,
) -> Result<v1::EnrollResponse, Status> {
    let (subject, roles) = (request.subject, request.roles);
    let checked = attempt.check(|state, now| {
        let access = state.access();
        let mut sign_in = SignIn {
            identity: identity[..].into(),
            subject: subject.clone(),
            roles: roles.clone(),
            token: attempt.token,
        };
        // Before the search, which only a valid token may cause.
        if let Err(refusal) = access.check_sign_in(&sign_in, now)
            && refusal.reason != holdfast_core::Reason::NameTaken
        {
            return Err(refusal);
        }
        // An account keeps its first name. Under a second one, it could approve its own proposals, or escape a revocation.
        let mut all = access.identities();
        if let Some((first, known)) = all.find(|(_, known)| known.subject == subject) {
            if known.revoked.is_some() {
                let message = format!("{first} was revoked, so this account cannot sign in");
                return Err(Refusal::new(holdfast_core::Reason::NameTaken, message));
            }
            sign_in.identity = first.clone();
        }
        let (token, claim) = access.check_sign_in(&sign_in, now)?;
        let earlier = access.roles_of(&sign_in.identity);
        Ok((sign_in.identity.to_string(), token.clone(), claim, earlier))
    });
    let (identity, token, claim, earlier) = checked
        .await
        .map_err(|refusal| mark_if_revoked(refusal, attempt.context, &subject))?;
    let signed = match claim {
        _ if roles.is_empty() && (earlier.is_empty() || claim == Claim::Waits) => {
            return Ok(v1::EnrollResponse {
                roles: token.roles,
                ..v1::EnrollResponse::default()
            });
        }
        _ if roles.is_empty() => None,
        Claim::Waits => {
            let person = v1::WaitingMachine {
                identity,
                key: TokenDigest::of(subject.as_bytes()).id(),
                token: token.id,
                subject,
                ..v1::WaitingMachine::default()
            };
            return Err(
                waiting::refuse(attempt.context, attempt.caller, person, attempt.deadline).await,
            );
        }
        _ => Some(attempt.sign(&identity, token.validity_ms, true)?),
    };
    let certificate = signed.as_ref().map(|signed| signed.listed.clone());
    let what = match &certificate {
        Some(one) => format!(
            "certificate {:016x} for {subject} with the roles {}",
            one.id,
            roles.join(", ")
        ),
        None => format!("no roles for {subject}"),
    };
    let change = Change::SignIn(log::SignIn {
        identity: identity.clone(),
        subject,
        roles: roles.clone(),
        token_digest: Bytes::copy_from_slice(attempt.token.as_bytes()),
        certificate,
    });
    attempt.propose(&identity, &what, &token, change).await?;
    Ok(signed.map_or_else(Default::default, |signed| {
        attempt.response(identity, roles, signed)
    }))
}

/// Lets a console tell a person that her access was removed, and not that its settings are wrong.
fn mark_if_revoked(mut refusal: Status, context: &NodeContext, subject: &str) -> Status {
    let is_revoked = |state: &State| {
        let mut all = state.access().identities();
        all.any(|(_, known)| known.subject == subject && known.revoked.is_some())
    };
    // Only the holder of a valid token gets this reason.
    if Reason::NameTaken.is_of(&refusal) && context.read(is_revoked) {
        let mark = MetadataValue::from_static("true");
        refusal.metadata_mut().insert(REVOKED, mark);
    }
    refusal
}

/// Refuses to give roles or a certificate to the name of a person. The next sign-in would remove the roles, or be locked out.
pub(super) fn check_not_a_person(state: &State, identity: &str) -> Result<(), Status> {
    let access = state.access();
    let is_free = access.identity(identity).is_none() && access.roles_of(identity).is_empty();
    let is_reserved = identity
        .trim_start_matches("client/")
        .starts_with(SIGN_IN_PREFIX)
        && is_free
        && access.tokens().any(|token| token.sign_in);
    if is_reserved || access.is_from_sign_in(identity) {
        Err(Reason::NameTaken.status(format!(
            "{identity} is reserved for a person who signs in at a console, and gets roles only from groups; nothing was \
             changed, change a role in [groups] of the console instead"
        )))
    } else {
        Ok(())
    }
}

pub(super) async fn sign_out(
    context: &NodeContext,
    caller: &Caller,
    deadline: Instant,
) -> Result<(), Status> {
    context.barrier(deadline).await?;
    let is_session = context.read(|state| state.access().is_from_sign_in(caller.author()));
    let Some(certificate) = caller.certificate().filter(|_| is_session) else {
        return Err(Reason::NotPossible.status(
            "this certificate is not from a sign-in; nothing was changed, use `kvctl identity revoke --certificate`",
        ));
    };
    let body = body_of(Change::CertificateRevoke(log::CertificateRevoke {
        identity: certificate.identity.clone(),
        id: certificate.shown.id,
    }));
    context
        .propose_for(certificate.identity.clone(), body, deadline)
        .await?;
    // A follower applies the entry after the leader has answered.
    context.barrier(deadline).await
}
