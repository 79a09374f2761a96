//! Encrypts data with the current version of a certificate.

use std::time::SystemTime;

use holdfast_pki::{EncryptionProblem, encryption_problems};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::{EnvelopeError, seal, seal_authenticated};
use crate::certificates::{CertificateChain, CertificateError};

/// Encrypts data with a certificate, as long as that is valid.
#[derive(Clone, Debug)]
pub struct Encryptor {
    chain: CertificateChain,
}

impl Encryptor {
    /// Refuses a certificate that has expired or is not for encryption.
    pub fn new(chain: CertificateChain) -> Result<Self, EnvelopeError> {
        check(&chain, SystemTime::now())?;
        Ok(Self { chain })
    }

    /// Leaves the checks to each encryption.
    pub(in crate::certificates) fn unchecked(chain: CertificateChain) -> Self {
        Self { chain }
    }

    /// Encrypts data. Fails when the certificate has expired in the meantime.
    pub fn seal(&self, plaintext: &[u8]) -> Result<Vec<u8>, EnvelopeError> {
        check(&self.chain, SystemTime::now())?;
        seal(&self.chain, plaintext)
    }

    /// Like [`seal`](Self::seal), so that every change of the data is noticed; see [`seal_authenticated`].
    pub fn seal_authenticated(&self, plaintext: &[u8]) -> Result<Vec<u8>, EnvelopeError> {
        check(&self.chain, SystemTime::now())?;
        seal_authenticated(&self.chain, plaintext)
    }

    /// The certificate.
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
