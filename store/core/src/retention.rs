//! Retention: how long older versions are kept. All decisions depend only on [settled](State::settled_time) cluster time.
//!
//! An older version is kept while it is among the newest few of its key, or was replaced recently, within a
//! byte budget per key. The history of a deleted key is kept by age, and for at least one day. If the
//! histories of all keys exceed their common budget, the versions that were replaced first are pruned.
//!
//! Each write prunes the history of its key. A periodic sweep handles keys that are no longer written; it
//! visits only a part of the histories each time, to bound the duration of a single command.
//!
//! Reads that need a pruned version are refused. For this, existing keys store up to which revision they were
//! pruned. When the history of a deleted key is removed completely, the *floor* of its retention policy is
//! raised instead.

use bytes::Bytes;
use holdfast_proto::{Key, KeyRange, Revision, Timestamp, ValueKind, limits, v1};
use imbl::OrdMap;

use crate::{
    State,
    apply::Effects,
    hash::{RollingHash, RowBuffer, RowHash},
    keyspace::History,
    reply::{Cause, Refusal},
};

/// How much history a key keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Number of older versions kept regardless of their age.
    pub versions: u64,
    /// Older versions are also kept for this long after they were replaced, in ms.
    pub age_ms: u64,
    /// Maximum size of a key's history: its values plus 64 per version. The newest older version may exceed it,
    /// unless it is 0.
    pub bytes: u64,
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            versions: limits::RETENTION_VERSIONS,
            age_ms: limits::RETENTION_AGE_MS,
            bytes: limits::RETENTION_BYTES,
        }
    }
}

/// The retention policy of the keys under a prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    /// `None`: the built-in default. Only for the empty prefix.
    pub(crate) retention: Option<Retention>,
    /// The histories of deleted keys were removed up to this revision.
    pub(crate) floor: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Policies {
    pub(crate) all: OrdMap<Bytes, Policy>,
    pub(crate) hash: RollingHash,
}

impl Policies {
    pub(crate) fn set(
        &mut self,
        prefix: Bytes,
        retention: Option<Retention>,
    ) -> Result<(), Refusal> {
        let known = self.all.get(&prefix).copied();
        if retention.is_none() && !prefix.is_empty() {
            if let Some(policy) = known {
                self.remove(&prefix);
                self.raise_floor(&prefix, policy.floor);
            }
            return Ok(());
        }
        if known.is_none() && self.all.len() >= limits::RETENTION_PREFIXES {
            let count = self.all.len() as u64;
            return Err(Cause::TooManyRetentions(count).into());
        }
        self.insert(
            prefix,
            Policy {
                retention,
                floor: known.map_or(0, |policy| policy.floor),
            },
        );
        Ok(())
    }

    /// The retention of a key: that of the longest matching prefix.
    pub(crate) fn of(&self, key: &[u8]) -> Retention {
        self.longest(key)
            .and_then(|(_, policy)| policy.retention)
            .unwrap_or_default()
    }

    /// The revision up to which deleted keys of a range were removed.
    pub(crate) fn floor(&self, range: &KeyRange) -> u64 {
        let overlapping = self
            .all
            .iter()
            .filter(|(prefix, _)| may_contain(range, prefix));
        overlapping
            .map(|(_, policy)| policy.floor)
            .max()
            .unwrap_or(0)
    }

    /// Records that the history of a key, which was deleted at revision `floor`, was removed.
    pub(crate) fn raise_floor(&mut self, key: &[u8], floor: u64) {
        let (prefix, policy) = match self.longest(key) {
            Some((prefix, policy)) => (prefix.clone(), *policy),
            None => (Bytes::new(), Policy::default()),
        };
        if floor > policy.floor {
            self.insert(prefix, Policy { floor, ..policy });
        }
    }

    pub(crate) fn insert(&mut self, prefix: Bytes, policy: Policy) {
        self.remove(&prefix);
        if policy != Policy::default() {
            self.hash.add(row_hash(&prefix, &policy));
            self.all.insert(prefix, policy);
        }
    }

