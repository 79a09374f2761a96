//! Envelopes: encrypted versions of secrets.
//!
//! An envelope has two parts, which are stored separately. The *payload* holds the plaintext, encrypted with its
//! own data key, and never changes. The *wrap* holds the data key, encrypted with an epoch key. A rotation
//! replaces the wrap; deleting it destroys the secret in all copies of the payload.
//!
//! Invariants:
//! 1. Both parts open only in the lineage and at the key, version and kind for which they were sealed. The wrap is
//!    also bound to its payload and epoch.
//! 2. The length of the payload reveals the length of the plaintext only roughly, see `padding`.

use rand_core::CryptoRng;

use crate::aead::{self, NONCE_LENGTH};
use crate::bind::{Binding, purpose};
use crate::epoch::{Epoch, EpochKey, Lineage};
use crate::keyring::Keyring;
use crate::padding::{pad_to, padded_length, unpad};
use crate::secret::{SecretBytes, SymmetricKey};
use crate::secret_type::SecretType;

/// The longest plaintext: 1 MiB.
pub const MAX_PLAINTEXT: usize = 1 << 20;
/// The length of a wrap: format, epoch, AEAD, data key.
pub const WRAP_LENGTH: usize = 1 + 8 + aead::OVERHEAD + 32;

/// The format of payloads and wraps.
const FORMAT: u8 = 1;
/// Difference in length between a payload and its padded plaintext.
const PAYLOAD_OVERHEAD: usize = 1 + aead::OVERHEAD;

/// Identifies a version of a secret. The lineage is part of the keys.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// Its key in the keyspace.
    pub key: &'a [u8],
    /// Its version: 1 for the first since the key was created.
    pub version: u64,
    /// Its kind.
    pub kind: Kind,
}

/// The kind of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// A secret that a client has written.
    Secret,
    /// The private key of a certificate.
    CertificateKey,
}

/// A new envelope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sealed {
    /// The encrypted plaintext.
    pub payload: Vec<u8>,
    /// The encrypted data key.
    pub wrap: Vec<u8>,
}

/// Identifies a payload in its wrap: BLAKE3 of the byte 8 and the payload. The store keeps this digest of each
/// version, so rewrapping does not read payloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PayloadDigest([u8; 32]);

/// A part of an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The encrypted data key.
    Wrap,
    /// The encrypted plaintext.
    Payload,
}

/// Why a secret was not sealed.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SealError {
    /// The plaintext is too long.
    #[error(
        "a secret can have at most {MAX_PLAINTEXT} bytes, this one has {length}; it was not sealed"
    )]
    TooLarge {
        /// Its length, bytes.
        length: usize,
    },
}

/// Why an envelope does not open.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpenError {
    /// Written by a newer version of Holdfast.
    #[error("the {part} has the newer format {found}; update this program")]
    NewerFormat {
        /// The affected part.
        part: Part,
        /// Its format.
        found: u8,
    },
    /// Invalid length or format.
    #[error("the {part} is damaged: {length} bytes without a valid structure")]
    Malformed {
        /// The affected part.
        part: Part,
        /// Its length, bytes.
        length: usize,
    },
    /// The keyring does not have the key of the wrap's epoch.
    #[error("the wrap was sealed in {epoch}, whose key is not in this keyring (newest: {newest})")]
    EpochUnknown {
        /// The wrap's epoch.
        epoch: Epoch,
        /// The newest epoch in the keyring.
        newest: Epoch,
    },
    /// The wrap belongs to another payload, key, version, kind or cluster, or one of the parts was changed.
    #[error(
        "the wrap does not open with the key of {epoch}: it belongs to another secret or version, or the secret was changed"
    )]
    Wrap {
        /// The wrap's epoch.
        epoch: Epoch,
    },
    /// The data key in the wrap does not open the payload.
    #[error(
        "the payload does not open with its data key: it belongs to another secret or version, or was changed"
    )]
    Payload,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::CertificateKey => "certificate key",
        }
    }
}

impl std::fmt::Display for Part {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Wrap => "wrap",
            Self::Payload => "payload",
        })
    }
}

impl PayloadDigest {
    /// The digest of a payload.
    pub fn of(payload: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&[8]).update(payload);
        Self(*hasher.finalize().as_bytes())
    }

    /// Creates a digest from its bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Its bytes.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// Encrypts a secret with a new data key, and that with an epoch key.
pub fn seal(
    random: &mut impl CryptoRng,
    epoch: &EpochKey,
    context: &Context<'_>,
    plaintext: &[u8],
) -> Result<Sealed, SealError> {
    seal_typed(random, epoch, context, plaintext, SecretType::Untyped)
}

