//! Decrypts data with any version of a certificate.

use super::{EnvelopeError, open, open_authenticated};
use crate::{Secret, certificates::KeyedCertificate};

/// Decrypts data that was encrypted with any version of a certificate, also an expired one.
#[derive(Debug, Default)]
pub struct Decryptor {
    versions: Vec<KeyedCertificate>,
}

impl Decryptor {
    /// With all versions of the certificate, in any order.
    pub fn new(versions: Vec<KeyedCertificate>) -> Self {
        Self { versions }
    }

    /// Decrypts data with the version with which it was encrypted.
    pub fn open(&self, envelope: &[u8]) -> Result<Secret, EnvelopeError> {
        open(self.versions.iter(), envelope)
    }

    /// Like [`open`](Self::open), but refuses data that someone could have changed; see [`open_authenticated`].
    pub fn open_authenticated(&self, envelope: &[u8]) -> Result<Secret, EnvelopeError> {
        open_authenticated(self.versions.iter(), envelope)
    }

    /// All versions of the certificate.
    pub fn versions(&self) -> &[KeyedCertificate] {
        &self.versions
    }
}
