//! Reads envelopes.

use super::{
    EnvelopeError, Recipient, authenticated::AuthenticatedContent, content::EncryptedContent,
    encoding, recipient::EncryptedKey,
};
use crate::{Secret, certificates::KeyedCertificate};

/// Decrypts data with the certificate for which it was encrypted. Accepts DER, BER, PEM and S/MIME.
///
/// The certificates may have expired. If the envelope names none of them, their keys are tried, because a
/// certificate may have been renewed with the same key. That is impossible for PKCS#1 v1.5, with which a
/// wrong key is not noticed. If it names several, their results [must not differ](EnvelopeError::Ambiguous).
///
/// It also accepts data that is [not authenticated](super#limits).
///
/// # Errors
///
/// * [`EnvelopeError::Format`] if the data is no complete envelope, and [`EnvelopeError::Unsupported`] if its
///   algorithm is not supported.
/// * [`EnvelopeError::NoRecipient`] if it was encrypted for none of the certificates.
/// * [`EnvelopeError::Damaged`] if the decryption fails.
/// * [`EnvelopeError::Ambiguous`] if several certificates fit and give different data.
pub fn open_unauthenticated<'c>(
    certificates: impl Iterator<Item = &'c KeyedCertificate>,
    envelope: &[u8],
) -> Result<Secret, EnvelopeError> {
    open_by(certificates, Accepted::All, envelope).map(|(plaintext, _)| plaintext)
}

/// Decrypts data that was encrypted with a certificate and AES-GCM, so that every change of the data is noticed.
///
/// An envelope states its own cipher. Whoever can change it can relabel it as AES-CBC, which
/// [`open_unauthenticated`] decrypts without any check of the content.
///
/// # Errors
///
/// Returns the errors of [`open_unauthenticated`], and [`EnvelopeError::NotAuthenticated`] if the envelope has another cipher.
pub fn open_authenticated<'c>(
    certificates: impl Iterator<Item = &'c KeyedCertificate>,
    envelope: &[u8],
) -> Result<Secret, EnvelopeError> {
    open_by(certificates, Accepted::Authenticated, envelope).map(|(plaintext, _)| plaintext)
}

/// Which envelopes are decrypted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::certificates) enum Accepted {
    All,
    Authenticated,
}

/// Like [`open_unauthenticated`], and returns the certificate that was used.
pub(in crate::certificates) fn open_by<'c>(
    certificates: impl Iterator<Item = &'c KeyedCertificate>,
    accepted: Accepted,
    envelope: &[u8],
) -> Result<(Secret, &'c KeyedCertificate), EnvelopeError> {
    let envelope = encoding::read(envelope)?;
    if accepted == Accepted::Authenticated && envelope.mac.is_none() {
        return Err(EnvelopeError::NotAuthenticated);
    }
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
    let mut opened: Option<(Secret, &KeyedCertificate)> = None;
    let mut failure = None;
    for (encrypted, certificate) in candidates {
        let key = encrypted.decrypt(certificate.key(), key_bytes);
        match (key.and_then(|key| decrypt(&key)), &opened) {
            (Ok(plaintext), _) if encrypted.is_authenticated() => {
                return Ok((plaintext, certificate));
            }
            // With PKCS#1 v1.5 and CBC, a wrong key gives other data for one envelope in 256.
            (Ok(plaintext), None) => opened = Some((plaintext, certificate)),
            (Ok(plaintext), Some((first, _))) if plaintext.expose() == first.expose() => {}
            (Ok(_), Some(_)) => {
                let recipient = encrypted.recipient();
                return Err(EnvelopeError::Ambiguous { recipient });
            }
            (Err(error), _) => failure = Some(error),
        }
    }
    match (opened, failure) {
        (Some(opened), _) => Ok(opened),
        (None, Some(error)) if is_named => Err(error),
        _ => Err(EnvelopeError::NoRecipient {
            certificates: certificates.len(),
            recipients: keys.into_iter().map(EncryptedKey::recipient).collect(),
        }),
    }
}

/// Returns the recipients for whom an envelope was encrypted. Needs no private key.
pub fn recipients(envelope: &[u8]) -> Result<Vec<Recipient>, EnvelopeError> {
    let envelope = encoding::read(envelope)?;
    let keys = EncryptedKey::all(&envelope.recipients)?;
    Ok(keys.into_iter().map(EncryptedKey::recipient).collect())
}

/// Whether this envelope is authenticated with AES-GCM. [`open_authenticated`] refuses the others.
pub fn is_authenticated(envelope: &[u8]) -> Result<bool, EnvelopeError> {
    Ok(encoding::read(envelope)?.mac.is_some())
}

type Decrypt = Box<dyn Fn(&[u8]) -> Result<Secret, EnvelopeError>>;

/// How many keys are tried. Bounds the time that a hostile envelope can take.
const MAX_ATTEMPTS: usize = 100;
