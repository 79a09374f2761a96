//! Why a named key could not be changed or used.

use holdfast_model::record::Violation;

use super::{MAX_PLAINTEXT_BYTES, TransitName};
use crate::{KeptMirrorError, ReadError, WriteError};

/// Why a named key could not be changed or used. Contains neither plaintext nor ciphertext.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransitError {
    /// A read from the cluster has failed. Nothing was changed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A write to the cluster has failed. The cause says whether it may have been applied.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// Neither a server nor the cache has the key.
    #[error(transparent)]
    Open(#[from] KeptMirrorError),
    /// There is no key with this name.
    #[error(
        "there is no key {0}; create it, or if it was lost, bring it back from a client that holds it or from a backup"
    )]
    Missing(TransitName),
    /// A key with this name exists already.
    #[error("the key {0} exists already; rotate it to add a version")]
    Exists(TransitName),
    /// The key has another latest version than [the caller has named](super::TransitClient::rotate_from). Nothing was changed.
    #[error("the key {0} was rotated in the meantime, so it was not rotated again")]
    Changed(TransitName),
    /// The version of the key was retired, or never existed.
    #[error(
        "the key {name} has no version {version}: it was retired, or the data is from another key or cluster"
    )]
    NoVersion {
        /// The name of the key.
        name: TransitName,
        /// The number of the missing version.
        version: u32,
    },
    /// This process does not have the version of the key yet. Try again.
    #[error("version {version} of the key {name} has not arrived here: {why}")]
    Unavailable {
        /// The name of the key.
        name: TransitName,
        /// The number of the version that has not arrived.
        version: u32,
        /// What is known about the cause.
        why: String,
    },
    /// The text does not have the form of a ciphertext, `vault:vVERSION:BASE64`.
    #[error("this is no ciphertext; it looks like vault:v1:BASE64")]
    Malformed,
    /// The ciphertext was changed, or belongs to another key, other associated data or another
    /// context.
    #[error(
        "the ciphertext was changed, or is for another key or other associated data, or another context"
    )]
    NotAuthentic,
    /// A derived key was used without [a context](super::TransitKey::with_context).
    #[error("missing 'context' for key derivation: the key {0} is derived, so pass a context")]
    NoContext(TransitName),
    /// The plaintext or the associated data exceeds [`MAX_PLAINTEXT_BYTES`].
    #[error(
        "plaintext and associated data have at most {MAX_PLAINTEXT_BYTES} bytes each; encrypt a key for larger data"
    )]
    TooLarge,
    /// The state of the key or the cluster does not allow the operation. Nothing was changed.
    #[error("{0}")]
    NotPossible(String),
}

impl From<Violation> for TransitError {
    fn from(why: Violation) -> Self {
        Self::NotPossible(why.0)
    }
}
