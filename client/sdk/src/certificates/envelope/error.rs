//! Why data could not be encrypted or decrypted.

use super::Recipient;
use crate::certificates::{CertificateError, CertificateName, CertificatePurpose};

/// Why data could not be encrypted or decrypted. Never contains any of the data or of a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EnvelopeError {
    /// The certificate has expired or cannot be read.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// The certificate must not be used for encryption.
    #[error(
        "the certificate for {subject} is not for encryption: its key usage has none of \
         keyEncipherment, dataEncipherment and keyAgreement; request one that has"
    )]
    Usage {
        /// The certificate's subject.
        subject: String,
    },
    /// The certificate's key cannot encrypt.
    #[error(
        "the certificate for {subject} has a key that cannot encrypt; use one with RSA of 2048 to 8192 \
         bits, or with P-256, P-384 or P-521"
    )]
    Algorithm {
        /// The certificate's subject.
        subject: String,
    },
    /// The plaintext has this many bytes, which is more than
    /// [`MAX_PLAINTEXT`](super::MAX_PLAINTEXT).
    #[error("the data has {0} bytes, but an envelope holds at most 1 GiB; encrypt it in parts")]
    TooLong(usize),
    /// The data is not an envelope, or is incomplete.
    #[error(
        "this is not data that was encrypted with a certificate, or it is incomplete ({0}); it must be \
         CMS enveloped data in DER, PEM or S/MIME"
    )]
    Format(String),
    /// The envelope has an algorithm or a type that is not supported.
    #[error(
        "the data was encrypted with {0}, which is not supported; encrypt it again with AES-256-GCM or \
         AES-256-CBC, and with ECDH or with RSA-OAEP that uses SHA-256 for both hash and mask"
    )]
    Unsupported(String),
    /// The envelope was encrypted for none of the available certificates.
    #[error(
        "none of the {certificates} available certificates can decrypt the data; it was encrypted for \
         {}; add that certificate with its private key",
        list(recipients)
    )]
    NoRecipient {
        /// The number of certificates that were available.
        certificates: usize,
        /// The recipients for whom the data was encrypted.
        recipients: Vec<Recipient>,
    },
    /// The envelope was changed, or encrypted for another private key. The error deliberately does
    /// not say at which step the decryption has failed.
    #[error(
        "the data cannot be decrypted: it was changed since its encryption, or encrypted for another \
         private key; fetch it again from its source"
    )]
    Damaged,
    /// The certificate's purpose is not `encryption`, so the cluster drops its private key with the next version.
    #[error(
        "the certificate {name} has the purpose {}, so its next version drops the key that would decrypt the data; \
         issue a separate certificate with the purpose encryption, or import this one again with that purpose",
        purpose.as_str()
    )]
    KeyNotKept {
        /// The certificate's name.
        name: CertificateName,
        /// The purpose for which the certificate is stored.
        purpose: CertificatePurpose,
    },
    /// Several keys fit the envelope, and give different data.
    #[error(
        "the data was encrypted for {recipient}, but several versions with different keys have that serial number or \
         identifier, and their results differ; decrypt the data with the right version alone"
    )]
    Ambiguous {
        /// How the envelope names the certificate.
        recipient: Recipient,
    },
    /// [`open_authenticated`](super::open_authenticated) was given an envelope that is not
    /// authenticated.
    #[error(
        "the data is not authenticated, so someone may have changed it; fetch it again from its source, which must \
         encrypt it with AES-GCM"
    )]
    NotAuthenticated,
}

fn list(recipients: &[Recipient]) -> String {
    let shown: Vec<String> = recipients.iter().take(3).map(ToString::to_string).collect();
    match recipients.len() {
        0 => "nobody".to_owned(),
        1..=3 => shown.join(", and for "),
        all => format!("{}, and {} others", shown.join(", "), all - shown.len()),
    }
}
