//! Evaluates puts, deletions and transactions against the current state, and collects their writes. The caller
//! commits the writes in one revision. If anything is refused, nothing is written.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_proto::{Key, KeyRange, Revision, ValueKind};
use smallvec::SmallVec;

use crate::{
    State,
    command::{Delete, Expected, Put},
    commit::{Staged, Stamp},
    compare::decide,
    entry::{Entry, KeyEntry, VersionMeta, value_size},
    guard::Spared,
    hash::Digest,
    keyring::Wrap,
    operation::{
        DeleteOperation, LeaseChoice, Operation, PutOperation, RangeOperation, Transaction,
    },
    range::ReadError,
    reply::{
        Cause, DeleteResult, OperationResult, PutResult, RangeResult, Refusal, TransactionResult,
        entries_bytes,
    },
    version, work,
};

/// Maximum size of a reply, in bytes. It must fit into a gRPC message.
const MAX_REPLY_BYTES: u64 = (holdfast_proto::limits::MESSAGE_BYTES / 2) as u64;

/// Evaluates a single put.
pub(crate) fn put(
    state: &State,
    stamp: &Stamp,
    command: Put,
) -> Result<(PutResult, Staged), Refusal> {
    let known = state.keys.current_with_key(&command.put.key);
    let current = known.map(|(_, entry)| entry);
    check_expected(&command.put.key, current, command.expected)?;
    let (key, entry, wrap, result) = put_entry(state, stamp, command.put, current)?;
    // All versions of a long key share the bytes of the stored key.
    let key = known.map_or(key, |(known, _)| known.clone());
    let wraps = wrap.map(|wrap| (key.clone(), wrap)).into_iter().collect();
    let writes = SmallVec::from([(key, Some(entry))]);
    let staged = Staged {
        writes,
        wraps,
        ..Staged::default()
    };
    Ok((result, staged))
}

/// Evaluates a single deletion.
pub(crate) fn delete(
    state: &State,
    command: &Delete,
    spared: &Spared,
) -> Result<(DeleteResult, Staged), Refusal> {
    let range = &command.delete.range;
    if let Some(expected) = command.expected {
        let Some(key) = range.as_single() else {
            return Err(Cause::ExpectedOfRange.into());
        };
        if let Ok(key) = Key::new(key) {
            check_expected(&key, state.keys.current(key.as_bytes()), Some(expected))?;
        }
    }
    let mut result = DeleteResult::default();
    let mut staged = Staged::default();
    for (key, entry) in state
        .keys
        .range(range)
        .filter(|(key, _)| !spared.contains(key.as_bytes()))
    {
        result.deleted += 1;
        if command.delete.previous {
            result.previous.push(KeyEntry::redacted(key, entry));
        }
        staged.writes.push((key.clone(), None));
    }
    check_reply_size(entries_bytes(&result.previous, false))?;
    Ok((result, staged))
}

/// Evaluates a transaction.
pub(crate) fn transact(
    state: &State,
    stamp: &Stamp,
    transaction: Transaction,
    spared: &Spared,
) -> Result<(TransactionResult, Staged), Refusal> {
    check_duplicates(&transaction)?;
    let mut decisions = Vec::new();
    decide(state, &transaction, &mut decisions);
    let mut decisions = decisions.into_iter();
    let mut execution = Execution {
        state,
        stamp,
        spared,
        writes: BTreeMap::new(),
        wraps: BTreeMap::new(),
        reply_bytes: 0,
    };
    let result = execution.transaction(transaction, &mut decisions)?;
    let writes = execution.writes;
    let count = writes.len();
    // Keys that did not exist, and were put and deleted by the transaction, have not changed.
    let changed = |(key, now): &(Key, Option<_>)| {
        now.is_some() || state.keys.current(key.as_bytes()).is_some()
    };
    let put = |key: &Key| writes.get(key).is_some_and(Option::is_some);
    let wraps = execution
        .wraps
        .into_iter()
        .filter(|(key, _)| put(key))
        .collect();
    let writes: SmallVec<_, 1> = writes.into_iter().filter(changed).collect();
    let staged = Staged {
        has_cancelled: writes.len() < count,
        writes,
        wraps,
    };
    Ok((result, staged))
}

fn check_expected(
    key: &Key,
    current: Option<&Arc<Entry>>,
    expected: Option<Expected>,
) -> Result<(), Refusal> {
    let Some(expected) = expected.map(Expected::number) else {
        return Ok(());
    };
    let found = current.map_or(0, |entry| entry.meta.revision.get());
    if found == expected {
        return Ok(());
    }
    Err(match (found, expected) {
        (0, _) => Cause::KeyAbsent(key, expected).into(),
        (_, 0) => Cause::KeyExists(key, found).into(),
        _ => Cause::KeyChanged(key, found, expected).into(),
    })
}