/// Like [`seal`], with a type that [`open`] returns. Earlier releases open only untyped secrets.
pub fn seal_typed(
    random: &mut impl CryptoRng,
    epoch: &EpochKey,
    context: &Context<'_>,
    plaintext: &[u8],
    secret_type: SecretType,
) -> Result<Sealed, SealError> {
    if plaintext.len() > MAX_PLAINTEXT {
        return Err(SealError::TooLarge {
            length: plaintext.len(),
        });
    }
    let data_key = SymmetricKey::generate(random);
    let payload = seal_payload(
        random,
        &data_key,
        epoch.lineage(),
        context,
        plaintext,
        secret_type,
    );
    let digest = PayloadDigest::of(&payload);
    let wrap = seal_wrap(random, epoch, context, &digest, data_key.expose());
    Ok(Sealed { payload, wrap })
}

/// Decrypts an envelope.
pub fn open(
    keyring: &Keyring,
    context: &Context<'_>,
    payload: &[u8],
    wrap: &[u8],
) -> Result<SecretBytes, OpenError> {
    let part = Part::Payload;
    let malformed = OpenError::Malformed {
        part,
        length: payload.len(),
    };
    let sealed = match payload.split_first() {
        Some((&FORMAT, sealed)) => sealed,
        Some((&found, _)) if found > FORMAT => return Err(OpenError::NewerFormat { part, found }),
        _ => return Err(malformed),
    };
    let data_key = open_wrap(keyring, context, &PayloadDigest::of(payload), wrap)?;
    let binding = context_binding(purpose::PAYLOAD, keyring.lineage(), context);
    let padded =
        aead::open(&data_key, binding.as_bytes(), sealed).map_err(|_| OpenError::Payload)?;
    unpad(padded).ok_or(malformed)
}

/// Encrypts the data key in `wrap` with the key of another epoch, and returns the new wrap. Needs only the digest
/// of the payload.
pub fn rewrap(
    random: &mut impl CryptoRng,
    keyring: &Keyring,
    context: &Context<'_>,
    digest: &PayloadDigest,
    wrap: &[u8],
    to: Epoch,
) -> Result<Vec<u8>, OpenError> {
    let target = keyring.key(to).ok_or_else(|| OpenError::EpochUnknown {
        epoch: to,
        newest: keyring.newest().epoch(),
    })?;
    let data_key = open_wrap(keyring, context, digest, wrap)?;
    Ok(seal_wrap(
        random,
        target,
        context,
        digest,
        data_key.expose(),
    ))
}

/// The epoch in the header of a wrap.
pub fn epoch_of_wrap(wrap: &[u8]) -> Result<Epoch, OpenError> {
    parse_wrap(wrap).map(|(epoch, _)| epoch)
}

/// Length of the payload of a plaintext of `length` bytes.
pub const fn payload_length(length: usize) -> usize {
    PAYLOAD_OVERHEAD + padded_length(length)
}

fn seal_payload(
    random: &mut impl CryptoRng,
    data_key: &SymmetricKey,
    lineage: &Lineage,
    context: &Context<'_>,
    plaintext: &[u8],
    secret_type: SecretType,
) -> Vec<u8> {
    // Encrypts in place, in a single allocation, so that no copy of the plaintext is left in memory.
    let mut payload = Vec::with_capacity(payload_length(plaintext.len()));
    let mut nonce = [0; NONCE_LENGTH];
    random.fill_bytes(&mut nonce);
    payload.push(FORMAT);
    payload.extend_from_slice(&nonce);
    let start = payload.len();
    pad_to(&mut payload, plaintext, secret_type);
    let binding = context_binding(purpose::PAYLOAD, lineage, context);
    let tag = aead::seal_in_place(data_key, &nonce, binding.as_bytes(), &mut payload[start..]);
    payload.extend_from_slice(&tag);
    payload
}

fn seal_wrap(
    random: &mut impl CryptoRng,
    epoch: &EpochKey,
    context: &Context<'_>,
    digest: &PayloadDigest,
    data_key: &[u8; 32],
) -> Vec<u8> {
    let mut wrap = Vec::with_capacity(WRAP_LENGTH);
    wrap.push(FORMAT);
    wrap.extend_from_slice(&epoch.epoch().number().to_be_bytes());
    let binding = wrap_binding(epoch.lineage(), context, epoch.epoch(), digest);
    aead::seal_to(
        &mut wrap,
        random,
        &epoch.wrap_key(),
        binding.as_bytes(),
        data_key,
    );
    wrap
}

