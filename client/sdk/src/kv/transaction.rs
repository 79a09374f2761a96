//! The results of transactions.

use holdfast_proto::v1;

use crate::kv::entry::{Entry, InvalidResponse, entries};

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Transacted {
    /// The revision that the transaction has created, or the latest revision if it changed nothing.
    pub revision: u64,
    /// Whether all conditions of the transaction held.
    pub succeeded: bool,
    /// The results of the executed operations, in order.
    pub results: Vec<OperationResult>,
}

/// The result of one operation of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub enum OperationResult {
    /// The result of a read.
    Range {
        /// The entries that were read, ordered by key.
        entries: Vec<Entry>,
        /// Whether the limit omitted entries.
        more: bool,
        /// The number of keys in the range.
        count: u64,
    },
    /// The result of a put.
    Put {
        /// The entry that the put has replaced, if
        /// [`Operation::with_previous`](crate::Operation::with_previous) requested it.
        previous: Option<Entry>,
    },
    /// The result of a delete.
    Delete {
        /// The number of deleted keys.
        deleted: u64,
        /// The deleted entries, if [`Operation::with_previous`](crate::Operation::with_previous)
        /// requested them.
        previous: Vec<Entry>,
    },
    /// The result of a nested transaction.
    Transaction {
        /// Whether all conditions of the nested transaction held.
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
