//! For whom an envelope was encrypted.

use std::fmt;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use der::{Any, Encode as _};
use holdfast_pki::ber::{Element, SEQUENCE};
use x509_parser::{
    prelude::{FromDer as _, X509Certificate},
    x509::X509Name,
};

use super::{
    EnvelopeError, agreement,
    content::SymmetricKey,
    recipient_info::{KeyAgreement, KeyTransport, RecipientInfo, WrappedKey},
    transport,
};
use crate::certificates::{CertificateChain, PrivateKey};

/// A recipient for whom an envelope was encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Recipient {
    /// The owner of a certificate.
    Certificate {
        /// The issuer of the certificate, as in [`CertificateInfo`](crate::certificates::CertificateInfo).
        issuer: String,
        /// The certificate's serial number, hexadecimal.
        serial: String,
    },
    /// The owner of a key pair.
    Key {
        /// The subject key identifier in the certificate, hexadecimal.
        identifier: String,
    },
    /// A recipient who knows a password or a shared key. This library cannot decrypt for such a recipient.
    Other,
}

impl Recipient {
    /// Whether this recipient is the owner of the first certificate of `chain`.
    pub fn matches(&self, chain: &CertificateChain) -> bool {
        match self {
            Self::Certificate { issuer, serial } => chain.info().is_named(issuer, serial),
            Self::Key { identifier } => key_identifiers(chain).contains(identifier),
            Self::Other => false,
        }
    }

    /// From `IssuerAndSerialNumber`, or from a key identifier, which `read_key` finds.
    fn read(name: &Any, read_key: fn(Element<'_>) -> Option<Vec<u8>>) -> Option<Self> {
        let der = name.to_der().ok()?;
        let (name, _) = Element::first(&der)?;
        if name.tag != SEQUENCE {
            let identifier = hex::encode(read_key(name)?);
            return Some(Self::Key { identifier });
        }
        let [issuer, serial] = name.children()?[..] else {
            return None;
        };
        Some(Self::Certificate {
            issuer: X509Name::from_der(issuer.raw).ok()?.1.to_string(),
            serial: hex::encode(serial.content),
        })
    }
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certificate { issuer, serial } => {
                write!(f, "the certificate {serial} of {issuer}")
            }
            Self::Key { identifier } => {
                write!(f, "the certificate with the key identifier {identifier}")
            }
            Self::Other => f.write_str("a password or shared key"),
        }
    }
}

/// The key for the data, encrypted for one recipient.
#[derive(Clone, Copy)]
pub(super) enum EncryptedKey<'e> {
    Transport(&'e KeyTransport),
    Agreement(&'e KeyAgreement, &'e WrappedKey),
    Other,
}

impl<'e> EncryptedKey<'e> {
    /// One for each recipient.
    pub(super) fn all(recipients: &'e [RecipientInfo]) -> Result<Vec<Self>, EnvelopeError> {
        let mut keys = Vec::new();
        for recipient in recipients {
            match recipient {
                RecipientInfo::Transport(one) => keys.push(Self::Transport(one)),
                RecipientInfo::Agreement(sender) => {
                    let one = |one| Self::Agreement(sender, one);
                    keys.extend(sender.keys.iter().map(one));
                }
                RecipientInfo::Other(_) => keys.push(Self::Other),
            }
        }
        if keys.len() > MAX_RECIPIENTS {
            let what = format!("more than {MAX_RECIPIENTS} recipients");
            return Err(EnvelopeError::Unsupported(what));
        }
        Ok(keys)
    }

    pub(super) fn recipient(self) -> Recipient {
        let recipient = match self {
            Self::Transport(one) => Recipient::read(&one.recipient, |key| key.octets()),
            // A date may follow the identifier.
            Self::Agreement(_, one) => {
                Recipient::read(&one.recipient, |key| key.children()?.first()?.octets())
            }
            Self::Other => None,
        };
        recipient.unwrap_or(Recipient::Other)
    }

    /// Whether a wrong private key is noticed when the key is decrypted.
    pub(super) fn is_authenticated(self) -> bool {
        match self {
            Self::Transport(one) => transport::is_authenticated(&one.algorithm),
            Self::Agreement(..) => true,
            Self::Other => false,
        }
    }

    /// Decrypts a key of `key_bytes`.
    pub(super) fn decrypt(
        self,
        private_key: &PrivateKey,
        key_bytes: usize,
    ) -> Result<SymmetricKey, EnvelopeError> {
        match self {
            Self::Transport(one) => transport::decrypt(
                private_key,
                &one.algorithm,
                one.encrypted_key.as_bytes(),
                key_bytes,
            ),
            Self::Agreement(sender, one) => {
                agreement::decrypt(private_key, sender, one.encrypted_key.as_bytes())
            }
            Self::Other => Err(EnvelopeError::Damaged),
        }
    }
}

/// The subject key identifier of the certificate, and those that programs compute if it has none: SHA-1 of the key
/// (RFC 5280, 4.2.1.2), or in .NET of the whole SubjectPublicKeyInfo.
fn key_identifiers(chain: &CertificateChain) -> Vec<String> {
    let Ok((_, certificate)) = X509Certificate::from_der(&chain.certificates()[0]) else {
        return Vec::new();
    };
    let key = certificate.public_key();
    let computed = [&key.subject_public_key.data[..], key.raw]
        .map(|bytes| hex::encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes)));
    let stated = holdfast_pki::key_identifier(&certificate).map(hex::encode);
    stated.into_iter().chain(computed).collect()
}

/// Bounds the time that a hostile envelope can take.
const MAX_RECIPIENTS: usize = 1000;
