//! For whom an envelope was encrypted.

use std::fmt;

use aws_lc_rs::digest;
use cms::{
    cert::IssuerAndSerialNumber,
    enveloped_data::{
        KeyAgreeRecipientIdentifier, KeyAgreeRecipientInfo, KeyTransRecipientInfo,
        RecipientEncryptedKey, RecipientIdentifier, RecipientInfo, RecipientInfos,
    },
};
use der::Encode as _;
use x509_parser::{
    prelude::{FromDer as _, ParsedExtension, X509Certificate},
    x509::X509Name,
};

use super::{EnvelopeError, agreement, content::SymmetricKey, transport};
use crate::certificates::{CertificateChain, PrivateKey};

/// For whom data was encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Recipient {
    /// The owner of a certificate.
    Certificate {
        /// Who signed the certificate, as in [`CertificateInfo`](crate::certificates::CertificateInfo).
        issuer: String,
        /// The certificate's serial number, hexadecimal.
        serial: String,
    },
    /// The owner of a key pair.
    Key {
        /// The subject key identifier in the certificate, hexadecimal.
        identifier: String,
    },
    /// Who knows a password or a shared key. Not supported.
    Other,
}

impl Recipient {
    /// Whether this is the owner of the first certificate of `chain`.
    pub fn matches(&self, chain: &CertificateChain) -> bool {
        match self {
            Self::Certificate { issuer, serial } => {
                *serial == chain.info().serial && *issuer == chain.info().issuer
            }
            Self::Key { identifier } => key_identifier(chain).as_ref() == Some(identifier),
            Self::Other => false,
        }
    }

    fn certificate(id: &IssuerAndSerialNumber) -> Self {
        let issuer = id.issuer.to_der().unwrap_or_default();
        let issuer = X509Name::from_der(&issuer).map(|(_, name)| name.to_string());
        // Without tag and length, which take a byte each.
        let serial = id.serial_number.to_der().unwrap_or_default();
        Self::Certificate {
            issuer: issuer.unwrap_or_else(|_| id.issuer.to_string()),
            serial: hex::encode(serial.get(2..).unwrap_or_default()),
        }
    }

    fn key(identifier: &[u8]) -> Self {
        Self::Key {
            identifier: hex::encode(identifier),
        }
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
    Transport(&'e KeyTransRecipientInfo),
    Agreement(&'e KeyAgreeRecipientInfo, &'e RecipientEncryptedKey),
    Other,
}

impl<'e> EncryptedKey<'e> {
    /// One for each recipient.
    pub(super) fn all(recipients: &'e RecipientInfos) -> Result<Vec<Self>, EnvelopeError> {
        let mut keys = Vec::new();
        for recipient in recipients.0.iter() {
            match recipient {
                RecipientInfo::Ktri(one) => keys.push(Self::Transport(one)),
                RecipientInfo::Kari(sender) => {
                    let one = |one| Self::Agreement(sender, one);
                    keys.extend(sender.recipient_enc_keys.iter().map(one));
                }
                _ => keys.push(Self::Other),
            }
        }
        if keys.len() > MAX_RECIPIENTS {
            let what = format!("more than {MAX_RECIPIENTS} recipients");
            return Err(EnvelopeError::Unsupported(what));
        }
        Ok(keys)
    }

    pub(super) fn recipient(self) -> Recipient {
        match self {
            Self::Transport(one) => match &one.rid {
                RecipientIdentifier::IssuerAndSerialNumber(id) => Recipient::certificate(id),
                RecipientIdentifier::SubjectKeyIdentifier(id) => Recipient::key(id.0.as_bytes()),
            },
            Self::Agreement(_, one) => match &one.rid {
                KeyAgreeRecipientIdentifier::IssuerAndSerialNumber(id) => {
                    Recipient::certificate(id)
                }
                KeyAgreeRecipientIdentifier::RKeyId(id) => {
                    Recipient::key(id.subject_key_identifier.0.as_bytes())
                }
            },
            Self::Other => Recipient::Other,
        }
    }

    /// Whether a wrong private key is noticed when the key is decrypted.
    pub(super) fn is_authenticated(self) -> bool {
        match self {
            Self::Transport(one) => transport::is_authenticated(&one.key_enc_alg),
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
                &one.key_enc_alg,
                one.enc_key.as_bytes(),
                key_bytes,
            ),
            Self::Agreement(sender, one) => {
                agreement::decrypt(private_key, sender, one.enc_key.as_bytes())
            }
            Self::Other => Err(EnvelopeError::Damaged),
        }
    }
}

/// The subject key identifier of the certificate, or else the usual one for its key (RFC 5280, 4.2.1.2).
fn key_identifier(chain: &CertificateChain) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(chain.certificates().first()?).ok()?;
    let stated =
        certificate
            .extensions()
            .iter()
            .find_map(|extension| match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => Some(hex::encode(id.0)),
                _ => None,
            });
    let usual = || {
        let key = &certificate.public_key().subject_public_key.data;
        let digest = digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, key);
        hex::encode(digest.as_ref())
    };
    Some(stated.unwrap_or_else(usual))
}

/// Bounds the time that a hostile envelope can take.
const MAX_RECIPIENTS: usize = 1000;
