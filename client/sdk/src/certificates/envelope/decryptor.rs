//! Decrypts data with any version of a certificate.

use super::{EnvelopeError, open_authenticated, open_unauthenticated};
use crate::{Secret, certificates::KeyedCertificate};

/// Decrypts data that was encrypted with any version of a certificate, also an expired one.
#[derive(Debug, Default)]
pub struct Decryptor {
    versions: Vec<KeyedCertificate>,
}

impl Decryptor {
    /// Creates a decryptor from all versions of a certificate, in any order.
    pub fn new(versions: Vec<KeyedCertificate>) -> Self {
        Self { versions }
    }

    /// Decrypts an envelope with the version for which it was encrypted. It also accepts data that is not
    /// authenticated.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`open_unauthenticated`].
    pub fn open_unauthenticated(&self, envelope: &[u8]) -> Result<Secret, EnvelopeError> {
        open_unauthenticated(self.versions.iter(), envelope)
    }

    /// Decrypts an authenticated envelope, and refuses data that someone could have changed.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`open_authenticated`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::{KeyedCertificate, envelope::Decryptor};
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (chain, key) = (std::fs::read("mail.crt")?, std::fs::read("mail.key")?);
    /// let decryptor = Decryptor::new(vec![KeyedCertificate::from_pem(&chain, &key)?]);
    /// let letter = decryptor.open_authenticated(&std::fs::read("letter.p7m")?)?;
    /// # Ok(()) }
    /// ```
    pub fn open_authenticated(&self, envelope: &[u8]) -> Result<Secret, EnvelopeError> {
        open_authenticated(self.versions.iter(), envelope)
    }

    /// Returns the versions of the certificate that this decryptor has.
    pub fn versions(&self) -> &[KeyedCertificate] {
        &self.versions
    }
}
