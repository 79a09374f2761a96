//! Private keys in the formats that programs write.

use std::fmt;

use aws_lc_rs::{
    encoding::{AsDer, Pkcs8V1Der, PublicKeyX509Der},
    error::KeyRejected,
    rsa,
    signature::{
        ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING,
        ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _,
    },
};
use holdfast_seal::Secret;
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use x509_parser::{oid_registry as oid, public_key::PublicKey, x509::SubjectPublicKeyInfo};
use zeroize::Zeroizing;

use super::{CertificateError, pem};

/// A private key. Wiped when dropped, and never printed.
pub struct PrivateKey {
    pkcs8: Zeroizing<Vec<u8>>,
    /// SubjectPublicKeyInfo, DER.
    public_key: Vec<u8>,
}

impl PrivateKey {
    /// Reads a private key from DER: PKCS#8, or the older formats of RSA (PKCS#1) and ECDSA (SEC 1)
    /// keys.
    pub fn from_der(der: &[u8]) -> Result<Self, CertificateError> {
        let curves = [
            &ECDSA_P256_SHA256_ASN1_SIGNING,
            &ECDSA_P384_SHA384_ASN1_SIGNING,
            &ECDSA_P521_SHA512_ASN1_SIGNING,
        ];
        for curve in curves {
            if let Ok(pair) = EcdsaKeyPair::from_private_key_der(curve, der) {
                let pkcs8 = pair
                    .to_pkcs8v1()
                    .map_err(|_| CertificateError::UnknownKey)?;
                return Self::new(pkcs8.as_ref(), pair.public_key());
            }
        }
        if let Ok(pair) = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der) {
            let pkcs8 = pair
                .to_pkcs8v1()
                .map_err(|_| CertificateError::UnknownKey)?;
            return Self::new(pkcs8.as_ref(), pair.public_key());
        }
        let pair = rsa::KeyPair::from_pkcs8(der)
            .or_else(|error| rsa::KeyPair::from_der(der).map_err(|_| error))
            .map_err(rejected)?;
        let pkcs8: Pkcs8V1Der<'_> = pair.as_der().map_err(|_| CertificateError::UnknownKey)?;
        Self::new(pkcs8.as_ref(), pair.public_key())
    }

    fn new(
        pkcs8: &[u8],
        public_key: &impl AsDer<PublicKeyX509Der<'static>>,
    ) -> Result<Self, CertificateError> {
        let public_key = public_key
            .as_der()
            .map_err(|_| CertificateError::UnknownKey)?;
        Ok(Self {
            pkcs8: Zeroizing::new(pkcs8.to_vec()),
            public_key: public_key.as_ref().to_vec(),
        })
    }

    /// Returns the private key as PKCS#8 in PEM.
    pub fn to_pem(&self) -> Secret {
        let pem = Zeroizing::new(pem::pem("PRIVATE KEY", &self.pkcs8));
        Secret::from(pem.as_bytes().to_vec())
    }

    /// Returns the private key as PKCS#8 in DER.
    pub fn pkcs8(&self) -> &[u8] {
        &self.pkcs8
    }

    /// Returns the private key in the form that rustls takes.
    pub fn to_rustls(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.pkcs8.to_vec()).into()
    }

    /// Returns the public key as SubjectPublicKeyInfo in DER.
    pub fn public_key(&self) -> &[u8] {
        &self.public_key
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey(..)")
    }
}

/// Whether a public key is of a kind that a [`PrivateKey`] can have.
pub(crate) fn is_supported(key: &SubjectPublicKeyInfo<'_>) -> bool {
    match key.parsed() {
        Ok(PublicKey::RSA(rsa)) => (2048..=8192).contains(&rsa.key_size()),
        Ok(PublicKey::EC(point)) => {
            let known = [
                oid::OID_EC_P256,
                oid::OID_NIST_EC_P384,
                oid::OID_NIST_EC_P521,
            ];
            let curve = key.algorithm.parameters().and_then(|it| it.as_oid().ok());
            let is_uncompressed = point.data().starts_with(&[4]);
            is_uncompressed && curve.is_some_and(|curve| known.contains(&curve))
        }
        _ => key.algorithm.algorithm == oid::OID_SIG_ED25519,
    }
}

fn rejected(error: KeyRejected) -> CertificateError {
    match error.description_() {
        "TooSmall" => CertificateError::Weak {
            subject: "this private key".to_owned(),
            why: "RSA keys need at least 2048 bits".to_owned(),
        },
        _ => CertificateError::UnknownKey,
    }
}