/// Creates the entry for a put.
fn put_entry(
    state: &State,
    stamp: &Stamp,
    put: PutOperation,
    current: Option<&Arc<Entry>>,
) -> Result<(Key, Arc<Entry>, Option<Wrap>, PutResult), Refusal> {
    let version = current.map_or(0, |entry| entry.meta.version) + 1;
    let wrap = state.check_seal(&put, version)?;
    let key = put.key;
    let missing = Cause::NothingToKeep(&key);
    let lease = match put.lease {
        LeaseChoice::Unbound => None,
        LeaseChoice::Keep => current.ok_or(missing)?.meta.lease,
        LeaseChoice::Bound(id) => {
            state.leases.check(id).map_err(|it| it.about(&key))?;
            if current.is_none_or(|entry| entry.meta.lease != Some(id)) {
                work::check_lease(state, id)?;
            }
            Some(id)
        }
    };
    let is_secret = current.is_some_and(|entry| entry.value.kind() == ValueKind::Sealed);
    let refuses_plaintext = || {
        let has_secrecy = || state.secrecy(key.as_bytes()).is_some();
        let may_have_secrecy = current.is_none() || key.as_bytes().contains(&b'@');
        is_secret
            || (may_have_secrecy && version::keeps_overrides_secret(state.version) && has_secrecy())
    };
    let (value, digest) = match put.value {
        Some(value)
            if value.kind() != ValueKind::Sealed && !put.replaces_secret && refuses_plaintext() =>
        {
            return Err(Cause::PlainOverSecret(&key).into());
        }
        Some(value) => {
            let digest = Digest::of(&value);
            (value, digest)
        }
        None => {
            let current = current.ok_or(missing)?;
            if is_secret {
                return Err(Cause::SecretKept(&key).into());
            }
            (current.value.clone(), current.meta.digest)
        }
    };
    let entry = Entry {
        meta: Arc::new(VersionMeta {
            revision: stamp.revision,
            created: current.map_or(stamp.revision, |entry| entry.meta.created),
            version,
            kind: Some(value.kind()),
            digest,
            author: Arc::clone(&stamp.author),
            note: Arc::clone(&stamp.note),
            at: stamp.at,
            lease,
            bytes: value_size(&value),
        }),
        value,
    };
    let previous = current.filter(|_| put.previous);
    let previous = previous.map(|entry| KeyEntry::redacted(&key, entry));
    Ok((key, Arc::new(entry), wrap, PutResult { previous }))
}

/// Refuses transactions that can put a key twice, or put and delete it. Branches that exclude each other may
/// both put the same key. This is etcd's rule.
fn check_duplicates(transaction: &Transaction) -> Result<(), Refusal> {
    let then = written(&transaction.then)?;
    written(&transaction.otherwise).map(|_| drop(then))
}

#[derive(Default)]
struct Written<'a> {
    puts: BTreeSet<&'a Key>,
    deletes: Vec<&'a KeyRange>,
}

fn written(steps: &[Operation]) -> Result<Written<'_>, Refusal> {
    let mut all = Written::default();
    for step in steps {
        if let Operation::Delete(delete) = step {
            all.deletes.push(&delete.range);
        }
    }
    for step in steps {
        let Operation::Transaction(inner) = step else {
            continue;
        };
        let then = written(&inner.then)?;
        let otherwise = written(&inner.otherwise)?;
        for &key in then.puts.union(&otherwise.puts) {
            all.check(key)?;
        }
        all.puts.extend(then.puts);
        all.puts.extend(otherwise.puts);
        all.deletes.extend(then.deletes);
        all.deletes.extend(otherwise.deletes);
    }
    for step in steps {
        if let Operation::Put(put) = step {
            all.check(&put.key)?;
            all.puts.insert(&put.key);
        }
    }
    Ok(all)
}

impl Written<'_> {
    fn check(&self, key: &Key) -> Result<(), Refusal> {
        let deleted = self
            .deletes
            .iter()
            .any(|range| range.contains(key.as_bytes()));
        if deleted || self.puts.contains(key) {
            return Err(Cause::DuplicateKey(key).into());
        }
        Ok(())
    }
}

fn check_reply_size(bytes: u64) -> Result<(), Refusal> {
    if bytes <= MAX_REPLY_BYTES {
        return Ok(());
    }
    Err(Cause::ReplyTooLarge(bytes, MAX_REPLY_BYTES).into())
}

