//! Key pairs (ECDSA P-256) and proof of possession.
//!
//! P-256 rather than Ed25519, because curl, etcdctl and older TLS libraries support it.

use bytes::Bytes;
use rcgen::{CertificateParams, KeyPair, SubjectPublicKeyInfo};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, alg_id};
use x509_parser::prelude::{FromDer, X509Certificate, X509CertificationRequest};
use zeroize::Zeroizing;

/// A key pair (ECDSA P-256). It is a secret, so it has neither `Debug` nor `Clone`.
pub struct NodeKey {
    pub(super) pair: KeyPair,
}

/// A node's key, its certificate, and the certificate of the CA that signed it.
pub struct SigningIdentity {
    pub key: NodeKey,
    pub certificate: CertificateDer<'static>,
    pub ca: CertificateDer<'static>,
}

/// A public key whose holder has proved possession of the private key.
#[derive(Clone, Debug)]
pub struct PublicKey {
    pub(super) info: SubjectPublicKeyInfo,
    der: Bytes,
}

/// Why a key or a request for a certificate was refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The data is not a private key, or the key has an unsupported type.
    #[error("not a usable private key (PKCS#8): {0}")]
    Unusable(String),
    /// The data is not a PKCS#10 request, or its key has an unsupported type.
    #[error("not a usable certificate request (PKCS#10): {0}")]
    Request(String),
    /// The request is not signed with the key that it contains.
    #[error(
        "the certificate request is not signed with the key that it contains; create a new one"
    )]
    Unproven,
}

impl NodeKey {
    /// Generates a random key pair.
    pub fn generate() -> Result<Self, KeyError> {
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(unusable)?;
        Ok(Self { pair })
    }

    /// Reads a key pair from PKCS#8 in PEM, as [`to_pem`](Self::to_pem) writes it.
    pub fn from_pem(pem: &str) -> Result<Self, KeyError> {
        Ok(Self {
            pair: KeyPair::from_pem(pem).map_err(unusable)?,
        })
    }

    /// Reads a key pair from PKCS#8 in DER.
    pub fn from_der(der: &[u8]) -> Result<Self, KeyError> {
        Ok(Self {
            pair: KeyPair::try_from(der).map_err(unusable)?,
        })
    }

    /// Returns the private key as PKCS#8 in PEM. The text is a secret, so write it with mode 0600.
    pub fn to_pem(&self) -> Zeroizing<String> {
        Zeroizing::new(self.pair.serialize_pem())
    }

    /// Returns the private key as PKCS#8 in DER. The bytes are a secret.
    pub fn to_der(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.pair.serialize_der())
    }

    /// Signs a message: ECDSA with SHA-256, DER.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, KeyError> {
        rcgen::SigningKey::sign(&self.pair, message).map_err(unusable)
    }

    /// As rustls takes it.
    pub(crate) fn private_key(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(self.pair.serialize_der().into())
    }

    /// Returns the public key of the pair.
    pub fn public_key(&self) -> PublicKey {
        let der = rcgen::PublicKeyData::subject_public_key_info(&self.pair);
        let info = SubjectPublicKeyInfo::from_der(&der).expect("rcgen reads what it wrote");
        PublicKey {
            info,
            der: der.into(),
        }
    }

    /// Creates a certificate request (PKCS#10, DER) that proves possession of this key and contains nothing else.
    pub fn certificate_request(&self) -> Result<Vec<u8>, KeyError> {
        let request = CertificateParams::default()
            .serialize_request(&self.pair)
            .map_err(|error| KeyError::Request(error.to_string()))?;
        Ok(request.der().to_vec())
    }
}

/// Verifies what [`NodeKey::sign`] has signed with the key of a certificate.
pub fn is_signed_by(signer: &X509Certificate<'_>, message: &[u8], signature: &[u8]) -> bool {
    let key = &signer.public_key().subject_public_key.data;
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let mut algorithms = provider.signature_verification_algorithms.all.iter();
    algorithms.any(|algorithm| {
        algorithm.public_key_alg_id() == alg_id::ECDSA_P256
            && algorithm.signature_alg_id() == alg_id::ECDSA_SHA256
            && algorithm.verify_signature(key, message, signature).is_ok()
    })
}

impl PublicKey {
    /// Reads the public key of a certificate request (PKCS#10, DER) that is signed with that key. Names and extensions in
    /// the request are ignored.
    pub fn from_request(der: &[u8]) -> Result<Self, KeyError> {
        let (rest, request) = X509CertificationRequest::from_der(der)
            .map_err(|error| KeyError::Request(error.to_string()))?;
        if !rest.is_empty() {
            return Err(KeyError::Request(
                "unexpected bytes after its end".to_owned(),
            ));
        }
        request.verify_signature().map_err(|_| KeyError::Unproven)?;
        Self::from_der(request.certification_request_info.subject_pki.raw)
    }

    /// From a SubjectPublicKeyInfo (DER). The holder must have proved possession of the private key earlier.
    pub fn from_der(der: &[u8]) -> Result<Self, KeyError> {
        let info = SubjectPublicKeyInfo::from_der(der)
            .map_err(|error| KeyError::Request(error.to_string()))?;
        Ok(Self {
            info,
            der: Bytes::copy_from_slice(der),
        })
    }

    /// Returns the key as SubjectPublicKeyInfo in DER, as the cluster stores it for a member.
    pub fn der(&self) -> &Bytes {
        &self.der
    }
}

fn unusable(error: rcgen::Error) -> KeyError {
    KeyError::Unusable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_yields_the_public_key_that_signed_it() {
        let key = NodeKey::generate().unwrap();
        let public = PublicKey::from_request(&key.certificate_request().unwrap()).unwrap();
        assert_eq!(public.der(), key.public_key().der());
    }

    #[test]
    fn tampered_requests_are_rejected() {
        let request = NodeKey::generate().unwrap().certificate_request().unwrap();
        let mut tampered = request.clone();
        *tampered.last_mut().unwrap() ^= 1;
        assert!(PublicKey::from_request(&tampered).is_err());
        assert!(PublicKey::from_request(&request[..request.len() - 1]).is_err());
        let mut longer = request;
        longer.push(0);
        assert!(matches!(
            PublicKey::from_request(&longer),
            Err(KeyError::Request(_))
        ));
        assert!(matches!(
            PublicKey::from_request(b"noise"),
            Err(KeyError::Request(_))
        ));
    }

    #[test]
    fn a_key_round_trips_through_pem_and_der() {
        let key = NodeKey::generate().unwrap();
        let again = NodeKey::from_pem(&key.to_pem()).unwrap();
        assert_eq!(again.public_key().der(), key.public_key().der());
        let again = NodeKey::from_der(&key.to_der()).unwrap();
        assert_eq!(again.public_key().der(), key.public_key().der());
        assert!(NodeKey::from_pem("noise").is_err());
    }
}
