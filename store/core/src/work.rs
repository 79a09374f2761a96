//! Limits the work of one command, because all others wait while it is applied.
//!
//! The size of a request says nothing about the keys in its ranges, so these are counted first. Counting stops at the limit.

use holdfast_proto::{KeyRange, LeaseId};

use crate::{
    State,
    command::Body,
    entry::Entry,
    guard::Spared,
    operation::{Operation, Target, Transaction},
    reply::{Cause, Refusal},
};

/// Refuses a command whose ranges contain too many keys.
pub(crate) fn check(state: &State, body: &Body, spared: &Spared) -> Result<(), Refusal> {
    let Some(keys) = state.limits.at_version(state.version).deleted_keys else {
        return Ok(());
    };
    let reads = keys * READS_PER_DELETION;
    let mut budget = Budget {
        state,
        spared,
        reads,
    };
    let fits = match body {
        Body::Delete(delete) => budget.delete(&delete.delete.range),
        Body::Transact(transaction) => budget.transact(transaction),
        _ => Some(()),
    };
    fits.ok_or_else(|| {
        let refusal = Refusal::from(Cause::TooMuchWork(keys, reads));
        let Body::Delete(delete) = body else {
            return refusal;
        };
        let entries = state.keys.range(&delete.delete.range);
        let found = entries.filter(|(key, _)| !spared.contains(key.as_bytes()));
        refusal.numbers(found.count() as u64, keys as u64)
    })
}

/// Refuses another key for a lease, whose end deletes all its keys in one command.
pub(crate) fn check_lease(state: &State, id: LeaseId) -> Result<(), Refusal> {
    let keys = state.lease(id).map_or(0, |lease| lease.keys.len());
    match state.limits.at_version(state.version).deleted_keys {
        Some(most) if keys >= most => Err(Cause::LeaseFull(id, keys, most).into()),
        _ => Ok(()),
    }
}

impl State {
    /// The revision to compact first, if a compaction up to `revision` is too much for one command.
    pub fn compaction_step(&self, revision: u64) -> Option<u64> {
        let step = self
            .keys
            .replacements()
            .nth(self.limits.deleted_keys? / 2)?;
        (self.compacted < step && step < revision && revision <= self.revision).then_some(step)
    }
}

/// The remaining work. Its methods return `None` when it is used up.
struct Budget<'a> {
    state: &'a State,
    spared: &'a Spared,
    reads: usize,
}

impl Budget<'_> {
    /// Counts both branches, since the compares are not evaluated yet.
    fn transact(&mut self, transaction: &Transaction) -> Option<()> {
        for compare in &transaction.compare {
            self.read(&compare.range, |entry| match compare.target {
                Target::Value(ref value) | Target::Canonical(ref value) => {
                    1 + value.size().max(entry.meta.bytes as usize) / BYTES_PER_READ
                }
                _ => 1,
            })?;
        }
        let mut steps = transaction.then.iter().chain(&transaction.otherwise);
        steps.try_for_each(|step| match step {
            Operation::Range(read) if read.revision == 0 => self.read(&read.range, |_| 1),
            Operation::Range(read) => {
                let mut with_deleted = self.state.keys.known(&read.range, true);
                with_deleted.try_for_each(|_| self.spend(1))
            }
            Operation::Delete(delete) => self.delete(&delete.range),
            Operation::Transaction(inner) => self.transact(inner),
            Operation::Put(_) => Some(()),
        })
    }

    fn read(&mut self, range: &KeyRange, cost: impl Fn(&Entry) -> usize) -> Option<()> {
        if range.as_single().is_some() {
            return Some(());
        }
        let mut entries = self.state.keys.range(range);
        entries.try_for_each(|(_, entry)| self.spend(cost(entry)))
    }

    fn delete(&mut self, range: &KeyRange) -> Option<()> {
        let mut entries = self.state.keys.range(range);
        entries.try_for_each(|(key, _)| {
            if self.spared.contains(key.as_bytes()) {
                self.spend(1)
            } else {
                self.spend(READS_PER_DELETION)
            }
        })
    }

    fn spend(&mut self, reads: usize) -> Option<()> {
        self.reads = self.reads.checked_sub(reads)?;
        Some(())
    }
}

const READS_PER_DELETION: usize = 5;
/// Comparing so many bytes of a value counts as reading another key.
const BYTES_PER_READ: usize = 1024;
