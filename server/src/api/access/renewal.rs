//! `Access.IdentityRenew`: a client gets a new certificate for the key that it has shown in the handshake.
//!
//! Invariants:
//! 1. A temporary certificate never gets a later expiry. It only follows a planned rotation of the CA.
//! 2. A certificate of a CA whose key may have leaked is not renewed.
//! 3. A rotation waits for a client until it has *stored* its new certificate, and says so by a second call.
//! 4. A call that changes nothing is not proposed.

use std::time::{Duration, Instant};

use holdfast_core::access::{Capability, Target};
use holdfast_kernel::{
    access::{Caller, Denied},
    api::certificates,
    audit::{Entry, action},
    context::NodeContext,
    gate::ca_rotation,
    identity::{PublicKey, authority::CLOCK_TOLERANCE, tls::CertificateStatus},
    status::{Reason, invalid},
};
use holdfast_proto::{
    limits,
    log::v1::{self as log, identity_change::Change},
    time::is_unset,
    v1,
};
use tonic::Status;

use super::{body_of, issue::Signed, waiting};

pub(super) async fn renew(
    context: &NodeContext,
    caller: &Caller,
    is_stored: bool,
    deadline: Instant,
) -> Result<v1::IdentityRenewResponse, Status> {
    let certificate = caller.certificate().ok_or_else(|| {
        Reason::Unauthenticated
            .status("a client's certificate is required; use the files of a context")
    })?;
    let (identity, shown) = (&certificate.identity, certificate.shown);
    if certificate.root_of.is_some() {
        return Err(Reason::NotPossible.status(format!(
            "only its own node issues certificates to {identity}; nothing was renewed; run `kvctl` there"
        )));
    }
    context.barrier(deadline).await?;
    let (state, now_ms) = (context.replica.store().view(), context.replica.now_ms());
    let rights = state.access().rights_with(identity, shown);
    if rights.is_revoked() {
        return Err(Denied::revoked(identity, &rights).into());
    }
    let next = state.next_authority();
    let cause = next.and_then(|next| next.cause.as_ref());
    let status = context.trust.certificate_status(&certificate.holder);
    let is_old = status == CertificateStatus::FromOldCa;
    if status == CertificateStatus::Retired {
        return Err(Reason::Unauthenticated.status(ca_rotation::RETIRED));
    }
    if is_old && cause.is_some_and(|cause| cause.member.is_some()) {
        return Err(refuse("the CA of this certificate was compromised"));
    }

    let known = state.access().identity(identity);
    let before = known.and_then(|known| known.certificate(shown.id)).cloned();
    let is_listed = before.is_some();
    let before = before.unwrap_or(v1::IdentityCertificate {
        id: shown.id,
        issued_at_ms: certificate.issued.as_millis().min(now_ms),
        expires_at_ms: certificate.expires.as_millis(),
        validity_ms: certificate.expires.millis_since(certificate.issued),
        renewal: if certificate.is_temporary {
            v1::Renewal::Temporary.into()
        } else {
            v1::Renewal::Unspecified.into()
        },
        ..v1::IdentityCertificate::default()
    });
    let is_administrator = rights.allow(Capability::AdminPolicy, Target::Cluster);
    let is_renewable = is_renewable(&before, is_administrator);
    // The years that a cluster skips when its clock is first set do not count. Until that time has settled, it keeps every
    // revocation.
    let settled = state.settled_time();
    let lived_ms = if is_unset(settled) {
        settled.as_millis()
    } else {
        now_ms
    };
    let is_abandoned = lived_ms.saturating_sub(before.expires_at_ms) > limits::RENEWAL_GRACE_MS;
    // A certificate that later ones have displaced from the list may have been revoked.
    if is_renewable
        && is_abandoned
        && (is_listed || known.is_none_or(|known| known.certificates.is_empty()))
    {
        let machine = v1::WaitingMachine {
            identity: identity.clone(),
            key: shown.id,
            validity_ms: before.validity_ms,
            ..v1::WaitingMachine::default()
        };
        return Err(waiting::refuse(context, caller, machine, deadline).await);
    }
    if is_renewable && is_abandoned {
        return Err(refuse("this certificate expired more than 90 days ago"));
    }
    let mut listed = before.clone();
    listed.expires_at_ms = next_expiry(&before, is_renewable, now_ms)?;
    let is_extended = listed.expires_at_ms > certificate.expires.as_millis() + ROUNDING_MS;
    // Its replacement keeps the expiry, in case the clocks are wrong now.
    let is_early = certificate.issued.as_millis()
        > now_ms.max(state.clock().as_millis()) + CLOCK_TOLERANCE.as_millis() as u64;
    if !is_renewable && (next.is_none() || is_early) {
        return Err(refuse(TEMPORARY));
    }

    let mut response = v1::IdentityRenewResponse::default();
    if is_extended || is_old || is_early {
        let generation = next.map_or(0, |next| next.generation);
        let authority = certificates::held_by_generation(context, generation)?;
        let key = PublicKey::from_der(&certificate.holder.2.public_key).map_err(invalid)?;
        let validity = Duration::from_millis(listed.expires_at_ms - now_ms);
        let signed = Signed::new(
            context,
            &authority,
            identity,
            &key,
            validity,
            listed.renewal(),
        )?;
        (response.certificate, response.authority) = (signed.certificate, signed.authority);
    }
    listed.issued_at_ms = match cause {
        Some(cause) if status == CertificateStatus::FromNextCa && is_stored => {
            before.issued_at_ms.max(cause.at.as_millis())
        }
        None if listed != before => now_ms,
        _ => before.issued_at_ms,
    };
    // One that only follows the CA is shorter than its original, so only its entry knows the validity.
    if listed != before || ((is_old || is_early) && !is_listed) {
        listed.renewed = true;
        let body = body_of(Change::Certify(log::Certify {
            identity: identity.clone(),
            certificate: Some(listed),
            renews_issued_at_ms: shown.issued.as_millis().max(1),
            ..log::Certify::default()
        }));
        context
            .propose_for(identity.clone(), body, deadline)
            .await?;
        let entry = Entry::by_caller(caller.who(), action::IDENTITY_RENEW)
            .target(format!("{identity}: certificate {:016x}", shown.id))
            .allowed("holds its key");
        context.audit.record_done(entry).await;
    }
    response.header = context.header_now();
    Ok(response)
}