/// A transaction during its execution.
struct Execution<'a> {
    state: &'a State,
    stamp: &'a Stamp,
    spared: &'a Spared,
    writes: BTreeMap<Key, Option<Arc<Entry>>>,
    wraps: BTreeMap<Key, Wrap>,
    reply_bytes: u64,
}

impl Execution<'_> {
    fn transaction(
        &mut self,
        transaction: Transaction,
        decisions: &mut impl Iterator<Item = bool>,
    ) -> Result<TransactionResult, Refusal> {
        let succeeded = decisions.next().unwrap_or(false);
        let steps = if succeeded {
            transaction.then
        } else {
            transaction.otherwise
        };
        let mut results = Vec::with_capacity(steps.len());
        for step in steps {
            results.push(match step {
                Operation::Range(range) => OperationResult::Range(self.range(&range)?),
                Operation::Put(put) => OperationResult::Put(self.put(put)?),
                Operation::Delete(delete) => OperationResult::Delete(self.delete(&delete)?),
                Operation::Transaction(inner) => {
                    OperationResult::Transaction(self.transaction(inner, decisions)?)
                }
            });
        }
        Ok(TransactionResult { succeeded, results })
    }

    fn range(&mut self, operation: &RangeOperation) -> Result<RangeResult, Refusal> {
        if let Some(revision) = Revision::new(operation.revision) {
            return self.range_at(&operation.range, revision);
        }
        let limit = match usize::try_from(operation.limit) {
            Ok(0) | Err(_) => usize::MAX,
            Ok(limit) => limit,
        };
        let mut entries = self.range_with_writes(&operation.range);
        let count = entries.len();
        entries.truncate(if operation.count_only { 0 } else { limit });
        let keys_only = operation.keys_only && !entries.is_empty();
        self.add_to_reply(&entries, keys_only)?;
        Ok(RangeResult {
            more: !operation.count_only && entries.len() < count,
            count: count as u64,
            keys_only,
            entries,
        })
    }

    /// Only checks that the revision can be read, and counts the keys.
    fn range_at(&self, range: &KeyRange, revision: Revision) -> Result<RangeResult, Refusal> {
        let refusal = |error: ReadError| match error {
            ReadError::Compacted { oldest } => Cause::ReadOfCompacted(oldest, revision.get()),
            ReadError::Future { newest } => Cause::ReadOfFuture(newest, revision.get()),
        };
        // Only the etcd API uses this operation.
        let found = self
            .state
            .clone()
            .for_etcd()
            .range_at(range, revision)
            .map_err(refusal)?;
        Ok(RangeResult {
            count: found.len() as u64,
            ..RangeResult::default()
        })
    }

    fn put(&mut self, put: PutOperation) -> Result<PutResult, Refusal> {
        let current = match self.writes.get(&put.key) {
            Some(written) => written.as_ref(),
            None => self.state.keys.current(put.key.as_bytes()),
        };
        let (key, entry, wrap, result) = put_entry(self.state, self.stamp, put, current)?;
        self.add_to_reply(result.previous.as_slice(), false)?;
        if let Some(wrap) = wrap {
            self.wraps.insert(key.clone(), wrap);
        }
        self.writes.insert(key, Some(entry));
        Ok(result)
    }

    fn delete(&mut self, delete: &DeleteOperation) -> Result<DeleteResult, Refusal> {
        let mut found = self.range_with_writes(&delete.range);
        found.retain(|found| !self.spared.contains(found.key.as_bytes()));
        for found in &found {
            self.writes.insert(found.key.clone(), None);
        }
        let deleted = found.len() as u64;
        if !delete.previous {
            found.clear();
        }
        self.add_to_reply(&found, false)?;
        Ok(DeleteResult {
            deleted,
            previous: found,
        })
    }

    /// Entries of a range, including earlier writes of the transaction, by key.
    fn range_with_writes(&self, range: &KeyRange) -> Vec<KeyEntry> {
        let found = |(key, entry): (&Key, &Arc<Entry>)| KeyEntry::redacted(key, entry);
        let state = self.state.keys.range(range);
        if self.writes.is_empty() {
            return state.map(found).collect();
        }
        let mut range_with_writes: Vec<KeyEntry> = state
            .filter(|(key, _)| !self.writes.contains_key(*key))
            .map(found)
            .collect();
        if let Some(bounds) = range.bounds() {
            let written = self.writes.range::<[u8], _>(bounds);
            range_with_writes
                .extend(written.filter_map(|(key, now)| Some(found((key, now.as_ref()?)))));
            range_with_writes.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        }
        range_with_writes
    }

    fn add_to_reply(&mut self, entries: &[KeyEntry], keys_only: bool) -> Result<(), Refusal> {
        self.reply_bytes += entries_bytes(entries, keys_only);
        check_reply_size(self.reply_bytes)
    }
}
