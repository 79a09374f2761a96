//! Checks writes and transactions: every part needs its own right, in both branches.

use holdfast_core::{
    State,
    access::{Capability, Target},
};
use holdfast_model::{
    proposal::{self, ProposedChange},
    rollout::{self, Rollout},
};
use holdfast_proto::{
    KeyRange, log,
    v1::{self, compare::Target as Compared, operation::Operation as Kind},
};

use super::{Denied, Permit};

impl Permit {
    /// Checks a put. Returning the previous value is a read, and a lease needs its own right.
    pub fn put(&self, state: &State, put: &v1::PutOperation) -> Result<(), Denied> {
        self.write(&put.key)?;
        if put.previous {
            self.check(Capability::Read, Target::Key(&put.key))?;
        }
        match put.lease {
            0 => Ok(()),
            lease => self.use_lease(state, lease),
        }
    }

    /// Checks a put outside of a transaction. With a lease, the caller could end the key and create it again.
    pub(crate) fn single_put(&self, state: &State, single: &log::v1::Put) -> Result<(), Denied> {
        match &single.put {
            Some(put) if single.expected == Some(0) && put.lease == 0 && !put.previous => {
                self.create(&put.key)
            }
            Some(put) => self.put(state, put),
            None => Ok(()),
        }
    }

    /// Checks a deletion. Returning the previous values is a read.
    pub fn deletion(&self, delete: &v1::DeleteOperation) -> Result<(), Denied> {
        let Some(range) = range(delete.range.as_ref()) else {
            return Ok(());
        };
        self.delete(&range)?;
        if delete.previous {
            self.read(&range)
        } else {
            Ok(())
        }
    }

    /// Checks a transaction with both branches, because the executed branch can reveal values that the
    /// caller may not read.
    pub(crate) fn transaction(
        &self,
        state: &State,
        transaction: &v1::Transaction,
    ) -> Result<(), Denied> {
        for compare in &transaction.compare {
            self.compare(compare)?;
        }
        let steps = transaction.then.iter().chain(&transaction.otherwise);
        for step in steps.filter_map(|step| step.operation.as_ref()) {
            match step {
                Kind::Range(read) => {
                    let Some(range) = range(read.range.as_ref()) else {
                        continue;
                    };
                    if read.keys_only || read.count_only {
                        self.list(&range)?
                    } else {
                        self.read(&range)?
                    }
                }
                Kind::Put(put) => self.put(state, put)?,
                Kind::Delete(delete) if ends_staged_value(transaction, delete) => {}
                Kind::Delete(delete) => self.deletion(delete)?,
                Kind::Transaction(inner) => self.transaction(state, inner)?,
            }
        }
        Ok(())
    }

    /// Comparing a value reveals it after enough attempts, so it is a read. Whether and since when a key
    /// exists may be known to callers who may list or write it.
    fn compare(&self, compare: &v1::Compare) -> Result<(), Denied> {
        let Some(range) = range(compare.range.as_ref()) else {
            return Ok(());
        };
        let by_value = matches!(
            compare.target,
            Some(Compared::Value(_) | Compared::Canonical(_))
        );
        if by_value {
            self.read(&range)
        } else {
            self.compare_presence(&range)
        }
    }

    /// Checks comparing the existence or age of keys.
    pub fn compare_presence(&self, range: &KeyRange) -> Result<(), Denied> {
        let listed = self.list(range);
        if listed.is_err() && self.write_all(range).is_ok() {
            Ok(())
        } else {
            listed
        }
    }
}

/// Staged values end together with their rollout or proposal, so the right to write that record and its rules decide.
fn ends_staged_value(transaction: &v1::Transaction, delete: &v1::DeleteOperation) -> bool {
    let folder = match range(delete.range.as_ref())
        .as_ref()
        .and_then(KeyRange::as_single)
    {
        Some(key) if rollout::unstaged(key).is_some() => Rollout::PREFIX,
        Some(key) if proposal::unstaged(key).is_some() => ProposedChange::PREFIX,
        _ => return false,
    };
    let is_record = |step: &v1::Operation| matches!(&step.operation, Some(Kind::Put(put)) if put.key.starts_with(folder.as_bytes()));
    !delete.previous && transaction.then.iter().any(is_record)
}

/// An operation without a range is invalid and refused elsewhere.
fn range(wire: Option<&v1::KeyRange>) -> Option<KeyRange> {
    wire.cloned().map(KeyRange::from)
}
