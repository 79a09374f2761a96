//! Why a named key could not be changed or used.

use holdfast_model::record::Violation;

use super::{MAX_PLAINTEXT_BYTES, TransitName};
use crate::{KeptMirrorError, ReadError, WriteError};

/// Why a named key could not be changed or used. Contains neither plaintext nor ciphertext.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransitError {
    /// Nothing was changed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The cause says whether something was changed.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// Neither a server nor the cache has the key.
    #[error(transparent)]
    Open(#[from] KeptMirrorError),
    /// There is no such key.
    #[error(
        "there is no key {0}; create it, or if it was lost, bring it back from a client that holds it or from a backup"
    )]
    Missing(TransitName),
    /// The name is taken.
    #[error("the key {0} exists already; rotate it to add a version")]
    Exists(TransitName),
    /// The version was retired, or never existed.
    #[error(
        "the key {name} has no version {version}: it was retired, or the data is from another key or cluster"
    )]
    NoVersion {
        /// The key.
        name: TransitName,
        /// The version.
        version: u32,
    },
    /// This process does not have the version yet. Try again.
    #[error("version {version} of the key {name} has not arrived here: {why}")]
    Unavailable {
        /// The key.
        name: TransitName,
        /// The version.
        version: u32,
        /// What is known about the cause.
        why: String,
    },
    /// The text is no ciphertext.
    #[error("this is no ciphertext; it looks like vault:v1:BASE64")]
    Malformed,
    /// Authentication has failed.
    #[error(
        "the ciphertext was changed, or is for another key or other associated data, or another context"
    )]
    NotAuthentic,
    /// A derived key was used without [a context](super::TransitKey::with_context).
    #[error("missing 'context' for key derivation: the key {0} is derived, so pass a context")]
    NoContext(TransitName),
    /// See [`MAX_PLAINTEXT_BYTES`].
    #[error(
        "plaintext and associated data have at most {MAX_PLAINTEXT_BYTES} bytes each; encrypt a key for larger data"
    )]
    TooLarge,
    /// The state of the key or the cluster does not allow it. Nothing was changed.
    #[error("{0}")]
    NotPossible(String),
}

impl From<Violation> for TransitError {
    fn from(why: Violation) -> Self {
        Self::NotPossible(why.0)
    }
}
