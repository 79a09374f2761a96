//! Reads envelopes.

use super::{
    EnvelopeError, Recipient, authenticated::AuthenticatedContent, content::EncryptedContent,
    encoding, recipient::EncryptedKey,
};
use crate::{Secret, certificates::KeyedCertificate};

/// Decrypts data with the certificate for which it was encrypted. Accepts DER, PEM and S/MIME.
///
/// The certificates may have expired. If the envelope names none of them, their keys are tried, because a
/// certificate may have been renewed with the same key. That is impossible for PKCS#1 v1.5, with which a
/// wrong key is not noticed.
pub fn open<'c>(
    certificates: impl Iterator<Item = &'c KeyedCertificate>,
    envelope: &[u8],
) -> Result<Secret, EnvelopeError> {
    open_by(certificates, envelope).map(|(plaintext, _)| plaintext)
}

/// Like [`open`], and returns the certificate that was used.
pub(in crate::certificates) fn open_by<'c>(
    certificates: impl Iterator<Item = &'c KeyedCertificate>,
    envelope: &[u8],
) -> Result<(Secret, &'c KeyedCertificate), EnvelopeError> {
    let envelope = encoding::read(envelope)?;
    let (key_bytes, decrypt): (_, Decrypt) = match envelope.mac {
        Some(mac) => {
            let content = AuthenticatedContent::new(envelope.content, mac)?;
            (
                content.key_bytes(),
                Box::new(move |key| content.decrypt(key)),
            )
        }
        None => {
            let content = EncryptedContent::new(envelope.content)?;
            (
                content.key_bytes(),
                Box::new(move |key| content.decrypt(key)),
            )
        }
    };
    let keys = EncryptedKey::all(&envelope.recipients)?;
    let certificates: Vec<_> = certificates.collect();
    let pairs = |is_candidate: &dyn Fn(EncryptedKey<'_>, &KeyedCertificate) -> bool| {
        let pairs = keys.iter().flat_map(|key| {
            let candidates = certificates.iter().filter(|one| is_candidate(*key, one));
            candidates.map(|one| (*key, *one))
        });
        pairs.take(MAX_ATTEMPTS).collect::<Vec<_>>()
    };
    let mut candidates = pairs(&|key, one| key.recipient().matches(one.chain()));
    let is_named = !candidates.is_empty();
    if !is_named {
        candidates = pairs(&|key, _| key.is_authenticated());
    }
    let mut failure = None;
    for (key, certificate) in candidates {
        let key = key.decrypt(certificate.key(), key_bytes);
        match key.and_then(|key| decrypt(&key)) {
            Ok(plaintext) => return Ok((plaintext, certificate)),
            Err(error) => failure = Some(error),
        }
    }
    match failure {
        Some(error) if is_named => Err(error),
        _ => Err(EnvelopeError::NoRecipient {
            certificates: certificates.len(),
            recipients: keys.into_iter().map(EncryptedKey::recipient).collect(),
        }),
    }
}

/// For whom data was encrypted. Needs no private key.
pub fn recipients(envelope: &[u8]) -> Result<Vec<Recipient>, EnvelopeError> {
    let envelope = encoding::read(envelope)?;
    let keys = EncryptedKey::all(&envelope.recipients)?;
    Ok(keys.into_iter().map(EncryptedKey::recipient).collect())
}

/// Whether [`open`] notices every change of this envelope. A service that writes only such envelopes should refuse others.
pub fn is_authenticated(envelope: &[u8]) -> Result<bool, EnvelopeError> {
    Ok(encoding::read(envelope)?.mac.is_some())
}

type Decrypt = Box<dyn Fn(&[u8]) -> Result<Secret, EnvelopeError>>;

/// How many keys are tried. Bounds the time that a hostile envelope can take.
const MAX_ATTEMPTS: usize = 100;
