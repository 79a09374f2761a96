//! Names of certificates, and the keys below them.

use std::{fmt, str::FromStr, sync::Arc};

use holdfast_pki::CertificateError;
use holdfast_proto::{Key, KeyRange};

/// The name of a certificate: 1 to 63 of `a-z`, `A-Z`, `0-9`, `.`, `_` and `-`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CertificateName(Arc<str>);

/// What one key of a certificate contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CertificatePart {
    /// The certificate and its chain, PEM.
    Certificate,
    /// The private key: a secret.
    Key,
    /// Where the private key is in a security module: a [`KeyUri`](holdfast_pki::KeyUri), instead of `Key`.
    KeyUri,
    /// The [settings](super::CertificateSettings) of the certificate.
    Settings,
    /// A signing request that waits for its certificate, PEM.
    Request,
    /// The private key of the request: a secret.
    RequestKey,
    /// What an issuer has answered to the request, while the cluster waits because of that answer.
    IssuerAnswer,
    /// The reason why the last renewal failed.
    Problem,
    /// The revocation lists of a CA and of those before it, PEM. Its key begins with that of the certificate, so the
    /// same rules allow reading both.
    Revocations,
}

impl CertificatePart {
    pub(super) const ALL: [Self; 9] = [
        Self::Certificate,
        Self::Key,
        Self::KeyUri,
        Self::Settings,
        Self::Request,
        Self::RequestKey,
        Self::IssuerAnswer,
        Self::Problem,
        Self::Revocations,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::Key => "key",
            Self::KeyUri => "key-uri",
            Self::Settings => "settings",
            Self::Request => "request",
            Self::RequestKey => "request-key",
            Self::IssuerAnswer => "issuer-answer",
            Self::Problem => "problem",
            Self::Revocations => "certificate-revocations",
        }
    }
}

impl CertificateName {
    /// The prefix of the keys of all certificates.
    pub const PREFIX: &str = "certificates/";

    /// A name that is known to be valid.
    pub(super) fn known(name: &str) -> Self {
        Self(name.into())
    }

    /// Returns the key in the store that holds a part of this certificate.
    pub fn key(&self, part: CertificatePart) -> Key {
        self.named(part.name())
    }

    /// Returns the key in the store that holds the certificate or the private key of an older version, by its
    /// [fingerprint](holdfast_pki::CertificateInfo::fingerprint).
    pub fn previous(&self, fingerprint: &str, part: CertificatePart) -> Key {
        self.named(&format!("previous/{fingerprint}/{}", part.name()))
    }

    /// Returns the key in the store that holds the certificate or the private key of the next version, until every
    /// service has that version.
    pub fn next(&self, part: CertificatePart) -> Key {
        self.named(&format!("next/{}", part.name()))
    }

    /// Returns the range of all keys of this certificate.
    pub fn range(&self) -> KeyRange {
        KeyRange::prefix(self.prefix())
    }

    /// Returns the prefix of all keys of this certificate.
    pub fn prefix(&self) -> String {
        format!("{}{}/", Self::PREFIX, self.0)
    }

    /// Splits a key of a certificate into the certificate's name and the rest of the key.
    pub fn of_key(key: &Key) -> Option<(Self, &str)> {
        let (name, rest) = key.as_str()?.strip_prefix(Self::PREFIX)?.split_once('/')?;
        Some((name.parse().ok()?, rest))
    }

    fn named(&self, rest: &str) -> Key {
        Key::try_from(format!("{}{rest}", self.prefix()).as_str())
            .expect("names and parts are short")
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for CertificateName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for CertificateName {
    type Err = CertificateError;

    fn from_str(name: &str) -> Result<Self, CertificateError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if (1..=63).contains(&name.len()) && name.bytes().all(is_allowed) {
            Ok(Self(name.into()))
        } else {
            Err(CertificateError::Name(name.to_owned()))
        }
    }
}
