//! A certificate with its private key.

use super::{CertificateChain, CertificateError, PrivateKey};

/// A certificate with its private key. The two always belong together.
#[derive(Debug)]
pub struct KeyedCertificate {
    chain: CertificateChain,
    key: PrivateKey,
}

impl KeyedCertificate {
    /// Combines a chain with its private key. Refuses a key that does not belong to the chain's
    /// first certificate.
    pub fn new(chain: CertificateChain, key: PrivateKey) -> Result<Self, CertificateError> {
        if chain.info().public_key == key.public_key() {
            Ok(Self { chain, key })
        } else {
            Err(CertificateError::Mismatch {
                subject: chain.info().subject.clone(),
            })
        }
    }

    /// Reads a chain and its private key from PEM, as the cluster stores them in the keys
    /// `certificate` and `key`.
    pub fn from_pem(certificate: &[u8], key: &[u8]) -> Result<Self, CertificateError> {
        let key = super::CertificateFile::read(key, None)?.into_key()?;
        // Other CAs to trust follow that of a CA.
        let chain = match CertificateChain::first_in(certificate) {
            Ok(ca) if ca.info().is_ca && ca.info().public_key == key.public_key() => ca,
            _ => CertificateChain::from_pem(certificate)?,
        };
        Self::new(chain, key)
    }

    /// Returns the certificate with those that signed it.
    pub fn chain(&self) -> &CertificateChain {
        &self.chain
    }

    /// Returns the private key of the certificate.
    pub fn key(&self) -> &PrivateKey {
        &self.key
    }
}
