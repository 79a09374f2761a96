//! What browsers require of a server's certificate, beyond what other TLS clients do.

use x509_parser::{oid_registry as oid, x509::SubjectPublicKeyInfo};

use super::{CertificateChain, CertificateError, Usage, chain::parse};

impl CertificateChain {
    /// Refuses a server's certificate with which browsers do not connect. Call it before you import a certificate for a web page.
    ///
    /// The key must be RSA, P-256 or P-384, and the usages must allow signatures and TLS servers. It does not check names,
    /// times or trust, of which browsers only warn.
    pub fn check_for_browsers(&self) -> Result<(), CertificateError> {
        let leaf = parse(&self.certificates()[0])?;
        let key_usage = leaf.key_usage().ok().flatten();
        let why = if !is_known_to_browsers(leaf.public_key()) {
            "its key is not RSA, or ECDSA with P-256 or P-384"
        } else if key_usage.is_some_and(|usage| !usage.value.digital_signature()) {
            "its key usage lacks digitalSignature"
        } else if !Usage::of(self).contains(&Usage::Server) {
            "its extended key usage, or that of its CA, lacks serverAuth"
        } else {
            return Ok(());
        };
        let subject = self.info().subject.clone();
        Err(CertificateError::NotForBrowsers { subject, why })
    }
}

fn is_known_to_browsers(key: &SubjectPublicKeyInfo<'_>) -> bool {
    let curve = key.algorithm.parameters().and_then(|it| it.as_oid().ok());
    key.algorithm.algorithm == oid::OID_PKCS1_RSAENCRYPTION
        || curve.is_some_and(|curve| [oid::OID_EC_P256, oid::OID_NIST_EC_P384].contains(&curve))
}
