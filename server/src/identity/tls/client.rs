//! The certificate of a client, which may have expired.
//!
//! An expired one passes the handshake, so that its holder can renew it or be told why not. For everything else that
//! connection has no identity.

use holdfast_core::access::ShownCertificate;
use holdfast_proto::Timestamp;
use rustls_pki_types::{CertificateDer, UnixTime};
use std::time::Duration;

use super::{Peer, validity};
use crate::identity::{
    Identity,
    authority::{CLOCK_TOLERANCE, TEMPORARY},
};

/// A client's certificate that a known CA has signed.
#[derive(Clone)]
pub(crate) struct ClientCertificate {
    /// The holder, also if the certificate has expired.
    pub(crate) holder: Peer,
    /// `client/NAME`.
    pub(crate) identity: String,
    pub(crate) shown: ShownCertificate,
    pub(crate) expires: Timestamp,
    pub(crate) is_temporary: bool,
    /// When the connection was opened.
    pub(crate) had_expired: bool,
}

impl ClientCertificate {
    /// `None`: the holder is a node.
    pub(super) fn new(holder: &Peer, der: &CertificateDer<'_>, now: UnixTime) -> Option<Self> {
        let identity @ Identity::Client { .. } = holder.0.as_ref()? else {
            return None;
        };
        let (start, end) = validity(der)?;
        let (start, end) = (u64::try_from(start).ok()?, u64::try_from(end).ok()?);
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let mut units = parsed.subject().iter_organizational_unit();
        Some(Self {
            is_temporary: units.any(|unit| unit.as_slice() == TEMPORARY.as_bytes()),
            holder: holder.clone(),
            identity: identity.to_string(),
            shown: ShownCertificate {
                id: ShownCertificate::id_of(&holder.2.public_key),
                issued: Timestamp::from_millis((start + CLOCK_TOLERANCE.as_secs()) * 1_000),
            },
            expires: Timestamp::from_millis(end * 1_000),
            had_expired: now.as_secs() > end,
        })
    }
}

/// The time at which to verify a certificate: now, or the last second of a client's expired one.
pub(super) fn verification_time(der: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
    let end = validity(der).and_then(|(_, end)| u64::try_from(end).ok());
    let is_client = || matches!(Identity::from_certificate(der), Ok(Identity::Client { .. }));
    match end {
        Some(end) if end < now.as_secs() && is_client() => {
            UnixTime::since_unix_epoch(Duration::from_secs(end))
        }
        _ => now,
    }
}
