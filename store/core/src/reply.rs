//! Replies to commands.
//!
//! A reply is stored with its request id and returned again if the request is repeated. Entries in replies are
//! shared with the state.

mod cause;
mod row;
mod wording;

use std::{fmt, sync::Arc};

use holdfast_proto::{Key, LeaseId, NodeId};

pub use holdfast_proto::log::v1::refusal::Reason;

pub(crate) use self::{cause::Cause, row::entries_bytes, wording::Wording};

use crate::{entry::KeyEntry, member::Role};

/// The reply to a command.
#[derive(Clone, Debug, PartialEq)]
pub struct Reply {
    /// The newest revision after the command. 0: none yet.
    pub revision: u64,
    /// The result.
    pub body: ReplyBody,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq)]
pub enum ReplyBody {
    /// Success without further data.
    Done,
    /// Result of a transaction.
    Transact(TransactionResult),
    /// Result of a put.
    Put(PutResult),
    /// Result of a deletion, or of the end of a lease.
    Delete(DeleteResult),
    /// A lease was granted.
    LeaseGranted {
        /// Its id.
        lease: LeaseId,
        /// Time to live without renewal, in ms.
        ttl_ms: u64,
    },
    /// A node was added to the cluster.
    Admitted {
        /// Its id.
        id: NodeId,
        /// Its role.
        role: Role,
    },
    /// Fleet reports were stored.
    FleetTaken {
        /// Indexes of the reports that did not fit.
        refused: Vec<u32>,
    },
    /// The command was refused and changed nothing.
    Refused(Refusal),
}

/// Result of a transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactionResult {
    /// Whether all compares held.
    pub succeeded: bool,
    /// Results of the operations in the executed branch.
    pub results: Vec<OperationResult>,
}

/// Result of one operation.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the variants correspond to the operations")]
pub enum OperationResult {
    Range(RangeResult),
    Put(PutResult),
    Delete(DeleteResult),
    Transaction(TransactionResult),
}

/// Result of a read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RangeResult {
    /// The entries, by key.
    pub entries: Vec<KeyEntry>,
    /// The entries are returned without values.
    pub keys_only: bool,
    /// The limit omitted some entries.
    pub more: bool,
    /// Number of keys in the range, regardless of the limit.
    pub count: u64,
}

/// Result of a put.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PutResult {
    /// The previous entry, if requested.
    pub previous: Option<KeyEntry>,
}

/// Result of a deletion.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeleteResult {
    /// Number of deleted keys.
    pub deleted: u64,
    /// The deleted entries, if requested; by key.
    pub previous: Vec<KeyEntry>,
}

/// Why a command was refused.
#[derive(Clone, Debug, PartialEq)]
pub struct Refusal {
    /// The reason, for programs.
    pub reason: Reason,
    /// Explanation and advice for operators. Never contains a value.
    ///
    /// Stored with the request, and part of the state hash. `Display` gives the text to show.
    pub message: Arc<str>,
    /// The affected key.
    pub key: Option<Key>,
    /// The actual number, if the reason has one.
    pub found: u64,
    /// The expected number.
    pub expected: u64,
    /// Name of the exceeded limit. Empty: none.
    pub limit: Arc<str>,
    pub(crate) wording: Wording,
}

impl Reply {
    /// A refusal at the current revision.
    pub fn refused(revision: u64, refusal: Refusal) -> Self {
        Self {
            revision,
            body: ReplyBody::Refused(refusal),
        }
    }

    /// The newest revision after the command. 0: none yet.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The refusal, if the command was refused.
    pub fn refusal(&self) -> Option<&Refusal> {
        match &self.body {
            ReplyBody::Refused(refusal) => Some(refusal),
            _ => None,
        }
    }
}

impl Refusal {
    /// A refusal before or outside `apply`, which is never stored.
    pub fn new(reason: Reason, message: impl Into<Arc<str>>) -> Self {
        Self {
            reason,
            message: message.into(),
            key: None,
            found: 0,
            expected: 0,
            limit: Arc::default(),
            wording: Wording::default(),
        }
    }

    /// The number of keys in a deletion that was refused because they are too many.
    pub fn excessive_keys(&self) -> Option<u64> {
        (&*self.limit == cause::KEYS_OF_A_REQUEST).then_some(self.found)
    }

    /// Whether the reply would have been too large, and not the request.
    pub fn is_about_reply_size(&self) -> bool {
        &*self.limit == cause::REPLY_BYTES
    }

    /// Adds the affected key.
    pub(crate) fn about(mut self, key: &Key) -> Self {
        self.key = Some(key.clone());
        self
    }

    /// Adds the actual and the expected number.
    pub(crate) fn numbers(mut self, found: u64, expected: u64) -> Self {
        (self.found, self.expected) = (found, expected);
        self
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.wording.0.as_ref().unwrap_or(&self.message))
    }
}
