//! Why a certificate cannot be loaded from the cluster.

use super::{CertificateError, CertificateName};

/// Why a certificate cannot be loaded from the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateLoadError {
    /// The cluster has no certificate with this name.
    #[error(
        "the cluster has no certificate {name}; check the name, or create or import the certificate \
         first"
    )]
    Missing {
        /// The name of the missing certificate.
        name: CertificateName,
    },
    /// The cluster denies access to the certificate. The cache is not used in this case.
    #[error("the certificate {name} may not be used: {why}; the rule that it needs is {rule}")]
    Denied {
        /// The name of the certificate.
        name: CertificateName,
        /// The cluster's message.
        why: String,
        /// The rule that a role of this service must allow, such as
        /// `read,reveal:certificates/web/`.
        rule: String,
    },
    /// The stored certificate or its key is not usable.
    #[error("the certificate {name} cannot be used: {why}")]
    Unusable {
        /// The name of the certificate.
        name: CertificateName,
        /// What is wrong with the certificate or its key.
        why: CertificateError,
    },
    /// The certificate's key, its usage or its purpose does not allow encryption.
    #[error("the certificate {name} cannot encrypt: {why}")]
    NotForEncryption {
        /// The name of the certificate.
        name: CertificateName,
        /// Why the certificate cannot encrypt.
        why: String,
    },
    /// No server responded or the request was rejected, and there is no usable cache.
    #[error("the certificate {name} could not be read: {why}")]
    Read {
        /// The name of the certificate.
        name: CertificateName,
        /// Why the read has failed.
        why: String,
    },
}
