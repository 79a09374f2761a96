//! Whether data can be encrypted for a certificate. An import and the SDK's encryptors ask the same question.

use aws_lc_rs::{
    agreement::{ECDH_P256, ECDH_P384, ECDH_P521, ParsedPublicKey, UnparsedPublicKey},
    rsa::PublicEncryptingKey,
};

use super::{CertificateChain, CertificateInfo, Usage};

/// What stands against encrypting for a certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncryptionProblem {
    /// The key cannot encrypt.
    #[error(
        "the key of this certificate can only sign, or is of an unknown kind; for encryption, use RSA of 2048 to 8192 \
         bits, or P-256, P-384 or P-521"
    )]
    Algorithm,
    /// The certificate forbids it.
    #[error(
        "the key usages of the new version do not allow encryption; request one with keyEncipherment, \
         dataEncipherment or keyAgreement"
    )]
    Usage,
    /// Encrypted data names its certificate by issuer and serial number, and these stand for two keys.
    #[error(
        "version {other} has another key, but the same issuer and the same serial number {serial}, so some encrypted \
         data cannot be assigned to its key; use a certificate with a new serial number"
    )]
    SharedSerial {
        /// The serial number, hexadecimal.
        serial: String,
        /// The fingerprint of the other version.
        other: String,
    },
}

/// The problems of a certificate beside its other versions, the worst first. Does not look at the time.
pub fn encryption_problems<'a>(
    chain: &CertificateChain,
    versions: impl IntoIterator<Item = &'a CertificateChain>,
) -> Vec<EncryptionProblem> {
    let info = chain.info();
    let mut problems = Vec::new();
    if !can_encrypt(&info.public_key) {
        problems.push(EncryptionProblem::Algorithm);
    }
    if !Usage::of(chain).contains(&Usage::Encryption) {
        problems.push(EncryptionProblem::Usage);
    }
    for other in versions.into_iter().map(CertificateChain::info) {
        if other.is_named(&info.issuer, &info.serial) && other.key_id != info.key_id {
            problems.push(EncryptionProblem::SharedSerial {
                serial: info.serial.clone(),
                other: other.fingerprint.clone(),
            });
        }
    }
    problems
}

impl CertificateInfo {
    /// Whether encrypted data with this issuer and serial number means this certificate. Other programs ignore the case too.
    #[doc(hidden)]
    pub fn is_named(&self, issuer: &str, serial: &str) -> bool {
        self.serial == serial && self.issuer.eq_ignore_ascii_case(issuer)
    }
}

fn can_encrypt(public_key: &[u8]) -> bool {
    let is_on =
        |curve| ParsedPublicKey::try_from(UnparsedPublicKey::new(curve, public_key)).is_ok();
    PublicEncryptingKey::from_der(public_key).is_ok()
        || [&ECDH_P256, &ECDH_P384, &ECDH_P521].into_iter().any(is_on)
}
