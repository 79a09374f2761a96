//! The content of a mirror at one revision.

use std::{
    ops::{Deref, RangeInclusive},
    sync::Arc,
    time::Duration,
};

use arc_swap::Guard;
use holdfast_proto::{Key, KeyRange, v1};
use imbl::OrdMap;

use crate::{Entry, kv::watch::seen::Seen};

/// The mirrored keys at one revision.
#[derive(Clone, Debug, Default)]
pub struct MirrorView {
    pub(super) entries: OrdMap<Key, Arc<Entry>>,
    pub(super) revision: u64,
    /// The revision of the latest known change.
    pub(super) changed: u64,
    /// Counts the snapshots that replaced the content.
    pub(super) resets: u64,
}

/// A short-lived borrow of a view. To keep one, use [`crate::Mirror::view`].
pub struct MirrorRead(pub(super) Guard<Arc<MirrorView>>);

impl MirrorView {
    /// Creates a view that was unchanged between two revisions.
    pub(crate) fn of(
        entries: impl IntoIterator<Item = Arc<Entry>>,
        revisions: RangeInclusive<u64>,
    ) -> Self {
        let entries = entries.into_iter();
        Self {
            entries: entries.map(|entry| (entry.key.clone(), entry)).collect(),
            changed: *revisions.start(),
            revision: *revisions.end(),
            resets: 0,
        }
    }

    /// Differs between views of one mirror with different content, even if a revision is used again.
    pub(crate) fn content_id(&self) -> (u64, u64) {
        (self.resets, self.changed)
    }

    /// Whether its content is that of `earlier`, or has resulted from it by changes. For the agent.
    #[doc(hidden)]
    pub fn continues(&self, earlier: &Self) -> bool {
        self.resets == earlier.resets && self.changed >= earlier.changed
    }

    /// What a server compares with its history, for a range of a view of this age. For the agent.
    #[doc(hidden)]
    pub fn seen(&self, range: &KeyRange, age: Duration) -> v1::WatchSeen {
        let mut seen = Seen::of(self.range(range).map(|entry| &**entry), self.revision);
        seen.wire.unchanged_since = self.changed;
        seen.record_age(age);
        seen.wire
    }

    /// Records that the view was still current at a revision.
    pub(crate) fn still_at(mut self, revision: u64) -> Self {
        self.revision = self.revision.max(revision);
        self
    }

    /// Returns the entry of a key. Pass the complete key with its prefix.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&Arc<Entry>> {
        self.entries.get(key.as_ref())
    }

    /// Iterates over a range, ordered by key.
    pub fn range<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = &'a Arc<Entry>> {
        let bounds = range.bounds();
        bounds
            .into_iter()
            .flat_map(|bounds| self.entries.range::<_, [u8]>(bounds))
            .map(|(_, entry)| entry)
    }

    /// Iterates over all entries, ordered by key.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.entries.values()
    }

    /// Returns the number of keys in the view.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the view has no keys.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The revision of the view.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the earliest revision at which the view had the same content, as far as known. Views
    /// of several mirrors are consistent with each other if their ranges from this revision to
    /// [`MirrorView::revision`] overlap.
    pub fn changed(&self) -> u64 {
        self.changed
    }
}

impl Deref for MirrorRead {
    type Target = MirrorView;

    fn deref(&self) -> &MirrorView {
        &self.0
    }
}
