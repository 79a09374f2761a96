//! The version history: values of older versions, by key and revision.
//!
//! It is never the only copy: the newest snapshot and the log can always rebuild it. Every row carries
//! the digest of its value, which is checked on each read, so a value may be missing but never wrong.

pub(crate) mod folder;
pub(crate) mod memory;
pub(crate) mod sled;
#[cfg(test)]
mod suite;
pub(crate) mod writer;

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use holdfast_core::{Digest, RetiredValue, VersionId};
use holdfast_proto::{Key, Revision, Value, v1};
use prost::Message as _;

/// Why the value of an older version cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HistoryError {
    /// The history is being rebuilt from snapshot and log. Try again later.
    #[error(
        "the version history of this node is being rebuilt ({percent} % done); try again later, or ask another node"
    )]
    Rebuilding {
        /// Progress of the rebuild.
        percent: u8,
    },
    /// The value is not stored here: retention removed it, or it was lost.
    #[error("this node does not have the value of this version; ask another node")]
    Missing,
    /// The stored value failed its check. A rebuild has been started.
    #[error(
        "the value of this version is damaged on this node, which is rebuilding its history; try again later, or ask another node"
    )]
    Damaged,
}

/// Whether older versions can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryStatus {
    /// All retained versions can be read.
    Ready,
    /// Being rebuilt from snapshot and log; some values are missing until then.
    Rebuilding {
        /// Progress of the rebuild.
        percent: u8,
    },
    /// The storage engine failed. A rebuild starts as soon as possible.
    Failed {
        /// The error.
        why: String,
    },
}

impl std::fmt::Display for HistoryStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Ready => f.write_str("ready"),
            Self::Rebuilding { percent } => write!(f, "rebuilding {percent} %"),
            Self::Failed { why } => write!(f, "failed ({why})"),
        }
    }
}

/// An error of a storage engine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct EngineError(pub(crate) String);

/// A storage engine for history rows. Calls block.
pub(crate) trait HistoryEngine: Send {
    /// Stores rows. Storing the same row again changes nothing; another value for a version replaces it.
    fn insert(&mut self, rows: &[Arc<HistoryRow>]) -> Result<(), EngineError>;
    /// Removes rows; unknown versions are ignored.
    fn remove(&mut self, ids: &[VersionId]) -> Result<(), EngineError>;
    /// Hands everything to the operating system, so that it survives the end of the process.
    fn flush(&mut self) -> Result<(), EngineError>;
    /// Reads beside the writer.
    fn reader(&self) -> Box<dyn HistoryReader>;
}

/// Reads rows from any thread.
pub(crate) trait HistoryReader: Send + Sync {
    /// The row of a version; `None` if it is not stored, an error if it is damaged.
    fn row(&self, id: &VersionId) -> Result<Option<HistoryRow>, EngineError>;
}

/// The value of an older version.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct HistoryRow {
    pub(crate) id: VersionId,
    pub(crate) value: Value,
    pub(crate) digest: Digest,
}

impl HistoryRow {
    /// `revision (8) key length (2) key digest (32) value`, numbers big-endian, the value as
    /// `holdfast.v1.Value`.
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Self::prefix(&self.id);
        bytes.put_slice(self.digest.as_bytes());
        let value = v1::Value::from(self.value.clone());
        value.encode(&mut bytes).expect("a vector takes any length");
        bytes.into()
    }

    /// How the encoded row of a version begins, up to and with its key.
    pub(crate) fn prefix(id: &VersionId) -> Vec<u8> {
        let key = id.key.as_bytes();
        let mut bytes = Vec::with_capacity(512);
        bytes.put_u64(id.revision.get());
        // A key is at most 1 KiB long.
        bytes.put_u16(key.len() as u16);
        bytes.put_slice(key);
        bytes
    }

    /// Reads only the version of an encoded row.
    pub(crate) fn decode_id(encoded: &Bytes) -> Option<VersionId> {
        take_id(&mut encoded.clone())
    }

    /// `None` if the bytes are not a row, or the value does not match its digest.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        let id = take_id(&mut bytes)?;
        if bytes.len() < 32 {
            return None;
        }
        let digest = Digest::from_bytes(bytes.split_to(32)[..].try_into().ok()?);
        let value = Value::try_from(v1::Value::decode(bytes).ok()?).ok()?;
        (Digest::of(&value) == digest).then_some(Self { id, value, digest })
    }
}

fn take_id(bytes: &mut Bytes) -> Option<VersionId> {
    if bytes.len() < 10 {
        return None;
    }
    let revision = Revision::new(bytes.get_u64())?;
    let length = usize::from(bytes.get_u16());
    if bytes.len() < length {
        return None;
    }
    let key = Key::new(bytes.split_to(length)).ok()?;
    Some(VersionId { key, revision })
}

impl From<RetiredValue> for HistoryRow {
    fn from(retired: RetiredValue) -> Self {
        Self {
            id: retired.id,
            value: retired.value,
            digest: retired.digest,
        }
    }
}
