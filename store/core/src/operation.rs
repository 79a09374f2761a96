//! Transactions: compares, and the operations of both branches.

use bytes::Bytes;
use holdfast_proto::{Key, KeyRange, LeaseId, Value};

use crate::keyring::Seal;

/// Executes `then` if all compares hold, and `otherwise` if not, in one revision.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transaction {
    /// The conditions. Those of nested transactions are also evaluated first, as etcd does.
    pub compare: Vec<Compare>,
    /// Executed if all conditions hold.
    pub then: Vec<Operation>,
    /// Executed if any condition does not hold.
    pub otherwise: Vec<Operation>,
}

/// A condition. It must hold for every key of the range. If there are none, a missing key is compared: all its
/// numbers are 0, and conditions on its value never hold.
#[derive(Clone, Debug, PartialEq)]
pub struct Compare {
    /// The keys.
    pub range: KeyRange,
    /// The relation of the property to the target.
    pub relation: Relation,
    /// The property, and what it is compared with.
    pub target: Target,
}

/// A relation between a property and its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The property equals the target.
    Equal,
    /// The property differs from the target.
    NotEqual,
    /// The property is greater. Values of different kinds have no order, so that this never holds.
    Greater,
    /// The property is less. Never holds for values of different kinds.
    Less,
}

/// A property of a key, and what it is compared with.
#[derive(Clone, Debug, PartialEq)]
pub enum Target {
    /// Number of puts since creation. 0: the key does not exist.
    Version(u64),
    /// Revision that created the key.
    Created(u64),
    /// Revision of the current version.
    Modified(u64),
    /// Lease of the key. 0: none.
    Lease(u64),
    /// The value.
    Value(Value),
    /// The canonical bytes of the value, whatever its kind. This is what etcd clients see.
    Canonical(Value),
    /// All keys of the range that have no lease. They are equal to it or not, and have no order.
    Unleased {
        /// None of them is newer.
        revision: u64,
        /// Their number, which shows deletions.
        count: u64,
    },
}

/// An operation of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// Reads a range. Earlier writes of the transaction are visible.
    Range(RangeOperation),
    /// Writes one key.
    Put(PutOperation),
    /// Deletes a range.
    Delete(DeleteOperation),
    /// Executes a nested transaction.
    Transaction(Transaction),
}

/// Reads a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeOperation {
    /// The keys to read.
    pub range: KeyRange,
    /// Maximum number of entries. 0: no limit.
    pub limit: u64,
    /// Return entries without values.
    pub keys_only: bool,
    /// Return only the count.
    pub count_only: bool,
    /// Read this older revision instead of the current state; 0: no. The transaction is refused if the revision
    /// cannot be read. The result contains only the count, because older values may be on disk; the caller
    /// reads them afterwards.
    pub revision: u64,
}

/// Writes one key.
#[derive(Clone, Debug, PartialEq)]
pub struct PutOperation {
    /// The key.
    pub key: Key,
    /// The new value. `None`: keep the current value; the key must exist.
    pub value: Option<Value>,
    /// Present if and only if the value is sealed: what it was encrypted for.
    pub seal: Option<Seal>,
    /// Allow a plain value to replace a secret.
    pub replaces_secret: bool,
    /// The lease to bind the key to.
    pub lease: LeaseChoice,
    /// Return the previous entry.
    pub previous: bool,
}

/// The lease that a put binds its key to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaseChoice {
    /// No lease.
    #[default]
    Unbound,
    /// The current lease. The key must exist.
    Keep,
    /// This lease. It must exist.
    Bound(LeaseId),
}

/// Deletes a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteOperation {
    /// The keys.
    pub range: KeyRange,
    /// Return the deleted entries.
    pub previous: bool,
}

impl PutOperation {
    /// Copies the value out of the message buffer of `whole` bytes, unless it takes up most of it.
    pub(crate) fn unshare(&mut self, whole: usize) {
        if let Some(Value::Bytes(bytes) | Value::Sealed(bytes)) = &mut self.value
            && bytes.len() * 2 < whole
        {
            *bytes = Bytes::copy_from_slice(bytes);
        }
    }
}

impl Transaction {
    /// Applies [`PutOperation::unshare`] to all puts.
    pub(crate) fn unshare(&mut self, whole: usize) {
        for step in self.then.iter_mut().chain(&mut self.otherwise) {
            match step {
                Operation::Put(put) => put.unshare(whole),
                Operation::Transaction(inner) => inner.unshare(whole),
                Operation::Range(_) | Operation::Delete(_) => {}
            }
        }
    }

    /// Number of operations in both branches, including nested ones.
    pub fn operations(&self) -> usize {
        self.steps()
            .map(|step| match step {
                Operation::Transaction(inner) => 1 + inner.operations(),
                _ => 1,
            })
            .sum()
    }

    /// The number that the limit of operations applies to. Compares have the same limit.
    pub(crate) fn size(&self) -> usize {
        self.operations().max(self.compares())
    }

    pub(crate) fn deletes_a_range(&self) -> bool {
        self.steps().any(|step| match step {
            Operation::Delete(delete) => delete.range.as_single().is_none(),
            Operation::Transaction(inner) => inner.deletes_a_range(),
            Operation::Range(_) | Operation::Put(_) => false,
        })
    }

    /// Nesting depth. 1: no nested transactions.
    pub fn depth(&self) -> usize {
        let inner = self.steps().map(|step| match step {
            Operation::Transaction(inner) => inner.depth(),
            _ => 0,
        });
        1 + inner.max().unwrap_or(0)
    }

    /// Number of compares, including nested ones.
    pub fn compares(&self) -> usize {
        let inner = self.steps().map(|step| match step {
            Operation::Transaction(inner) => inner.compares(),
            _ => 0,
        });
        self.compare.len() + inner.sum::<usize>()
    }

    fn steps(&self) -> impl Iterator<Item = &Operation> {
        self.then.iter().chain(&self.otherwise)
    }
}

impl PutOperation {
    /// Writes `value` without a lease.
    pub fn new(key: Key, value: Value) -> Self {
        Self {
            key,
            value: Some(value),
            seal: None,
            replaces_secret: false,
            lease: LeaseChoice::Unbound,
            previous: false,
        }
    }
}

impl DeleteOperation {
    /// Deletes `range` without returning its entries.
    pub fn new(range: KeyRange) -> Self {
        Self {
            range,
            previous: false,
        }
    }
}

impl RangeOperation {
    /// Reads all entries of `range`.
    pub fn new(range: KeyRange) -> Self {
        Self {
            range,
            limit: 0,
            keys_only: false,
            count_only: false,
            revision: 0,
        }
    }
}
