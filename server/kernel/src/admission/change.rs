//! A change of keys, and the operations that it may execute.

use holdfast_model::transaction::Transaction;
use holdfast_proto::{
    Key, KeyRange,
    log::v1::{self as log, command::Body},
    v1::{self, operation::Operation},
};

/// The commands that change keys.
#[derive(Clone)]
pub enum Change {
    Put(log::Put),
    Delete(log::Delete),
    Transact(v1::Transaction),
    /// Destroys the version of a secret at this revision, or all for 0. It has [rules of its own](super::review::Destruction).
    Destroy(Key, u64, v1::Intent),
}

/// A part of a change.
pub enum Step<'a> {
    Put(&'a v1::PutOperation),
    Delete(KeyRange),
    Compare(KeyRange),
}

impl<'a> Step<'a> {
    /// The steps of one branch of a transaction.
    pub(super) fn all_of(branch: &'a [v1::Operation]) -> Vec<Self> {
        let mut steps = Vec::new();
        add_operations(branch, &mut steps);
        steps
    }
}

impl Change {
    /// The conditions, and the writes of every branch.
    pub(super) fn steps(&self) -> Vec<Step<'_>> {
        let mut steps = Vec::new();
        match self {
            Self::Put(put) => steps.extend(put.put.as_ref().map(Step::Put)),
            Self::Delete(delete) => steps.extend(delete.delete.as_ref().and_then(deletion)),
            Self::Transact(transaction) => add_steps(transaction, &mut steps),
            Self::Destroy(..) => {}
        }
        steps
    }

    /// The puts of every branch.
    pub(super) fn puts_mut(&mut self) -> Vec<&mut v1::PutOperation> {
        match self {
            Self::Put(put) => put.put.iter_mut().collect(),
            Self::Transact(transaction) => puts_mut(transaction),
            Self::Delete(_) | Self::Destroy(..) => Vec::new(),
        }
    }

    pub(super) fn uses_lease(&self) -> bool {
        let mut steps = self.steps().into_iter();
        steps.any(|step| matches!(step, Step::Put(put) if put.lease != 0))
    }

    pub(super) fn into_wire(self) -> Body {
        match self {
            Self::Put(put) => Body::Put(put),
            Self::Delete(delete) => Body::Delete(delete),
            Self::Transact(transaction) => Body::Transact(transaction),
            Self::Destroy(key, revision, _) => Body::SecretDestroy(log::SecretDestroy {
                key: key.to_bytes(),
                revision,
            }),
        }
    }
}

impl From<Transaction> for Change {
    fn from(transaction: Transaction) -> Self {
        Self::Transact(transaction.into_wire())
    }
}

fn add_steps<'a>(transaction: &'a v1::Transaction, steps: &mut Vec<Step<'a>>) {
    let compared = transaction
        .compare
        .iter()
        .filter_map(|compare| compare.range.clone());
    steps.extend(compared.map(|range| Step::Compare(range.into())));
    add_operations(&transaction.then, steps);
    add_operations(&transaction.otherwise, steps);
}

fn add_operations<'a>(operations: &'a [v1::Operation], steps: &mut Vec<Step<'a>>) {
    for operation in operations {
        match &operation.operation {
            Some(Operation::Put(put)) => steps.push(Step::Put(put)),
            Some(Operation::Delete(delete)) => steps.extend(deletion(delete)),
            Some(Operation::Transaction(inner)) => add_steps(inner, steps),
            Some(Operation::Range(_)) | None => {}
        }
    }
}

fn puts_mut(transaction: &mut v1::Transaction) -> Vec<&mut v1::PutOperation> {
    let mut puts = Vec::new();
    for step in transaction
        .then
        .iter_mut()
        .chain(&mut transaction.otherwise)
    {
        match &mut step.operation {
            Some(Operation::Put(put)) => puts.push(put),
            Some(Operation::Transaction(inner)) => puts.extend(puts_mut(inner)),
            _ => {}
        }
    }
    puts
}

fn deletion<'a>(delete: &v1::DeleteOperation) -> Option<Step<'a>> {
    Some(Step::Delete(delete.range.clone()?.into()))
}
