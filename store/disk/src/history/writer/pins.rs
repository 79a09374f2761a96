//! Keeps the versions that snapshots have yet to write, although retention has dropped them.
//!
//! A pin keeps nothing else. Under steady writes one snapshot follows the other, so versions that waited for the end of
//! all snapshots would never be removed.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use holdfast_core::VersionId;
use holdfast_proto::Revision;
use parking_lot::Mutex;

/// The pins of a version history.
#[derive(Default)]
pub(super) struct Pins(Mutex<Vec<Weak<Mutex<Needed>>>>);

/// What one snapshot needs from the history, until it is dropped.
pub(crate) struct Pin(Arc<Mutex<Needed>>);

enum Needed {
    /// The snapshot has not listed its versions yet.
    All,
    /// The number of unwritten versions of each revision. That takes less memory than their keys would.
    Unwritten(HashMap<Revision, u32>),
}

impl Pins {
    /// A pin on all versions.
    pub(super) fn add(&self) -> Pin {
        let needed = Arc::new(Mutex::new(Needed::All));
        self.0.lock().push(Arc::downgrade(&needed));
        Pin(needed)
    }

    /// Moves the versions that a snapshot needs out of `ids`, and returns them.
    pub(super) fn extract_needed(&self, ids: &mut Vec<VersionId>) -> Vec<VersionId> {
        let mut kept = Vec::new();
        for needed in self.live() {
            match &*needed.lock() {
                Needed::All => kept.append(ids),
                Needed::Unwritten(counts) => {
                    kept.extend(ids.extract_if(.., |id| counts.contains_key(&id.revision)));
                }
            }
        }
        kept
    }

    fn live(&self) -> Vec<Arc<Mutex<Needed>>> {
        let mut pins = self.0.lock();
        pins.retain(|pin| pin.strong_count() > 0);
        pins.iter().filter_map(Weak::upgrade).collect()
    }
}

impl Pin {
    /// Releases all versions but these.
    pub(crate) fn narrow_to(&self, ids: impl Iterator<Item = VersionId>) {
        let mut counts = HashMap::new();
        for id in ids {
            *counts.entry(id.revision).or_default() += 1;
        }
        *self.0.lock() = Needed::Unwritten(counts);
    }

    /// Releases a version that the snapshot has read.
    pub(crate) fn release(&self, id: &VersionId) {
        if let Needed::Unwritten(counts) = &mut *self.0.lock()
            && let Some(count) = counts.get_mut(&id.revision)
        {
            *count -= 1;
            if *count == 0 {
                counts.remove(&id.revision);
            }
        }
    }
}
