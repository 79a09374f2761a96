//! Reads of the history: versions of a key, older changes for watches, and differences.

use std::collections::BTreeMap;

use holdfast_proto::{Key, KeyRange, Revision, ValueKind};

use crate::{
    State,
    entry::{ValueLocation, VersionId, VersionMeta},
    range::{AtRevision, ReadError},
};

/// The change of one key in a revision that left the window of recent changes.
#[derive(Clone, Debug)]
pub struct OlderEvent {
    /// The key.
    pub key: Key,
    /// Metadata of the version that the change created. May be a deletion.
    pub now: VersionMeta,
    /// Where the new value is stored. `None`: a deletion.
    pub value: Option<ValueLocation>,
    /// The previous version, if it is known and is not a deletion.
    pub before: Option<(VersionMeta, ValueLocation)>,
}

/// Changes that left the window of recent changes.
#[derive(Clone, Debug)]
pub struct OlderChanges {
    /// Sorted by revision, then by key. Contains whole revisions only.
    pub events: Vec<OlderEvent>,
    /// Where to continue: `events` contains all changes before this revision.
    pub next: u64,
}

/// The difference of one key between two revisions.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The key.
    pub key: Key,
    /// The key at the first revision. `None`: it was added.
    pub before: Option<AtRevision>,
    /// The key at the second revision. `None`: it was removed.
    pub after: Option<AtRevision>,
}

/// What has changed since a revision, as far as the history knows.
#[derive(Clone, Debug, Default)]
pub struct KnownDifferences {
    /// Ordered by key.
    pub differences: Vec<Difference>,
    /// The keys whose state at that revision was pruned.
    pub unknown: Vec<Key>,
    /// Keys that were deleted up to this later revision may have left no trace. 0: there are none.
    pub forgotten_until: u64,
}

impl State {
    /// Known versions of a key, newest first, including the current one and deletions.
    pub fn history(&self, key: &[u8]) -> Vec<VersionMeta> {
        let current = self.get(key).map(|entry| VersionMeta::clone(&entry.meta));
        let older = self
            .keys
            .versions(key)
            .rev()
            .map(|meta| VersionMeta::clone(meta));
        current.into_iter().chain(older).collect()
    }

    /// The revision of the newest older version of a key that is plaintext.
    pub fn newest_older_plain(&self, key: &[u8]) -> Option<Revision> {
        let mut versions = self.keys.versions(key);
        let plain = versions.rfind(|meta| meta.kind.is_some_and(|kind| kind != ValueKind::Sealed));
        plain.map(|meta| meta.revision)
    }

