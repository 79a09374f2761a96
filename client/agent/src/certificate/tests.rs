//! Certificates for tests, each with its CA.

use holdfast_client::certificates::CertificateChain;

use super::*;

/// A certificate with its private key.
pub(crate) struct TestCertificate {
    /// The certificate, then its CA.
    pub(crate) pem: &'static str,
    pub(crate) key: &'static str,
}

/// For `shop.example`, valid until 2040.
pub(crate) const SHOP: TestCertificate = TestCertificate {
    pem: include_str!("tests/shop.pem"),
    key: include_str!("tests/shop.key"),
};

/// For `other.example`, valid until 2040.
pub(crate) const OTHER: TestCertificate = TestCertificate {
    pem: include_str!("tests/other.pem"),
    key: include_str!("tests/other.key"),
};

/// For `expired.example`, valid until 2021.
pub(crate) const EXPIRED: TestCertificate = TestCertificate {
    pem: include_str!("tests/expired.pem"),
    key: include_str!("tests/expired.key"),
};

impl TestCertificate {
    pub(crate) fn summary(&self) -> CertificateSummary {
        let chain = CertificateChain::from_pem(self.pem.as_bytes()).unwrap();
        CertificateSummary::of(chain.info())
    }
}

#[test]
fn expiry_is_noticed_30_7_and_1_days_before() {
    let certificate = CertificateSummary {
        subject: "shop.example".to_owned(),
        fingerprint: "ab".to_owned(),
        expires_at: 100 * DAY as u64,
        dns_name: None,
        intermediates: Vec::new(),
        decrypts: Vec::new(),
    };
    let at = |seconds: i64| UNIX_EPOCH + Duration::from_secs((100 * DAY - seconds) as u64);
    for (seconds_left, notice, text) in [
        (30 * DAY, None, "valid until 1970-04-11"),
        (
            30 * DAY - 1,
            Some(ExpiryNotice::WithinMonth),
            "in 29 day(s)",
        ),
        (7 * DAY, Some(ExpiryNotice::WithinMonth), "in 7 day(s)"),
        (7 * DAY - 1, Some(ExpiryNotice::WithinWeek), "in 6 day(s)"),
        (DAY - 1, Some(ExpiryNotice::WithinDay), "within a day"),
        (-1, Some(ExpiryNotice::Expired), "EXPIRED on 1970-04-11"),
    ] {
        let now = at(seconds_left);
        assert_eq!(certificate.seconds_left(now), seconds_left);
        assert_eq!(certificate.expiry_notice(now), notice, "{seconds_left}");
        let shown = certificate.describe(now);
        assert!(shown.contains(text), "{shown}");
    }
}
