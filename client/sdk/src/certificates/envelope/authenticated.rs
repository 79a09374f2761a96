//! The encrypted data of an authenticated envelope: AES-GCM (RFC 5084).

use aws_lc_rs::{
    aead::{self, Aad, LessSafeKey, Nonce, UnboundKey},
    rand,
};
use cms::{cert::x509::spki::AlgorithmIdentifierOwned, enveloped_data::EncryptedContentInfo};
use der::{
    Any, Sequence,
    asn1::{ObjectIdentifier, OctetString},
};
use zeroize::Zeroizing;

use super::{EnvelopeError, algorithm_name, content::DATA, encoding::Mac};
use crate::Secret;

/// The encrypted data, and how to decrypt it.
pub(super) struct AuthenticatedContent {
    algorithm: &'static aead::Algorithm,
    nonce: [u8; aead::NONCE_LEN],
    /// With the tag at its end.
    ciphertext: Vec<u8>,
    attributes: Vec<u8>,
}

#[derive(Sequence)]
struct Parameters {
    nonce: OctetString,
    tag_bytes: Option<u8>,
}

impl AuthenticatedContent {
    /// Refuses unsupported algorithms.
    pub(super) fn new(content: EncryptedContentInfo, mac: Mac) -> Result<Self, EnvelopeError> {
        let algorithm = match content.content_enc_alg.oid {
            AES_128_GCM => &aead::AES_128_GCM,
            AES_192_GCM => &aead::AES_192_GCM,
            AES_256_GCM => &aead::AES_256_GCM,
            other => {
                let what = format!(
                    "the cipher {} in an envelope with a MAC",
                    algorithm_name::of(other)
                );
                return Err(EnvelopeError::Unsupported(what));
            }
        };
        let parameters = content
            .content_enc_alg
            .parameters
            .and_then(|it| it.decode_as::<Parameters>().ok());
        let parameters =
            parameters.ok_or_else(|| EnvelopeError::Format("it has no nonce".to_owned()))?;
        let unsupported = |what: &str, bytes: &[u8]| {
            EnvelopeError::Unsupported(format!("AES-GCM with a {what} of {} bytes", bytes.len()))
        };
        // Like OpenSSL, it takes the real length of the tag, and not the one in the parameters.
        if mac.tag.len() != usize::from(TAG_BYTES) {
            return Err(unsupported("tag", &mac.tag));
        }
        let nonce = parameters.nonce.as_bytes();
        let nonce = nonce.try_into().map_err(|_| unsupported("nonce", nonce))?;
        let mut ciphertext = content
            .encrypted_content
            .map(|it| it.into_bytes().into_vec())
            .unwrap_or_default();
        ciphertext.extend(mac.tag);
        Ok(Self {
            algorithm,
            nonce,
            ciphertext,
            attributes: mac.attributes,
        })
    }

    pub(super) fn key_bytes(&self) -> usize {
        self.algorithm.key_len()
    }

    pub(super) fn decrypt(&self, key: &[u8]) -> Result<Secret, EnvelopeError> {
        let mut buffer = Zeroizing::new(self.ciphertext.clone());
        let (nonce, attributes) = (
            Nonce::assume_unique_for_key(self.nonce),
            Aad::from(&self.attributes),
        );
        let plaintext_bytes = UnboundKey::new(self.algorithm, key)
            .and_then(|key| {
                Ok(LessSafeKey::new(key)
                    .open_in_place(nonce, attributes, &mut buffer)?
                    .len())
            })
            .map_err(|_| EnvelopeError::Damaged)?;
        buffer.truncate(plaintext_bytes);
        Ok(Secret::from(buffer))
    }
}

/// Encrypts with AES-256 and a key that is used once. `None` if `key` does not have 32 bytes.
pub(super) fn encrypt(key: &[u8], plaintext: &[u8]) -> Option<(EncryptedContentInfo, Mac)> {
    let mut nonce = [0; aead::NONCE_LEN];
    rand::fill(&mut nonce).ok()?;
    let mut buffer = Zeroizing::new(plaintext.to_vec());
    let key = LessSafeKey::new(UnboundKey::new(&aead::AES_256_GCM, key).ok()?);
    let tag = key
        .seal_in_place_separate_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut buffer,
        )
        .ok()?;
    let parameters = Parameters {
        nonce: OctetString::new(nonce.to_vec()).ok()?,
        tag_bytes: Some(TAG_BYTES),
    };
    let content = EncryptedContentInfo {
        content_type: DATA,
        content_enc_alg: AlgorithmIdentifierOwned {
            oid: AES_256_GCM,
            parameters: Some(Any::encode_from(&parameters).ok()?),
        },
        // It holds ciphertext now.
        encrypted_content: Some(OctetString::new(std::mem::take(&mut *buffer)).ok()?),
    };
    Some((
        content,
        Mac {
            tag: tag.as_ref().to_vec(),
            attributes: Vec::new(),
        },
    ))
}

const TAG_BYTES: u8 = 16;
const AES_128_GCM: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.1.6");
const AES_192_GCM: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.1.26");
const AES_256_GCM: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.1.46");