    fn remove(&mut self, prefix: &Bytes) {
        if let Some(policy) = self.all.remove(prefix) {
            self.hash.remove(row_hash(prefix, &policy));
        }
    }

    fn longest(&self, key: &[u8]) -> Option<(&Bytes, &Policy)> {
        if self.all.is_empty() {
            return None;
        }
        // All prefixes of a key sort before the key, longer ones later.
        let bounds = (std::ops::Bound::Unbounded, std::ops::Bound::Included(key));
        self.all
            .range::<_, [u8]>(bounds)
            .rev()
            .find(|(prefix, _)| key.starts_with(prefix))
    }
}

/// Whether the range can contain keys that begin with `prefix`.
fn may_contain(range: &KeyRange, prefix: &[u8]) -> bool {
    use std::ops::Bound;
    let start = &range.start()[..];
    if start > prefix && !start.starts_with(prefix) {
        return false;
    }
    match range.bounds() {
        None => false,
        Some((_, Bound::Included(last))) => last.starts_with(prefix),
        Some((_, Bound::Excluded(end))) => prefix < end,
        Some((_, Bound::Unbounded)) => true,
    }
}

/// Prunes the versions of a key that exceed its retention.
pub(crate) fn trim(state: &mut State, key: &Key, effects: &mut Effects) {
    let retention = state.policies.of(key.as_bytes());
    let settled = state.settled_time();
    while let (current, Some(history)) = state.keys.current_and_history(key) {
        let current_at = current.map(|entry| entry.meta.at);
        let age_ms = |at| settled.millis_since(state.corrected_time(at));
        if keeps_oldest(history, current_at, retention, age_ms) {
            return;
        }
        prune(state, key, true, effects);
    }
}

/// Whether the oldest version of a key is kept. `current_at`: when its current version was written, if it
/// exists.
fn keeps_oldest(
    history: &History,
    current_at: Option<Timestamp>,
    retention: Retention,
    age_ms: impl Fn(Timestamp) -> u64,
) -> bool {
    if history.count() == 0 {
        return true;
    }
    if retention.bytes == 0 || (retention.versions == 0 && retention.age_ms == 0) {
        return false;
    }
    // A deletion is kept together with the version that it deleted, unless that was forgotten.
    let exists = current_at.is_some();
    let min_versions = if exists { 1 } else { 2 };
    if history.bytes > retention.bytes && history.count() > min_versions {
        return false;
    }
    if !exists {
        let deleted_ms = history.newest().map_or(0, |deletion| age_ms(deletion.at));
        if deleted_ms >= retention.age_ms.max(limits::DELETED_KEY_MS) {
            return false;
        }
    }
    let versions = if exists {
        retention.versions
    } else {
        retention.versions.max(min_versions)
    };
    if history.count() <= versions {
        return true;
    }
    let replaced_at = history.oldest_replaced_at().or(current_at);
    replaced_at.is_none_or(|at| age_ms(at) < retention.age_ms)
}

/// Prunes the oldest version of a key, and its deletion together with the last one.
fn prune(state: &mut State, key: &Key, mark: bool, effects: &mut Effects) {
    if state.keys.lone_deletion(key).is_none() {
        prune_version(state, key, mark, effects);
    }
    if let Some(deleted) = state.keys.lone_deletion(key) {
        state.keys.prune_oldest(key, mark);
        if mark {
            state.policies.raise_floor(key.as_bytes(), deleted);
        }
    }
}

/// Prunes the oldest version of a key, in memory and on disk.
fn prune_version(state: &mut State, key: &Key, mark: bool, effects: &mut Effects) {
    if let Some(pruned) = state.keys.prune_oldest(key, mark) {
        state.keyring.remove_wrap(&pruned);
        // Also if the value is still in the window, because a snapshot may have written it to disk.
        effects.pruned.push(pruned);
    }
}

