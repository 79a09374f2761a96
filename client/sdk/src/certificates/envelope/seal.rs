//! Writes envelopes.

use aws_lc_rs::rand;
use cms::{content_info::CmsVersion, enveloped_data::EncryptedContentInfo};
use der::{Any, Tag, asn1::OctetString};
use holdfast_pki::ber::{self, INTEGER};
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zeroize::Zeroizing;

use super::{
    EnvelopeError, MAX_PLAINTEXT, agreement, authenticated, content,
    encoding::{self, Mac, Message},
    recipient_info::{KeyTransport, RecipientInfo},
    transport,
};
use crate::certificates::{CertificateChain, CertificateError};

/// Encrypts data with the first certificate of `chain` and AES-256-CBC, for readers such as .NET. Returns DER.
/// [A change of the envelope](super#limits) is not noticed.
///
/// Does not check whether the certificate is valid or meant for encryption: see
/// [`Encryptor`](super::Encryptor).
///
/// # Errors
///
/// Returns [`EnvelopeError::TooLong`] if the data exceeds 1 GiB, and [`EnvelopeError::Algorithm`] if the
/// certificate's key cannot encrypt.
pub fn seal_unauthenticated(
    chain: &CertificateChain,
    plaintext: &[u8],
) -> Result<Vec<u8>, EnvelopeError> {
    seal_with(chain, plaintext, |key| {
        Some((content::encrypt(key, plaintext)?, None))
    })
}

/// Encrypts data with the first certificate of `chain` and AES-256-GCM, so that every change is noticed.
/// Returns DER.
///
/// Read the result with [`open_authenticated`](super::open_authenticated). OpenSSL 3 also reads it, and .NET
/// does not. Only an [`Encryptor`](super::Encryptor) checks whether the certificate is valid and meant for
/// encryption.
///
/// # Errors
///
/// Returns the errors of [`seal_unauthenticated`].
pub fn seal_authenticated(
    chain: &CertificateChain,
    plaintext: &[u8],
) -> Result<Vec<u8>, EnvelopeError> {
    seal_with(chain, plaintext, |key| {
        authenticated::encrypt(key, plaintext).map(|(content, mac)| (content, Some(mac)))
    })
}

fn seal_with(
    chain: &CertificateChain,
    plaintext: &[u8],
    encrypt: impl FnOnce(&[u8]) -> Option<(EncryptedContentInfo, Option<Mac>)>,
) -> Result<Vec<u8>, EnvelopeError> {
    if plaintext.len() > MAX_PLAINTEXT {
        return Err(EnvelopeError::TooLong(plaintext.len()));
    }
    let algorithm = || EnvelopeError::Algorithm {
        subject: chain.info().subject.clone(),
    };
    let mut key = Zeroizing::new([0; 32]);
    rand::fill(&mut *key).expect("the system provides random numbers");
    let recipient = identifier(chain)?;
    let public_key = &chain.info().public_key;
    let recipient = match transport::encrypt(public_key, &*key) {
        Some((key_algorithm, encrypted)) => RecipientInfo::Transport(KeyTransport {
            version: CmsVersion::V0,
            recipient,
            algorithm: key_algorithm,
            encrypted_key: OctetString::new(encrypted).map_err(|_| algorithm())?,
        }),
        None => {
            let agreement = agreement::encrypt(public_key, recipient, &*key);
            RecipientInfo::Agreement(agreement.ok_or_else(algorithm)?)
        }
    };
    let too_long = || EnvelopeError::TooLong(plaintext.len());
    let (content, mac) = encrypt(&*key).ok_or_else(too_long)?;
    encoding::write(Message {
        recipients: vec![recipient],
        content,
        mac,
    })
    .map_err(|_| too_long())
}

/// `IssuerAndSerialNumber`, byte for byte as in the certificate.
fn identifier(chain: &CertificateChain) -> Result<Any, EnvelopeError> {
    let damaged = |why: String| CertificateError::Damaged {
        what: "certificate",
        why,
    };
    let certificate = chain.certificates().first();
    let certificate = certificate.ok_or(CertificateError::NoCertificate)?;
    let (_, certificate) =
        X509Certificate::from_der(certificate).map_err(|error| damaged(error.to_string()))?;
    let serial = ber::encode(INTEGER, &[certificate.raw_serial()]);
    let fields = [certificate.issuer().as_raw(), &serial[..]].concat();
    Ok(Any::new(Tag::Sequence, fields).map_err(|error| damaged(error.to_string()))?)
}
