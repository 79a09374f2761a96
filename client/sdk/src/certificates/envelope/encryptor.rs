//! Encrypts data with the current version of a certificate.

use std::time::SystemTime;

use holdfast_pki::{EncryptionProblem, encryption_problems};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::{EnvelopeError, seal_authenticated, seal_unauthenticated};
use crate::certificates::{CertificateChain, CertificateError};

/// Encrypts data with one version of a certificate, as long as that version is valid.
#[derive(Clone, Debug)]
pub struct Encryptor {
    chain: CertificateChain,
}

impl Encryptor {
    /// Creates an encryptor for the first certificate of a chain.
    ///
    /// # Errors
    ///
    /// * [`EnvelopeError::Certificate`] if the certificate has expired.
    /// * [`EnvelopeError::Usage`] or [`EnvelopeError::Algorithm`] if its key usage or its key does not
    ///   allow encryption.
    pub fn new(chain: CertificateChain) -> Result<Self, EnvelopeError> {
        check(&chain, SystemTime::now())?;
        Ok(Self { chain })
    }

    /// Leaves the checks to each encryption.
    pub(in crate::certificates) fn unchecked(chain: CertificateChain) -> Self {
        Self { chain }
    }

    /// Encrypts data with AES-256-CBC, for readers such as .NET. [A change of the envelope](super#limits) is not noticed.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`seal_authenticated`](Self::seal_authenticated).
    pub fn seal_unauthenticated(&self, plaintext: &[u8]) -> Result<Vec<u8>, EnvelopeError> {
        check(&self.chain, SystemTime::now())?;
        seal_unauthenticated(&self.chain, plaintext)
    }

    /// Encrypts data with AES-256-GCM, so that every change of the envelope is noticed. Returns DER; see
    /// [`seal_authenticated`].
    ///
    /// # Errors
    ///
    /// * [`EnvelopeError::Certificate`] if the certificate has expired in the meantime.
    /// * [`EnvelopeError::TooLong`] if the data exceeds 1 GiB.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::certificates::{CertificateChain, envelope::Encryptor};
    ///
    /// # fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let encryptor = Encryptor::new(CertificateChain::from_pem(&std::fs::read("mail.crt")?)?)?;
    /// std::fs::write("letter.p7m", encryptor.seal_authenticated(b"Dear customer")?)?;
    /// # Ok(()) }
    /// ```
    pub fn seal_authenticated(&self, plaintext: &[u8]) -> Result<Vec<u8>, EnvelopeError> {
        check(&self.chain, SystemTime::now())?;
        seal_authenticated(&self.chain, plaintext)
    }

    /// Returns the certificate with which data is encrypted, and its chain.
    pub fn chain(&self) -> &CertificateChain {
        &self.chain
    }
}

/// Ignores the start of the validity, so that a new certificate works on nodes with a slow clock.
fn check(chain: &CertificateChain, now: SystemTime) -> Result<(), EnvelopeError> {
    let info = chain.info();
    let subject = info.subject.clone();
    let certificate = chain.certificates().first();
    let certificate = certificate.and_then(|one| X509Certificate::from_der(one).ok());
    let (_, certificate) = certificate.ok_or(CertificateError::NoCertificate)?;
    if now >= info.not_after {
        let at = certificate.validity().not_after.to_string();
        return Err(CertificateError::Expired { subject, at }.into());
    }
    match encryption_problems(chain, []).first() {
        Some(EncryptionProblem::Algorithm) => Err(EnvelopeError::Algorithm { subject }),
        Some(EncryptionProblem::Usage) => Err(EnvelopeError::Usage { subject }),
        Some(EncryptionProblem::SharedSerial { .. }) | None => Ok(()),
    }
}