    /// The keys of a range that exist, or that the history knows.
    pub fn known_keys<'a>(&'a self, range: &KeyRange) -> impl Iterator<Item = &'a Key> + use<'a> {
        self.keys.known(range, true).map(|(key, ..)| key)
    }

    /// The keys of a range that were missing at a revision, with their deletions, as far as the history knows them.
    pub fn deletions_at<'a>(
        &'a self,
        range: &KeyRange,
        revision: u64,
    ) -> impl Iterator<Item = (&'a Key, &'a VersionMeta)> + use<'a> {
        self.keys
            .histories(range)
            .filter_map(move |(key, history)| {
                let last = history.at(revision).filter(|meta| meta.is_deletion())?;
                let current = self.get(key.as_bytes());
                let is_back = current.is_some_and(|entry| entry.meta.revision.get() <= revision);
                (!is_back).then_some((key, &**last))
            })
    }

    /// Changes of a range from revision `from` up to but excluding `below`, reconstructed from older versions.
    /// Returns whole revisions with about `limit` events in total, and at least one revision if there is one.
    /// O(n) in the range and its history.
    pub fn older_changes(
        &self,
        range: &KeyRange,
        from: u64,
        below: u64,
        limit: usize,
    ) -> Result<OlderChanges, ReadError> {
        let oldest = self.oldest_watchable_in(range);
        if from < oldest {
            return Err(ReadError::Compacted { oldest });
        }
        let mut below = below.min(self.revision + 1);
        let mut found: BTreeMap<u64, Vec<(&Key, VersionMeta)>> = BTreeMap::new();
        let mut count = 0;
        let current = self
            .keys
            .range(range)
            .map(|(key, entry)| (key, &entry.meta));
        let older = self.keys.older_range(range);
        for (key, meta) in current.chain(older) {
            let revision = meta.revision.get();
            if !(from..below).contains(&revision) {
                continue;
            }
            let changed = found.entry(revision).or_default();
            changed.push((key, VersionMeta::clone(meta)));
            count += 1;
            while count > limit && found.len() > 1 {
                let Some((newest, events)) = found.pop_last() else {
                    break;
                };
                count -= events.len();
                below = newest;
            }
        }
        let mut events = Vec::with_capacity(count);
        for (_, mut changed) in found {
            changed.sort_unstable_by_key(|(key, _)| *key);
            events.extend(
                changed
                    .into_iter()
                    .map(|(key, meta)| self.older_event(key, meta)),
            );
        }
        Ok(OlderChanges {
            events,
            next: below,
        })
    }

    /// The first revision since which all changes of a range are known.
    pub fn oldest_watchable_in(&self, range: &KeyRange) -> u64 {
        let marked = self
            .keys
            .histories(range)
            .map(|(_, history)| history.pruned_until)
            .max();
        self.compacted
            .max(self.policies.floor(range))
            .max(marked.unwrap_or(0))
            + 1
    }

    fn older_event(&self, key: &Key, meta: VersionMeta) -> OlderEvent {
        let id = VersionId {
            key: key.clone(),
            revision: meta.revision,
        };
        let before = self.keys.older_at(key.as_bytes(), meta.revision.get() - 1);
        let before = before.filter(|meta| !meta.is_deletion()).map(|meta| {
            (
                VersionMeta::clone(meta),
                self.locate_older(key, meta.revision),
            )
        });
        OlderEvent {
            key: key.clone(),
            value: self.locate(&id),
            now: meta,
            before,
        }
    }

    /// Like [`State::diff`] up to the newest revision, but a pruned version affects only its own key.
    pub fn known_differences(
        &self,
        range: &KeyRange,
        from: Revision,
    ) -> Result<KnownDifferences, ReadError> {
        let from = from.get();
        if from > self.revision {
            return Err(ReadError::Future {
                newest: self.revision,
            });
        }
        if from < self.compacted {
            return Err(ReadError::Compacted {
                oldest: self.compacted,
            });
        }
        let floor = self.policies.floor(range);
        let mut known = KnownDifferences {
            forgotten_until: if floor > from { floor } else { 0 },
            ..KnownDifferences::default()
        };
        for (key, entry, history) in self.keys.known(range, true) {
            if entry.is_some_and(|entry| entry.meta.revision.get() <= from) {
                continue;
            }
            let then = history.and_then(|history| history.at(from));
            // Below the floor, a key that looks new may have been deleted and created again.
            let may_be_pruned = || {
                history.is_some_and(|history| history.pruned_until > 0)
                    || self.policies.floor(&KeyRange::single(key)) > from
            };
            if then.is_none() && may_be_pruned() {
                known.unknown.push(key.clone());
                continue;
            }
            let then = then.filter(|meta| !meta.is_deletion());
            let is_same = match (then, entry) {
                (Some(then), Some(now)) => self.have_same_value(key, then, &now.meta),
                (then, now) => then.is_none() && now.is_none(),
            };
            if is_same {
                continue;
            }
            let row = |meta: &VersionMeta, value| AtRevision {
                key: key.clone(),
                meta: meta.clone(),
                value,
            };
            known.differences.push(Difference {
                key: key.clone(),
                before: then.map(|meta| row(meta, self.locate_older(key, meta.revision))),
                after: entry.map(|entry| row(&entry.meta, ValueLocation::Memory(entry.clone()))),
            });
        }
        Ok(known)
    }

    /// Keys of a range that differ between two revisions. Values are compared by digest, unless one is concealed.
    pub fn diff(
        &self,
        range: &KeyRange,
        from: Revision,
        to: Revision,
    ) -> Result<Vec<Difference>, ReadError> {
        let mut before = self.range_at(range, from)?.into_iter().peekable();
        let mut after = self.range_at(range, to)?.into_iter().peekable();
        let mut differences = Vec::new();
        while let Some(key) = match (before.peek(), after.peek()) {
            (Some(one), Some(other)) => Some(one.key.clone().min(other.key.clone())),
            (Some(only), None) | (None, Some(only)) => Some(only.key.clone()),
            (None, None) => None,
        } {
            let before = before.next_if(|at| at.key == key);
            let after = after.next_if(|at| at.key == key);
            let both = before.as_ref().zip(after.as_ref());
            if !both.is_some_and(|(one, other)| self.have_same_value(&key, &one.meta, &other.meta))
            {
                differences.push(Difference { key, before, after });
            }
        }
        Ok(differences)
    }
}