/// Prunes all older versions of a key, if one of them is plaintext. The secrets after it may have the same password.
///
/// A deleted key keeps its deletion until that is too old. Raising the floor now would take the past from all other keys.
pub(crate) fn forget_plain(state: &mut State, key: &Key, effects: &mut Effects) {
    let Some(newest) = state.newest_older_plain(key.as_bytes()) else {
        return;
    };
    if let Some(replaced_by) = state.keys.replaced_by(key.as_bytes(), newest) {
        state.recent.conceal(key, replaced_by);
    }
    let first_kept = first_unforgotten(state, key);
    let has_older = |state: &State| {
        let mut versions = state.keys.versions(key.as_bytes());
        versions
            .next()
            .is_some_and(|meta| Some(meta.revision) < first_kept)
    };
    while has_older(state) {
        prune_version(state, key, true, effects);
    }
}

/// The current version of a key, or its deletion. A deleted secret stays too, because its destruction keeps plaintext away.
fn first_unforgotten(state: &State, key: &Key) -> Option<Revision> {
    match &state.history(key.as_bytes())[..] {
        [newest, deleted, ..]
            if newest.is_deletion() && deleted.kind == Some(ValueKind::Sealed) =>
        {
            Some(deleted.revision)
        }
        versions => Some(versions.first()?.revision),
    }
}

/// Prunes the versions that were replaced first until all histories together are within their budget.
pub(crate) fn enforce_budget(state: &mut State, effects: &mut Effects) {
    while state.keys.history_bytes > state.limits.history_bytes {
        let Some((_, key)) = state.keys.first_replaced().cloned() else {
            return;
        };
        prune(state, &key, true, effects);
    }
}

/// Prunes every version that was replaced at or before `revision`.
pub(crate) fn compact(
    state: &mut State,
    revision: u64,
    effects: &mut Effects,
) -> Result<(), Refusal> {
    check_compaction(state, state.compacted, revision)?;
    state.compacted = revision;
    while let Some((by, key)) = state.keys.first_replaced() {
        if *by > revision {
            break;
        }
        let key = key.clone();
        prune(state, &key, false, effects);
    }
    Ok(())
}

/// Checks that a compaction is after the previous one, and not in the future.
pub(crate) fn check_compaction(
    state: &State,
    compacted: u64,
    revision: u64,
) -> Result<(), Refusal> {
    if revision <= compacted {
        return Err(Cause::CompactedAlready(compacted, revision).into());
    }
    if revision > state.revision {
        return Err(Cause::CompactionOfFuture(state.revision, revision).into());
    }
    Ok(())
}

/// Prunes the next part of all histories.
pub(crate) fn sweep(state: &mut State, effects: &mut Effects) {
    let part = (state.keys.history_count() / SWEEP_DIVISOR).max(SWEEP_MIN);
    let next = state.keys.histories_after(&state.sweep_from).take(part);
    let keys: Vec<Key> = next.map(|(key, _)| key.clone()).collect();
    state.sweep_from = match keys.last() {
        Some(last) if keys.len() == part => last.to_bytes(),
        _ => Bytes::new(),
    };
    for key in keys {
        trim(state, &key, effects);
    }
}

/// A sweep visits 1 / `SWEEP_DIVISOR` of all histories …
const SWEEP_DIVISOR: usize = 512;
/// … but at least this number.
const SWEEP_MIN: usize = 64;

fn row_hash(prefix: &[u8], policy: &Policy) -> RowHash {
    let row = RowBuffer::new(b'p').bytes(prefix).number(policy.floor);
    match policy.retention {
        None => row.number(0),
        Some(kept) => row
            .number(1)
            .number(kept.versions)
            .number(kept.age_ms)
            .number(kept.bytes),
    }
    .finish()
}

impl From<v1::Retention> for Retention {
    fn from(wire: v1::Retention) -> Self {
        Self {
            versions: wire.versions,
            age_ms: wire.age_ms,
            bytes: wire.bytes,
        }
    }
}

impl From<Retention> for v1::Retention {
    fn from(retention: Retention) -> Self {
        Self {
            versions: retention.versions,
            age_ms: retention.age_ms,
            bytes: retention.bytes,
        }
    }
}