fn is_renewable(listed: &v1::IdentityCertificate, is_administrator: bool) -> bool {
    let validity = Duration::from_millis(listed.validity_ms);
    match listed.renewal() {
        v1::Renewal::Allowed => true,
        v1::Renewal::Temporary => false,
        v1::Renewal::Unspecified => holdfast_model::renewal::is_default(validity, is_administrator),
    }
}

/// Clients ask in the last third of the validity. The last half counts, because clocks differ.
fn next_expiry(
    listed: &v1::IdentityCertificate,
    is_renewable: bool,
    now_ms: u64,
) -> Result<u64, Status> {
    match is_renewable {
        false if now_ms >= listed.expires_at_ms => Err(refuse(TEMPORARY)),
        true if listed.expires_at_ms < now_ms + listed.validity_ms / 2 => {
            Ok(now_ms + listed.validity_ms)
        }
        _ => Ok(listed.expires_at_ms),
    }
}

fn refuse(why: &str) -> Status {
    Reason::NotPossible.status(format!(
        "{why}, so it is not renewed; ask an administrator for a new one (`kvctl identity issue`), or for a token"
    ))
}

const TEMPORARY: &str = "this certificate is temporary";
/// Certificates have no fractions of seconds, and signing takes a moment.
const ROUNDING_MS: u64 = 2_000;

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

    fn listed(days: u64, renewal: v1::Renewal) -> v1::IdentityCertificate {
        v1::IdentityCertificate {
            expires_at_ms: days * DAY_MS,
            validity_ms: days * DAY_MS,
            renewal: renewal.into(),
            ..v1::IdentityCertificate::default()
        }
    }

    #[test]
    fn short_certificates_are_temporary_unless_their_issuer_says_otherwise() {
        use v1::Renewal::{Allowed, Temporary, Unspecified};
        assert!(is_renewable(&listed(365, Unspecified), false));
        assert!(!is_renewable(&listed(364, Unspecified), false));
        assert!(is_renewable(&listed(1, Unspecified), true));
        assert!(is_renewable(&listed(1, Allowed), false));
        assert!(!is_renewable(&listed(365, Temporary), true));
    }

    #[test]
    fn a_certificate_is_extended_from_half_its_validity_on() {
        let on_day = |day, is_renewable| {
            let expiry = next_expiry(
                &listed(100, v1::Renewal::Allowed),
                is_renewable,
                day * DAY_MS,
            );
            expiry.ok().map(|ms| ms / DAY_MS)
        };
        let renewable = [49, 51, 190].map(|day| on_day(day, true));
        assert_eq!(renewable, [Some(100), Some(151), Some(290)]);
        assert_eq!([99, 100].map(|day| on_day(day, false)), [Some(100), None]);
    }
}
