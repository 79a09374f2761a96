//! Why a certificate or a private key is refused.

/// Why a certificate or a private key is refused. Never contains any of the key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// Not the name of a certificate.
    #[error(
        "{0:?} is not a name for a certificate; use 1 to 63 of a-z, A-Z, 0-9, '.', '_' and '-'"
    )]
    Name(String),
    /// Nothing that can be read as certificate or key.
    #[error(
        "the file contains no certificate and no private key in PEM, DER, PKCS#7 or PKCS#12; export it again \
         in one of these formats, a Java keystore with `keytool -importkeystore -srckeystore FILE -destkeystore new.p12`"
    )]
    Unknown,
    /// A signing request in the place of its answer.
    #[error(
        "the file is a signing request, not a certificate; send it to the CA, and import the answer"
    )]
    IsRequest,
    /// Clients refuse the chain.
    #[error(
        "clients would refuse the certificate for {subject}: {why}; use other names or another CA"
    )]
    Invalid {
        /// The certificate's subject.
        subject: String,
        /// Which certificate of the chain is the cause, and why.
        why: String,
    },
    /// A part of the file is damaged.
    #[error("the {what} is damaged: {why}")]
    Damaged {
        /// The damaged part of the file.
        what: &'static str,
        /// What the parser says.
        why: String,
    },
    /// The file is protected by a password.
    #[error("the file is protected; give its password")]
    PasswordNeeded,
    /// The password is wrong, or the encryption is not supported.
    #[error("{0}")]
    Password(&'static str),
    /// More than one private key.
    #[error(
        "the file contains {0} private keys; a certificate has exactly one, so split the file and \
         import each certificate under its own name"
    )]
    SeveralKeys(usize),
    /// A certificate without its key.
    #[error(
        "there is a certificate but no private key; add the file of the key, or export the certificate \
         together with its key"
    )]
    NoKey,
    /// A key without its certificate.
    #[error("there is a private key but no certificate; add the certificate that belongs to it")]
    NoCertificate,
    /// An algorithm or curve that is not supported.
    #[error(
        "the private key has an unsupported algorithm or curve; use RSA of 2048 to 8192 bits, ECDSA with \
         P-256, P-384 or P-521, or Ed25519"
    )]
    UnknownKey,
    /// Key and certificate do not belong together.
    #[error(
        "the private key does not belong to the certificate for {subject}; use the key with which that \
         certificate was requested"
    )]
    Mismatch {
        /// The certificate's subject.
        subject: String,
    },
    /// A certificate that does not belong to the chain.
    #[error(
        "the chain is incomplete or contains a certificate of another chain: {subject} did not sign \
         anything in it; include every certificate between the first one and the root, and no others"
    )]
    Chain {
        /// The subject of the certificate that does not fit.
        subject: String,
    },
    /// Not valid any more.
    #[error("the certificate for {subject} expired on {at}; request a new one")]
    Expired {
        /// The certificate's subject.
        subject: String,
        /// The end of its validity, UTC.
        at: String,
    },
    /// Not valid yet.
    #[error(
        "the certificate for {subject} is valid only from {at}; check the clocks, or import it then"
    )]
    NotYetValid {
        /// The certificate's subject.
        subject: String,
        /// The start of its validity, UTC.
        at: String,
    },
    /// A short key or an outdated signature.
    #[error("the certificate for {subject} is too weak: {why}; request a new one")]
    Weak {
        /// The certificate's subject.
        subject: String,
        /// What is weak.
        why: String,
    },
    /// A CA certificate that was signed by another one, in the place of a service's.
    #[error(
        "{subject} is the certificate of a CA, not of a service; put the service's certificate first"
    )]
    IsCa {
        /// The certificate's subject.
        subject: String,
    },
    /// A service's certificate in the place of a CA's.
    #[error("{subject} is not the certificate of a CA; use the CA's own certificate")]
    NotCa {
        /// The certificate's subject.
        subject: String,
    },
    /// The certificate lacks names that it should have.
    #[error("the certificate is not valid for {missing}; it is valid for {names}")]
    Names {
        /// The missing names.
        missing: String,
        /// The certificate's names.
        names: String,
    },
    /// Not a host name or IP address.
    #[error("{0:?} is neither a DNS name nor an IP address")]
    HostName(String),
    /// Not the address of a key in a security module.
    #[error("this is not the address of a key in a security module: {0}")]
    KeyUri(String),
    /// The security module with the private key cannot be used on this host.
    #[error("{0}")]
    SecurityModule(String),
    /// The settings of a stored certificate cannot be read.
    #[error("the settings of the certificate cannot be read: {0}")]
    Settings(String),
    /// See [`crate::CertificateChain::check_for_browsers`].
    #[error("browsers cannot use the certificate for {subject}: {why}; request another one")]
    NotForBrowsers {
        /// The certificate's subject.
        subject: String,
        /// What it lacks.
        why: &'static str,
    },
}

impl CertificateError {
    /// Whether the same file can be read with a password.
    pub fn needs_password(&self) -> bool {
        matches!(self, Self::PasswordNeeded)
    }
}
