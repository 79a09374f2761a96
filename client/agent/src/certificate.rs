//! What the agent reports about a certificate. Contains no secrets.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_client::{
    Value,
    certificates::{CertificateInfo, CertificatePurpose, CertificateSettings},
};
use serde::{Deserialize, Serialize};

/// A certificate that is installed, or that a service uses.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct CertificateSummary {
    pub(crate) subject: String,
    /// SHA-256 of the certificate, hexadecimal.
    pub(crate) fingerprint: String,
    /// Seconds since the Unix epoch.
    expires_at: u64,
    /// The first DNS name that is not a wildcard.
    pub(crate) dns_name: Option<String>,
    /// The fingerprints of its installed intermediates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) intermediates: Vec<String>,
    /// The fingerprints of all installed versions of an encryption certificate. The last is the newest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) decrypts: Vec<String>,
}

impl CertificateSummary {
    pub(crate) fn of(info: &CertificateInfo) -> Self {
        let is_dns_name =
            |name: &&String| !name.starts_with('*') && name.parse::<std::net::IpAddr>().is_err();
        let expires_at = info.not_after.duration_since(UNIX_EPOCH);
        Self {
            subject: info.subject.clone(),
            fingerprint: info.fingerprint.clone(),
            expires_at: expires_at.map_or(0, |since| since.as_secs()),
            dns_name: info.names.iter().find(is_dns_name).cloned(),
            intermediates: Vec::new(),
            decrypts: Vec::new(),
        }
    }

    /// Whether this has a private key that `next` lacks.
    pub(crate) fn decrypts_more_than(&self, next: &Self) -> bool {
        self.decrypts
            .iter()
            .any(|version| !next.decrypts.contains(version))
    }

    /// Negative after it has expired.
    pub(crate) fn seconds_left(&self, now: SystemTime) -> i64 {
        let now = now.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        self.expires_at as i64 - now.as_secs() as i64
    }

    /// The last day of its validity, UTC.
    pub(crate) fn expiry_date(&self) -> String {
        let time = jiff::Timestamp::from_second(self.expires_at as i64);
        time.map_or_else(
            |_| "an unknown date".to_owned(),
            |time| time.strftime("%Y-%m-%d").to_string(),
        )
    }

    /// The notice for a certificate that expires soon or has expired.
    pub(crate) fn expiry_notice(&self, now: SystemTime) -> Option<ExpiryNotice> {
        let seconds = self.seconds_left(now);
        NOTICES
            .into_iter()
            .find(|(days, _)| seconds < days * DAY)
            .map(|(_, notice)| notice)
    }

    /// Subject, expiry and fingerprint.
    pub(crate) fn describe(&self, now: SystemTime) -> String {
        let Self {
            subject,
            fingerprint,
            ..
        } = self;
        let date = self.expiry_date();
        let expiry = match (self.expiry_notice(now), self.seconds_left(now) / DAY) {
            (None, _) => format!("valid until {date}"),
            (Some(ExpiryNotice::Expired), _) => format!("EXPIRED on {date}, renew it"),
            (Some(_), 0) => format!("expires within a day, on {date}, renew it"),
            (Some(_), days) => format!("expires in {days} day(s), on {date}, renew it"),
        };
        format!("{subject}, {expiry}, SHA-256 {fingerprint}")
    }
}

/// How soon a certificate expires. Each is logged once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpiryNotice {
    Expired,
    WithinDay,
    WithinWeek,
    WithinMonth,
}

/// Whether these are the settings of an encryption certificate.
pub(crate) fn is_for_encryption(settings: &Value) -> bool {
    let settings = CertificateSettings::from_json(settings.as_str().unwrap_or_default());
    settings.is_ok_and(|settings| settings.purpose == CertificatePurpose::Encryption)
}

/// The folders of a certificate with the versions that are not in use.
pub(crate) const OTHER_VERSIONS: [&str; 2] = ["previous/", "next/"];
const DAY: i64 = 24 * 60 * 60;
/// The days before the expiry from which a notice applies, the most urgent first.
const NOTICES: [(i64, ExpiryNotice); 4] = [
    (0, ExpiryNotice::Expired),
    (1, ExpiryNotice::WithinDay),
    (7, ExpiryNotice::WithinWeek),
    (30, ExpiryNotice::WithinMonth),
];

#[cfg(test)]
pub(crate) mod tests;
