//! The dates of certificates, which a wrong clock may have written or may be reading.

use std::time::{Duration, SystemTime};

use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{Identity, authority::LIFETIME};

/// Seconds since 1970 from when and until when a certificate is valid.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<(i64, i64)> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let validity = parsed.validity();
    Some((
        validity.not_before.timestamp(),
        validity.not_after.timestamp(),
    ))
}

/// Whether a certificate is valid at this time.
pub(super) fn includes(certificate: &CertificateDer<'_>, now: SystemTime) -> bool {
    let since_1970 = now.duration_since(SystemTime::UNIX_EPOCH);
    let seconds = since_1970.unwrap_or_default().as_secs().cast_signed();
    validity(certificate).is_some_and(|(start, end)| (start..end).contains(&seconds))
}

/// When the certificate of a node was signed. Its start does not say that, because it is that of the CA.
pub(crate) fn signed_at(certificate: &CertificateDer<'_>) -> SystemTime {
    let end = validity(certificate).map_or(0, |(_, end)| end.max(0).cast_unsigned());
    SystemTime::UNIX_EPOCH + Duration::from_secs(end).saturating_sub(LIFETIME)
}

/// The time at which to verify a certificate: the nearest at which it is valid, unless it is a node's and has really expired.
///
/// A date in the future, or before Holdfast existed, only shows that a clock is or was wrong. The dates of a client are judged
/// after its handshake, so that it can renew.
pub(super) fn verification_time(certificate: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
    let Some((_, end)) = validity(certificate) else {
        return now;
    };
    let seconds = now.as_secs().cast_signed();
    let is_client = || {
        let identity = Identity::from_certificate(certificate);
        matches!(identity, Ok(Identity::Client { .. }))
    };
    let is_misdated = || signed_at(certificate) < SystemTime::UNIX_EPOCH + FIRST_RELEASE;
    if seconds > end && !is_client() && !is_misdated() {
        return now;
    }
    nearest_valid_time(certificate, now)
}

/// The time at which to verify a certificate whose dates do not count.
pub(super) fn nearest_valid_time(certificate: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
    let Some((start, end)) = validity(certificate) else {
        return now;
    };
    let seconds = now.as_secs().cast_signed();
    let nearest = seconds.max(start).min(end).max(0).cast_unsigned();
    UnixTime::since_unix_epoch(Duration::from_secs(nearest))
}

/// 2026-11-01, as the time since 1970.
const FIRST_RELEASE: Duration = Duration::from_secs(1_793_491_200);
