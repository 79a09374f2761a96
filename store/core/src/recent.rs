//! Changes of the most recent revisions, kept in memory for watches.
//!
//! The window is not replicated: it is empty after a start from a snapshot. When a change leaves it, values
//! of versions that are still known are *retired*, that is, written to disk.

use std::sync::Arc;

use holdfast_proto::{Key, KeyRange, Revision, Timestamp, ValueKind};
use imbl::{OrdMap, Vector};
use smallvec::SmallVec;

use crate::{entry::Entry, limits::Limits, secrecy};

/// The change made by one command, which is one revision.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The revision.
    pub revision: Revision,
    /// Identity that made the change.
    pub author: Arc<str>,
    /// A comment by the author. May be empty.
    pub note: Arc<str>,
    /// Cluster time.
    pub at: Timestamp,
    /// One event per changed key, sorted by key.
    pub events: ChangeEvents,
}

/// Events of a change. Most changes affect one key.
pub type ChangeEvents = SmallVec<ChangeEvent, 1>;

/// The change of one key.
#[derive(Clone, Debug, PartialEq)]
pub struct ChangeEvent {
    /// The key.
    pub key: Key,
    /// The new entry. `None`: deleted.
    pub now: Option<Arc<Entry>>,
    /// The previous entry. `None`: the key did not exist.
    pub before: Option<Arc<Entry>>,
}

/// Result of [`State::changes_since`](crate::State::changes_since).
#[derive(Clone, Debug)]
pub enum Changes {
    /// Changes from the requested revision on, limited by size, but at least one if there is one.
    Recent(Vec<Arc<Change>>),
    /// The revision has left the window. Use
    /// [`State::older_changes`](crate::State::older_changes) up to `below`.
    Older {
        /// The first revision of the window.
        below: u64,
    },
    /// The revision was compacted.
    Compacted {
        /// The first revision from which a watch can start.
        oldest: u64,
    },
}

#[derive(Clone)]
pub(crate) struct RecentChanges {
    changes: Vector<Arc<Change>>,
    /// Revision of the first change, or the next revision if there are no changes.
    pub(crate) first: u64,
    pub(crate) bytes: usize,
    /// The keys that have become secrets in these changes, or whose plaintext was forgotten, each with the last revision that did so.
    conversions: OrdMap<Key, u64>,
    /// No later change has a version that is [concealed](crate::concealment). 0: none has.
    pub(crate) newest_concealment: u64,
}

impl RecentChanges {
    /// An empty window before revision `next`.
    pub(crate) fn starting_at(next: u64) -> Self {
        Self {
            changes: Vector::new(),
            first: next,
            bytes: 0,
            conversions: OrdMap::new(),
            newest_concealment: 0,
        }
    }

    /// Whether the changes from this revision on are in the window.
    pub(crate) fn holds(&self, revision: u64) -> bool {
        revision >= self.first
    }

    pub(crate) fn push(&mut self, change: Arc<Change>) {
        self.bytes += memory_bytes(&change);
        for key in change.converted_keys() {
            self.conversions.insert(key.clone(), change.revision.get());
        }
        if change.events.iter().any(ChangeEvent::may_conceal) {
            self.newest_concealment = change.revision.get();
        }
        self.changes.push_back(change);
    }

    /// Conceals the plain versions of a key that were replaced up to a revision. The history no longer has them, but the window may.
    pub(crate) fn conceal(&mut self, key: &Key, replaced_by: u64) {
        if self.holds(replaced_by) && replaced_by > self.conversion_of(key.as_bytes()) {
            self.conversions.insert(key.clone(), replaced_by);
            self.newest_concealment = self.newest_concealment.max(replaced_by);
        }
    }

    /// The last revision of the window in which a key became a secret. 0: none.
    pub(crate) fn conversion_of(&self, key: &[u8]) -> u64 {
        self.conversions.get(key).copied().unwrap_or(0)
    }

