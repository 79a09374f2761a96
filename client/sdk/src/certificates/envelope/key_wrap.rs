//! Encryption of one key with another: AES key wrap (RFC 3394), and Triple DES key wrap (RFC 3217) for
//! decryption only.

use aws_lc_rs::{
    cipher::{DecryptingKey, DecryptionContext, UnboundCipherKey},
    constant_time, digest,
    iv::FixedLength,
    key_wrap::{self, AesKek, KeyWrap as _},
};
use der::asn1::ObjectIdentifier;
use zeroize::Zeroizing;

use super::{
    EnvelopeError, algorithm_name,
    content::{SymmetricKey, TRIPLE_DES},
};

/// How a key is encrypted with another.
#[derive(Clone, Copy)]
pub(super) enum KeyWrap {
    Aes128,
    Aes256,
    TripleDes,
}

impl KeyWrap {
    pub(super) fn new(algorithm: ObjectIdentifier) -> Result<Self, EnvelopeError> {
        match algorithm {
            AES_128_WRAP => Ok(Self::Aes128),
            AES_256_WRAP => Ok(Self::Aes256),
            TRIPLE_DES_WRAP => Ok(Self::TripleDes),
            other => Err(EnvelopeError::Unsupported(format!(
                "the key wrap {}",
                algorithm_name::of(other)
            ))),
        }
    }

    /// The length of the key that encrypts the other.
    pub(super) fn key_bytes(self) -> usize {
        match self {
            Self::Aes128 => 16,
            Self::Aes256 => 32,
            Self::TripleDes => 24,
        }
    }

    /// Decrypts a key. `None` if it was encrypted with another one, or changed.
    pub(super) fn unwrap(self, key: &[u8], wrapped: &[u8]) -> Option<SymmetricKey> {
        let algorithm = match self {
            Self::Aes128 => &key_wrap::AES_128,
            Self::Aes256 => &key_wrap::AES_256,
            Self::TripleDes => return unwrap_triple_des(key, wrapped),
        };
        let mut unwrapped = Zeroizing::new(vec![0; wrapped.len()]);
        let key = AesKek::new(algorithm, key).ok()?;
        let bytes = key.unwrap(wrapped, &mut unwrapped).ok()?.len();
        unwrapped.truncate(bytes);
        Some(unwrapped)
    }
}

/// Encrypts `plain`, whose length is a multiple of 8, with AES-256.
pub(super) fn wrap_aes256(key: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
    let mut wrapped = vec![0; plain.len() + 8];
    let key = AesKek::new(&key_wrap::AES_256, key).ok()?;
    key.wrap(plain, &mut wrapped).ok()?;
    Some(wrapped)
}

/// RFC 3217, 3.2: decrypt, reverse, and decrypt again. The end is a checksum.
fn unwrap_triple_des(key: &[u8], wrapped: &[u8]) -> Option<SymmetricKey> {
    const FIRST_IV: [u8; 8] = [0x4A, 0xDD, 0xA2, 0x2C, 0x79, 0xE8, 0x21, 0x05];
    const KEY_BYTES: usize = 24;
    if wrapped.len() != KEY_BYTES + 16 {
        return None;
    }
    let decrypt = |buffer: &mut [u8], iv: [u8; 8]| {
        let key = UnboundCipherKey::new(TRIPLE_DES, key).and_then(DecryptingKey::cbc);
        let iv = DecryptionContext::Iv64(FixedLength::from(iv));
        key.ok()?.decrypt(buffer, iv).ok().map(|_| ())
    };
    let mut buffer = Zeroizing::new(wrapped.to_vec());
    decrypt(&mut buffer, FIRST_IV)?;
    buffer.reverse();
    let (iv, rest) = buffer.split_first_chunk_mut()?;
    decrypt(rest, *iv)?;
    let (plain, checksum) = rest.split_at(KEY_BYTES);
    let expected = digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, plain);
    constant_time::verify_slices_are_equal(&expected.as_ref()[..8], checksum).ok()?;
    Some(Zeroizing::new(plain.to_vec()))
}

pub(super) const AES_256_WRAP: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.1.45");
const AES_128_WRAP: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.1.5");
const TRIPLE_DES_WRAP: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.16.3.6");
