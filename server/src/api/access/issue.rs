//! `Access.IdentityIssue`, and what it shares with enrolments.

use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::{State, access::ShownCertificate};
use holdfast_kernel::{
    access::Caller,
    api::certificates,
    context::NodeContext,
    identity::{CertificateAuthority, PublicKey, authority::LIFETIME, is_client_name},
    status::invalid,
};
use holdfast_proto::{
    log::v1::{self as log, identity_change::Change},
    v1,
};
use tonic::Status;

use super::{AccessService, body_of};

/// A certificate that is signed first, and returned only after the cluster has listed it.
pub(super) struct Signed {
    pub(super) certificate: Bytes,
    pub(super) authority: Bytes,
    pub(super) listed: v1::IdentityCertificate,
}

pub(super) async fn issue(
    service: &AccessService,
    caller: &Caller,
    request: v1::IdentityIssueRequest,
    deadline: Instant,
) -> Result<v1::IdentityIssueResponse, Status> {
    let context = &service.context;
    let (identity, renewal) = (identity(&request.name)?, request.renewal());
    context.read(|state| super::sign_in::check_not_a_person(state, &identity))?;
    let validity = validity(request.validity_ms)?;
    let public_key = PublicKey::from_request(&request.certificate_request).map_err(invalid)?;
    let authority = certificates::held(context)?;
    let mut signed = Signed::new(
        context,
        &authority,
        &identity,
        &public_key,
        validity,
        renewal,
    )?;
    if context.read(State::records_issuers) {
        signed.listed.issued_by = caller.author().to_string();
    }
    let expires_at_ms = signed.listed.expires_at_ms;
    let body = body_of(Change::Certify(log::Certify {
        identity,
        certificate: Some(signed.listed),
        ..log::Certify::default()
    }));
    Ok(v1::IdentityIssueResponse {
        header: service
            .change(caller, request.request, body, deadline)
            .await?,
        certificate: signed.certificate,
        authority: signed.authority,
        expires_at_ms,
    })
}

impl Signed {
    pub(super) fn new(
        context: &NodeContext,
        authority: &CertificateAuthority,
        identity: &str,
        public_key: &PublicKey,
        validity: Duration,
        renewal: v1::Renewal,
    ) -> Result<Self, Status> {
        let (now_ms, validity_ms) = (context.replica.now_ms(), validity.as_millis() as u64);
        let now = std::time::UNIX_EPOCH + Duration::from_millis(now_ms);
        let name = identity.trim_start_matches("client/");
        let is_temporary = renewal == v1::Renewal::Temporary;
        let certificate = authority.sign_marked(name, public_key, now, validity, is_temporary);
        Ok(Self {
            certificate: Bytes::copy_from_slice(&certificate.map_err(invalid)?),
            authority: Bytes::copy_from_slice(authority.certificate()),
            listed: v1::IdentityCertificate {
                id: ShownCertificate::id_of(public_key.der()),
                issued_at_ms: now_ms,
                expires_at_ms: now_ms + validity_ms,
                validity_ms,
                renewal: renewal.into(),
                ..v1::IdentityCertificate::default()
            },
        })
    }
}

/// `client/NAME`.
pub(super) fn identity(name: &str) -> Result<String, Status> {
    if is_client_name(name) {
        Ok(format!("client/{name}"))
    } else {
        Err(invalid(
            "the name of an identity has 1 to 63 characters of a-z, A-Z, 0-9, '.', '_' and '-'",
        ))
    }
}

pub(super) fn validity(ms: u64) -> Result<Duration, Status> {
    match Duration::from_millis(ms) {
        Duration::ZERO => Ok(LIFETIME),
        validity if (MIN_VALIDITY..=MAX_VALIDITY).contains(&validity) => Ok(validity),
        _ => Err(invalid(
            "the validity of a certificate must be between one minute and ten years",
        )),
    }
}

const MIN_VALIDITY: Duration = Duration::from_secs(60);
const MAX_VALIDITY: Duration = LIFETIME.saturating_mul(10);
