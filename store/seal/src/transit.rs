//! Data of services, encrypted with one version of a named key.

use rand_core::CryptoRng;

use crate::{
    SecretBytes, SymmetricKey, aead,
    bind::{Binding, purpose},
};

/// What ciphertext is bound to. It does not open with anything else.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The name of the key.
    pub name: &'a str,
    /// Its version.
    pub version: u32,
    /// Chosen by the service; may be empty.
    pub associated_data: &'a [u8],
}

/// Returns nonce, ciphertext and tag.
pub fn seal(
    random: &mut impl CryptoRng,
    key: &SymmetricKey,
    context: Context<'_>,
    plaintext: &[u8],
) -> Vec<u8> {
    let mut sealed = Vec::new();
    aead::seal_to(
        &mut sealed,
        random,
        key,
        context.binding().as_bytes(),
        plaintext,
    );
    sealed
}

/// `None` if the key or the context is another one, or the ciphertext was changed.
pub fn open(key: &SymmetricKey, context: Context<'_>, sealed: &[u8]) -> Option<SecretBytes> {
    aead::open(key, context.binding().as_bytes(), sealed).ok()
}

/// The key that a version of a derived key has for one context.
pub fn derive(key: &SymmetricKey, context: &[u8]) -> SymmetricKey {
    let source = SecretBytes::new([&key.expose()[..], context].concat());
    SymmetricKey::derive_key("holdfast-seal/1 transit context", source.expose())
}

/// Identifies the secret of a version, and tells nothing about it: 32 hexadecimal digits.
pub fn digest(secret: &[u8]) -> String {
    let digest = blake3::derive_key("holdfast-seal/1 transit digest", secret);
    blake3::Hash::from(digest).to_hex()[..32].to_owned()
}

impl Context<'_> {
    fn binding(self) -> Binding {
        let named = Binding::of(purpose::TRANSIT).bytes(self.name.as_bytes());
        named
            .number(self.version.into())
            .bytes(self.associated_data)
    }
}