fn open_wrap(
    keyring: &Keyring,
    context: &Context<'_>,
    digest: &PayloadDigest,
    wrap: &[u8],
) -> Result<SymmetricKey, OpenError> {
    let (epoch, sealed) = parse_wrap(wrap)?;
    let key = keyring.key(epoch).ok_or_else(|| OpenError::EpochUnknown {
        epoch,
        newest: keyring.newest().epoch(),
    })?;
    let binding = wrap_binding(keyring.lineage(), context, epoch, digest);
    let opened = aead::open(&key.wrap_key(), binding.as_bytes(), sealed)
        .map_err(|_| OpenError::Wrap { epoch })?;
    Ok(SymmetricKey::from_slice(opened.expose()).expect("a wrap has the length of one key"))
}

fn parse_wrap(wrap: &[u8]) -> Result<(Epoch, &[u8]), OpenError> {
    let part = Part::Wrap;
    let malformed = OpenError::Malformed {
        part,
        length: wrap.len(),
    };
    match wrap.split_first() {
        Some((&FORMAT, rest)) if wrap.len() == WRAP_LENGTH => {
            let (epoch, sealed) = rest.split_first_chunk().ok_or(malformed.clone())?;
            let epoch = Epoch::new(u64::from_be_bytes(*epoch)).ok_or(malformed)?;
            Ok((epoch, sealed))
        }
        Some((&found, _)) if found > FORMAT => Err(OpenError::NewerFormat { part, found }),
        _ => Err(malformed),
    }
}

fn context_binding(purpose: &str, lineage: &Lineage, context: &Context<'_>) -> Binding {
    Binding::of(purpose)
        .bytes(lineage.as_str().as_bytes())
        .bytes(context.key)
        .number(context.version)
        .bytes(context.kind.name().as_bytes())
}

fn wrap_binding(
    lineage: &Lineage,
    context: &Context<'_>,
    epoch: Epoch,
    digest: &PayloadDigest,
) -> Binding {
    context_binding(purpose::WRAP, lineage, context)
        .number(epoch.number())
        .bytes(&digest.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::OsRandom;

    const CONTEXT: Context<'static> = Context {
        key: b"app/password",
        version: 4,
        kind: Kind::Secret,
    };

    #[test]
    fn the_payload_itself_is_bound_to_its_context() {
        // With the epoch key one can create a wrap for another context, but not a payload.
        let keyring = keyring();
        let sealed = seal(&mut OsRandom, keyring.newest(), &CONTEXT, b"secret").unwrap();
        let digest = PayloadDigest::of(&sealed.payload);
        let data_key = open_wrap(&keyring, &CONTEXT, &digest, &sealed.wrap).unwrap();
        for other in [
            Context {
                key: b"app/else",
                ..CONTEXT
            },
            Context {
                version: 5,
                ..CONTEXT
            },
            Context {
                kind: Kind::CertificateKey,
                ..CONTEXT
            },
        ] {
            let key = keyring.newest();
            let wrap = seal_wrap(&mut OsRandom, key, &other, &digest, data_key.expose());
            let refused = open(&keyring, &other, &sealed.payload, &wrap).unwrap_err();
            assert_eq!(refused, OpenError::Payload);
        }
    }

    #[test]
    fn invalid_padding_is_refused() {
        let invalid = [0xff; 64];
        let part = Part::Payload;
        let length = invalid.len() + PAYLOAD_OVERHEAD;
        let refused = open_padded(&invalid).unwrap_err();
        assert_eq!(refused, OpenError::Malformed { part, length });
    }

    /// Opens an envelope with this padded plaintext.
    fn open_padded(padded: &[u8]) -> Result<Vec<u8>, OpenError> {
        let keyring = keyring();
        let data_key = SymmetricKey::generate(&mut OsRandom);
        let mut payload = vec![FORMAT];
        let binding = context_binding(purpose::PAYLOAD, keyring.lineage(), &CONTEXT);
        let bound_to = binding.as_bytes();
        aead::seal_to(&mut payload, &mut OsRandom, &data_key, bound_to, padded);
        let (key, digest) = (keyring.newest(), PayloadDigest::of(&payload));
        let wrap = seal_wrap(&mut OsRandom, key, &CONTEXT, &digest, data_key.expose());
        open(&keyring, &CONTEXT, &payload, &wrap).map(SecretBytes::into_exposed)
    }

    fn keyring() -> Keyring {
        let lineage = Lineage::new("c-1").unwrap();
        Keyring::first(EpochKey::generate(&mut OsRandom, &lineage, Epoch::FIRST)).unwrap()
    }
}