    /// Removes the oldest change if the window exceeds its limits. The newest change always stays.
    pub(crate) fn pop_excess(&mut self, limits: &Limits) -> Option<Arc<Change>> {
        let over = self.changes.len() > limits.recent_revisions || self.bytes > limits.recent_bytes;
        if !over || self.changes.len() < 2 {
            return None;
        }
        let change = self.changes.pop_front()?;
        self.bytes -= memory_bytes(&change);
        self.first += 1;
        for ChangeEvent { key, .. } in &change.events {
            if self.conversion_of(key.as_bytes()) == change.revision.get() {
                self.conversions.remove(key);
            }
        }
        Some(change)
    }

    pub(crate) fn len(&self) -> usize {
        self.changes.len()
    }

    /// The change of a revision, if it is in the window.
    pub(crate) fn change(&self, revision: u64) -> Option<&Arc<Change>> {
        let index = revision.checked_sub(self.first)?;
        self.changes.get(usize::try_from(index).ok()?)
    }

    /// Changes from a revision on, until they exceed `max_bytes`.
    pub(crate) fn since(&self, from: u64, max_bytes: usize) -> Vec<Arc<Change>> {
        let skip = usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let mut found = Vec::new();
        if skip >= self.changes.len() {
            return found;
        }
        for change in self.changes.skip(skip).iter() {
            // Every watcher does this, so it must not visit all events of a large change.
            bytes += match change.events.len() * EVENT_OVERHEAD {
                at_least if at_least > max_bytes => at_least,
                _ => change.bytes(),
            };
            if bytes > max_bytes && !found.is_empty() {
                break;
            }
            found.push(Arc::clone(change));
        }
        found
    }
}

impl ChangeEvent {
    /// Whether it writes a secret, or ends a version that a secret of another key may have followed.
    fn may_conceal(&self) -> bool {
        let is_secret = |entry: &Arc<Entry>| entry.meta.kind == Some(ValueKind::Sealed);
        let has_setting = || secrecy::with_settings(self.key.as_bytes()).count() > 1;
        self.now.as_ref().is_some_and(is_secret) || (self.before.is_some() && has_setting())
    }
}

impl Change {
    /// The event of a key, if the change affects it.
    pub fn event(&self, key: &Key) -> Option<&ChangeEvent> {
        let index = self
            .events
            .binary_search_by(|event| event.key.cmp(key))
            .ok()?;
        Some(&self.events[index])
    }

    /// The keys that get a secret, and had none just before.
    fn converted_keys(&self) -> impl Iterator<Item = &Key> {
        let is_secret = |entry: &Option<Arc<Entry>>| {
            entry.as_ref().and_then(|entry| entry.meta.kind) == Some(ValueKind::Sealed)
        };
        let events = self.events.iter();
        let converted = events.filter(move |it| is_secret(&it.now) && !is_secret(&it.before));
        converted.map(|event| &event.key)
    }

    /// The events of a range.
    pub fn events_in(&self, range: &KeyRange) -> &[ChangeEvent] {
        let is_before = |event: &ChangeEvent| event.key.as_bytes() < &range.start()[..];
        let rest = &self.events[self.events.partition_point(is_before)..];
        &rest[..rest.partition_point(|event| range.contains(event.key.as_bytes()))]
    }

    /// Approximate size of the new values and their keys, in bytes.
    pub fn bytes(&self) -> usize {
        let sizes = self.events.iter().map(|event| {
            let value = event.now.as_ref().map_or(0, |entry| entry.value.size());
            event.key.as_bytes().len() + value + EVENT_OVERHEAD
        });
        sizes.sum()
    }
}

/// Memory that a change uses in addition to the current entries, in bytes.
fn memory_bytes(change: &Change) -> usize {
    let sizes = change
        .events
        .iter()
        .map(|event| EVENT_OVERHEAD + event.before.as_ref().map_or(0, |entry| entry.value.size()));
    sizes.sum()
}

/// Memory used per event in addition to its values, in bytes.
const EVENT_OVERHEAD: usize = 200;
