//! The encrypted data of an envelope: a block cipher in CBC mode (RFC 3565, and RFC 3370 for Triple DES).

use aws_lc_rs::{
    cipher::{
        self, DecryptionContext, PaddedBlockDecryptingKey, PaddedBlockEncryptingKey,
        UnboundCipherKey,
    },
    iv::FixedLength,
};
use cms::{cert::x509::spki::AlgorithmIdentifierOwned, enveloped_data::EncryptedContentInfo};
use der::{
    Any, Tag,
    asn1::{ObjectIdentifier, OctetString},
};
use zeroize::Zeroizing;

use super::{EnvelopeError, algorithm_name};
use crate::Secret;

/// A key for the data or for another key. Wiped when dropped.
pub(super) type SymmetricKey = Zeroizing<Vec<u8>>;

/// The encrypted data, and how to decrypt it.
pub(super) struct EncryptedContent {
    algorithm: &'static cipher::Algorithm,
    key_bytes: usize,
    iv: Vec<u8>,
    ciphertext: Vec<u8>,
}

impl EncryptedContent {
    /// Refuses unsupported algorithms.
    pub(super) fn new(content: EncryptedContentInfo) -> Result<Self, EnvelopeError> {
        let (algorithm, key_bytes) = match content.content_enc_alg.oid {
            AES_128_CBC => (&cipher::AES_128, 16),
            AES_192_CBC => (&cipher::AES_192, 24),
            AES_256_CBC => (&cipher::AES_256, 32),
            DES_EDE3_CBC => (TRIPLE_DES, 24),
            other => {
                let what = format!(
                    "the cipher {} in an envelope without a MAC",
                    algorithm_name::of(other)
                );
                return Err(EnvelopeError::Unsupported(what));
            }
        };
        let parameters = content.content_enc_alg.parameters;
        let iv = parameters.and_then(|iv| iv.decode_as::<OctetString>().ok());
        let iv = iv.ok_or_else(|| EnvelopeError::Format("it has no initial vector".to_owned()))?;
        let ciphertext = content.encrypted_content;
        let ciphertext = ciphertext
            .ok_or_else(|| EnvelopeError::Format("the encrypted data is elsewhere".to_owned()))?;
        Ok(Self {
            algorithm,
            key_bytes,
            iv: iv.into_bytes().into_vec(),
            ciphertext: ciphertext.into_bytes().into_vec(),
        })
    }

    /// The length of the key.
    pub(super) fn key_bytes(&self) -> usize {
        self.key_bytes
    }

    /// CBC is not authenticated: a wrong key passes for 1 in 256.
    pub(super) fn decrypt(&self, key: &[u8]) -> Result<Secret, EnvelopeError> {
        let iv = match self.algorithm.block_len() {
            8 => FixedLength::try_from(&self.iv[..]).map(DecryptionContext::Iv64),
            _ => FixedLength::try_from(&self.iv[..]).map(DecryptionContext::Iv128),
        };
        let iv = iv.map_err(|_| EnvelopeError::Damaged)?;
        let mut buffer = Zeroizing::new(self.ciphertext.clone());
        let plaintext_bytes = UnboundCipherKey::new(self.algorithm, key)
            .and_then(PaddedBlockDecryptingKey::cbc_pkcs7)
            .and_then(|key| Ok(key.decrypt(&mut buffer, iv)?.len()))
            .map_err(|_| EnvelopeError::Damaged)?;
        buffer.truncate(plaintext_bytes);
        Ok(Secret::from(buffer))
    }
}

/// Encrypts with AES-256 and a random initial vector. `None` if `key` does not have 32 bytes.
pub(super) fn encrypt(key: &[u8], plaintext: &[u8]) -> Option<EncryptedContentInfo> {
    // Room for the padding, so that no copy of the plaintext is left behind by growing.
    let mut buffer = Zeroizing::new(Vec::with_capacity(plaintext.len() + BLOCK_BYTES));
    buffer.extend_from_slice(plaintext);
    let key = UnboundCipherKey::new(&cipher::AES_256, key)
        .and_then(PaddedBlockEncryptingKey::cbc_pkcs7)
        .ok()?;
    let context = key.encrypt(&mut *buffer).ok()?;
    let iv: &[u8] = (&context).try_into().ok()?;
    Some(EncryptedContentInfo {
        content_type: DATA,
        content_enc_alg: AlgorithmIdentifierOwned {
            oid: AES_256_CBC,
            parameters: Some(Any::new(Tag::OctetString, iv).ok()?),
        },
        // It holds ciphertext now.
        encrypted_content: Some(OctetString::new(std::mem::take(&mut *buffer)).ok()?),
    })
}

const BLOCK_BYTES: usize = 16;

/// The default of `openssl cms -encrypt` before OpenSSL 3.5. Only for decryption.
#[allow(deprecated)]
pub(super) const TRIPLE_DES: &cipher::Algorithm = &cipher::DES_EDE3_FOR_LEGACY_USE_ONLY;

pub(super) const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const AES_128_CBC: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.1.2");
const AES_192_CBC: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.1.22");
const AES_256_CBC: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.1.42");
const DES_EDE3_CBC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.3.7");
