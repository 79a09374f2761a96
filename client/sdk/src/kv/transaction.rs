//! The results of transactions.

use holdfast_proto::v1;

use crate::kv::entry::{Entry, InvalidResponse, entries};

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Transacted {
    /// The new revision, or the latest one if nothing changed.
    pub revision: u64,
    /// Whether all conditions held.
    pub succeeded: bool,
    /// The results of the executed operations, in order.
    pub results: Vec<OperationResult>,
}

/// The result of one operation.
#[derive(Clone, Debug, PartialEq)]
pub enum OperationResult {
    /// A read.
    Range {
        /// Ordered by key.
        entries: Vec<Entry>,
        /// Whether the limit omitted entries.
        more: bool,
        /// The number of keys in the range.
        count: u64,
    },
    /// A put.
    Put {
        /// The previous entry, if requested.
        previous: Option<Entry>,
    },
    /// A delete.
    Delete {
        /// The number of deleted keys.
        deleted: u64,
        /// The previous entries, if requested.
        previous: Vec<Entry>,
    },
    /// A nested transaction.
    Transaction {
        /// Whether all of its conditions held.
        succeeded: bool,
        /// The results of the executed operations, in order.
        results: Vec<OperationResult>,
    },
}

impl Transacted {
    pub(crate) fn from_wire(wire: v1::TransactResponse) -> Result<Self, InvalidResponse> {
        let result = wire.result.ok_or(InvalidResponse("result"))?;
        Ok(Self {
            revision: wire.revision,
            succeeded: result.succeeded,
            results: results(result.results)?,
        })
    }
}

fn results(wire: Vec<v1::OperationResult>) -> Result<Vec<OperationResult>, InvalidResponse> {
    wire.into_iter().map(one_result).collect()
}

fn one_result(wire: v1::OperationResult) -> Result<OperationResult, InvalidResponse> {
    use v1::operation_result::Result as Wire;
    Ok(match wire.result.ok_or(InvalidResponse("result"))? {
        Wire::Range(range) => OperationResult::Range {
            entries: entries(range.entries)?,
            more: range.more,
            count: range.count,
        },
        Wire::Put(put) => OperationResult::Put {
            previous: put.previous.map(Entry::from_wire).transpose()?,
        },
        Wire::Delete(delete) => OperationResult::Delete {
            deleted: delete.deleted,
            previous: entries(delete.previous)?,
        },
        Wire::Transaction(nested) => OperationResult::Transaction {
            succeeded: nested.succeeded,
            results: results(nested.results)?,
        },
    })
}
