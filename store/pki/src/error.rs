//! Why a certificate or a private key is refused.

/// Why a certificate or a private key is refused. Never contains any of the key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// The text is not a valid name for a certificate.
    #[error(
        "{0:?} is not a name for a certificate; use 1 to 63 of a-z, A-Z, 0-9, '.', '_' and '-'"
    )]
    Name(String),
    /// The file contains nothing that can be read as a certificate or a key.
    #[error(
        "the file contains no certificate and no private key in PEM, DER, PKCS#7 or PKCS#12; export it again \
         in one of these formats, a Java keystore with `keytool -importkeystore -srckeystore FILE -destkeystore new.p12`"
    )]
    Unknown,
    /// The file is a signing request, and not the certificate that answers it.
    #[error(
        "the file is a signing request, not a certificate; send it to the CA, and import the answer"
    )]
    IsRequest,
    /// Clients would refuse the chain of the certificate.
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
        /// The parser's message.
        why: String,
    },
    /// The file is protected by a password.
    #[error("the file is protected; give its password")]
    PasswordNeeded,
    /// The password is wrong, or the encryption is not supported.
    #[error("{0}")]
    Password(&'static str),
    /// The file contains more than one private key.
    #[error(
        "the file contains {0} private keys; a certificate has exactly one, so split the file and \
         import each certificate under its own name"
    )]
    SeveralKeys(usize),
    /// The certificate lacks its private key.
    #[error(
        "there is a certificate but no private key; add the file of the key, or export the certificate \
         together with its key"
    )]
    NoKey,
    /// The private key lacks its certificate.
    #[error("there is a private key but no certificate; add the certificate that belongs to it")]
    NoCertificate,
    /// The key has an algorithm or a curve that is not supported.
    #[error(
        "the private key has an unsupported algorithm or curve; use RSA of 2048 to 8192 bits, ECDSA with \
         P-256, P-384 or P-521, or Ed25519"
    )]
    UnknownKey,
    /// The private key and the certificate do not belong together.
    #[error(
        "the private key does not belong to the certificate for {subject}; use the key with which that \
         certificate was requested"
    )]
    Mismatch {
        /// The certificate's subject.
        subject: String,
    },
    /// A certificate does not belong to the chain.
    #[error(
        "the chain is incomplete or contains a certificate of another chain: {subject} did not sign \
         anything in it; include every certificate between the first one and the root, and no others"
    )]
    Chain {
        /// The subject of the certificate that does not fit.
        subject: String,
    },
    /// The certificate has expired.
    #[error("the certificate for {subject} expired on {at}; request a new one")]
    Expired {
        /// The certificate's subject.
        subject: String,
        /// The end of the certificate's validity, in UTC.
        at: String,
    },
    /// The certificate is not valid yet.
    #[error(
        "the certificate for {subject} is valid only from {at}; check the clocks, or import it then"
    )]
    NotYetValid {
        /// The certificate's subject.
        subject: String,
        /// The start of the certificate's validity, in UTC.
        at: String,
    },
    /// The certificate has a short key or an outdated signature.
    #[error("the certificate for {subject} is too weak: {why}; request a new one")]
    Weak {
        /// The certificate's subject.
        subject: String,
        /// What is weak about the certificate.
        why: String,
    },
    /// A service's certificate was expected, but this is a CA certificate that another CA has
    /// signed.
    #[error(
        "{subject} is the certificate of a CA, not of a service; put the service's certificate first"
    )]
    IsCa {
        /// The certificate's subject.
        subject: String,
    },
    /// A CA certificate was expected, but this is a service's certificate.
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
    /// The text is neither a host name nor an IP address.
    #[error("{0:?} is neither a DNS name nor an IP address")]
    HostName(String),
    /// The text is not the address of a key in a security module.
    #[error("this is not the address of a key in a security module: {0}")]
    KeyUri(String),
    /// The security module with the private key cannot be used on this host.
    #[error("{0}")]
    SecurityModule(String),
    /// The settings of a stored certificate cannot be read.
    #[error("the settings of the certificate cannot be read: {0}")]
    Settings(String),
    /// Browsers do not connect with the certificate; see
    /// [`crate::CertificateChain::check_for_browsers`].
    #[error("browsers cannot use the certificate for {subject}: {why}; request another one")]
    NotForBrowsers {
        /// The certificate's subject.
        subject: String,
        /// What the certificate lacks.
        why: &'static str,
    },
}

impl CertificateError {
    /// Whether the file that caused this error can be read with a password.
    pub fn needs_password(&self) -> bool {
        matches!(self, Self::PasswordNeeded)
    }
}
