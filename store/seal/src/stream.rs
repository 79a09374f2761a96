//! Encrypted streams, for large files such as backups, and for files with several readers.
//!
//! STREAM (Hoang, Reyhanitabar, Rogaway, Vizár 2015) over XChaCha20-Poly1305 in chunks of 64 KiB, as in age: the nonce
//! counts the chunks and marks the last one. The file key is random, and wrapped in the header for each [`Reader`]. Every
//! chunk is bound to the whole header.
//!
//! Invariants:
//! 1. Missing, repeated, reordered, added and foreign chunks are detected.
//! 2. A truncated stream ends with an error. Until a reader has reached the end, it must not do anything that it cannot
//!    undo.

mod header;
mod open;
mod seal;

use std::io::{self, Read as _, Write as _};

pub use header::{Reader, Unlock};
pub use open::StreamOpener;
pub use seal::StreamSealer;

use crate::aead::{NONCE_LENGTH, TAG_LENGTH};
use crate::bind::{Binding, purpose};
use crate::epoch::{Epoch, Lineage};
use crate::random::OsRandom;
use crate::secret::{SecretBytes, SymmetricKey};

/// Length of the plaintext of every chunk but the last, bytes.
pub const CHUNK_LENGTH: usize = 64 * 1024;

const SEALED_CHUNK_LENGTH: usize = CHUNK_LENGTH + TAG_LENGTH;

/// Why a stream does not open. Converted into an [`io::Error`] of the kind `InvalidData`.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamError {
    /// The file is not an encrypted stream.
    #[error("this file is not a sealed file")]
    NotAStream,
    /// Written by a newer version of Holdfast.
    #[error("the sealed file has the newer format {found}; update this program")]
    NewerFormat {
        /// Its format.
        found: u8,
    },
    /// The header is truncated or invalid.
    #[error("the header of the sealed file is damaged")]
    Header,
    /// None of its readers has this key.
    #[error("the file was not sealed for this key, but for: {readers}")]
    NotForThisKey {
        /// Its readers, as text.
        readers: String,
    },
    /// The keyring does not have the key of its epoch.
    #[error("the file was sealed in {epoch}, whose key is not in this keyring (newest: {newest})")]
    EpochUnknown {
        /// The epoch of the stream.
        epoch: Epoch,
        /// The newest epoch in the keyring.
        newest: Epoch,
    },
    /// The file key does not open: it was wrapped for another key, cluster or purpose, or changed.
    #[error(
        "the key of the sealed file does not open: it was sealed for another key, cluster or purpose, or the file was changed"
    )]
    FileKey,
    /// A chunk was changed or moved.
    #[error("chunk {number} of the sealed file was changed, moved, or belongs to another file")]
    Chunk {
        /// Its number, from 0.
        number: u32,
    },
    /// The end is missing.
    #[error("the sealed file was cut off after chunk {number}; its contents are incomplete")]
    CutOff {
        /// The last chunk, from 0.
        number: u32,
    },
    /// An earlier read failed, so the position is unknown.
    #[error("an earlier read of the sealed file failed; open it again")]
    Unread,
    /// The stream has more than 2^32 chunks.
    #[error("a sealed file can have at most 256 TiB")]
    TooLong,
}

impl From<StreamError> for io::Error {
    fn from(error: StreamError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Writes a whole stream into memory, for small secrets such as keys.
pub fn seal_bytes(
    plaintext: &[u8],
    lineage: Option<&Lineage>,
    bound_to: &[u8],
    readers: &[Reader<'_>],
) -> io::Result<Vec<u8>> {
    let mut stream = StreamSealer::new(&mut OsRandom, Vec::new(), lineage, bound_to, readers)?;
    stream.write_all(plaintext)?;
    stream.finish()
}

/// Reverses [`seal_bytes`].
pub fn open_bytes(sealed: &[u8], bound_to: &[u8], unlock: &Unlock<'_>) -> io::Result<SecretBytes> {
    // Reserved at once, so that no copy is left behind by growing.
    let mut plaintext = Vec::with_capacity(sealed.len());
    let read = StreamOpener::new(sealed, bound_to, unlock)?.read_to_end(&mut plaintext);
    let plaintext = SecretBytes::new(plaintext);
    read.map(|_| plaintext)
}

/// Key, binding and nonces of the chunks of a stream.
struct Chunks {
    key: SymmetricKey,
    binding: Binding,
    nonce_prefix: [u8; NONCE_PREFIX_LENGTH],
}

const NONCE_PREFIX_LENGTH: usize = NONCE_LENGTH - 5;

impl Chunks {
    fn new(key: SymmetricKey, header: &[u8], nonce_prefix: [u8; NONCE_PREFIX_LENGTH]) -> Self {
        let digest = blake3::hash(header);
        Self {
            key,
            binding: Binding::of(purpose::CHUNK).bytes(digest.as_bytes()),
            nonce_prefix,
        }
    }

    /// Prefix, number of the chunk, and whether it is the last one.
    fn nonce(&self, number: u32, last: bool) -> [u8; NONCE_LENGTH] {
        let mut nonce = [0; NONCE_LENGTH];
        nonce[..NONCE_PREFIX_LENGTH].copy_from_slice(&self.nonce_prefix);
        nonce[NONCE_PREFIX_LENGTH..NONCE_LENGTH - 1].copy_from_slice(&number.to_be_bytes());
        nonce[NONCE_LENGTH - 1] = u8::from(last);
        nonce
    }
}
