//! Types for secret bytes, which must not be exposed by accident.

use std::fmt;

use rand_core::CryptoRng;
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::SecretType;

/// Secret bytes that are not a key, such as plaintext. Wiped when dropped.
///
/// Does not implement `Clone`, `Display`, `PartialEq` or `Serialize`, and `Debug` shows neither bytes nor length. Use
/// [`expose`](Self::expose) to read the bytes.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct SecretBytes(Vec<u8>, #[zeroize(skip)] SecretType);

/// A key of 256 bits. On the heap, so that moving it does not leave copies in memory.
#[derive(Zeroize, ZeroizeOnDrop)]
pub struct SymmetricKey(Box<[u8; 32]>);

impl SecretBytes {
    /// Takes ownership of `bytes` without copying them.
    pub fn new(bytes: Vec<u8>) -> Self {
        Self(bytes, SecretType::Untyped)
    }

    /// Sets the type and keeps the bytes.
    #[must_use]
    pub fn with_type(mut self, secret_type: SecretType) -> Self {
        self.1 = secret_type;
        self
    }

    /// How to read the bytes.
    pub fn secret_type(&self) -> SecretType {
        self.1
    }

    /// The bytes.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// The bytes as text, if they are UTF-8.
    pub fn expose_text(&self) -> Option<&str> {
        std::str::from_utf8(&self.0).ok()
    }

    /// The number of bytes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The bytes. The caller must wipe them.
    pub fn into_exposed(mut self) -> Vec<u8> {
        std::mem::take(&mut self.0)
    }
}

impl From<Vec<u8>> for SecretBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self::new(bytes)
    }
}

impl fmt::Debug for SecretBytes {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("SecretBytes(..)")
    }
}

impl SymmetricKey {
    /// Generates a key.
    pub fn generate(random: &mut impl CryptoRng) -> Self {
        let mut key = Self(Box::new([0; 32]));
        random.fill_bytes(key.0.as_mut_slice());
        key
    }

    /// Copies a key, `None` unless there are 32 bytes. The caller must wipe the original.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        if bytes.len() != 32 {
            return None;
        }
        let mut key = Self(Box::new([0; 32]));
        key.0.copy_from_slice(bytes);
        Some(key)
    }

    /// Derives a key for a single purpose from this key.
    pub(crate) fn derive(&self, purpose: &str) -> Self {
        Self::derive_key(purpose, self.0.as_slice())
    }

    /// Derives a key for a single purpose from a secret that cannot be guessed, such as another key. The purpose names
    /// program, date and use, and must be unique.
    pub fn derive_from(purpose: &'static str, secret: &[u8]) -> Self {
        Self::derive_key(purpose, secret)
    }

    pub(crate) fn derive_key(purpose: &str, source: &[u8]) -> Self {
        let mut derived = blake3::derive_key(purpose, source);
        let key = Self(Box::new(derived));
        derived.zeroize();
        key
    }

    /// The bytes.
    pub fn expose(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for SymmetricKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("SymmetricKey(..)")
    }
}
