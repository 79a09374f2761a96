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
        /// The name.
        name: CertificateName,
    },
    /// The cluster denies access. The cache is not used in this case.
    #[error("the certificate {name} may not be used: {why}; the rule that it needs is {rule}")]
    Denied {
        /// The name.
        name: CertificateName,
        /// The cluster's message.
        why: String,
        /// The rule for a role of this service, as `kvctl role set --allow` expects it.
        rule: String,
    },
    /// The stored certificate or its key is not usable.
    #[error("the certificate {name} cannot be used: {why}")]
    Unusable {
        /// The name.
        name: CertificateName,
        /// The reason.
        why: CertificateError,
    },
    /// The certificate's key, its usage or its purpose does not allow encryption.
    #[error("the certificate {name} cannot encrypt: {why}")]
    NotForEncryption {
        /// The name.
        name: CertificateName,
        /// The reason.
        why: String,
    },
    /// No server responded or the request was rejected, and there is no usable cache.
    #[error("the certificate {name} could not be read: {why}")]
    Read {
        /// The name.
        name: CertificateName,
        /// The reason.
        why: String,
    },
}
