//! The files that a node keeps, so that it can return to them without servers.

use holdfast_proto::Backoff;
use serde::{Deserialize, Serialize};

use super::{Digest, Files, Origin, Shared, Task};
use crate::time::{Clock, Retry};

/// A place on the shelf. The two beside the proven files take turns for the installed files and those before them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Slot {
    /// Has only files that are proven.
    Proven,
    /// Has recent files.
    First,
    /// Has recent files.
    Second,
}

/// The content of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stored {
    /// Nothing.
    #[default]
    Empty,
    /// Files that lack something which was destroyed, denied or revoked, or has left the history.
    Unusable,
    /// Files that may be installed.
    Files(Files),
}

#[derive(Default)]
pub(super) struct Shelf {
    slots: [Stored; 3],
    /// See [`Memory::previous`](super::Memory::previous).
    pub(super) previous: Option<Slot>,
    /// Whether the executor may still have the values of the installed files.
    has_values: bool,
    /// For copies from other slots and from the history.
    retry: Retry,
}

impl Slot {
    /// In the order of [`Event::Shelved`](super::Event::Shelved).
    pub const ALL: [Self; 3] = [Self::Proven, Self::First, Self::Second];
    const RECENT: [Self; 2] = [Self::First, Self::Second];
}

impl Shelf {
    pub(super) fn new(previous: Option<Slot>) -> Self {
        Self {
            previous,
            has_values: true,
            ..Self::default()
        }
    }

    /// The executor does not know which later revisions give the same files, also when it copies them to another slot.
    pub(super) fn update(&mut self, slots: [Stored; 3]) {
        for known in std::mem::replace(&mut self.slots, slots) {
            if let Stored::Files(known) = known {
                self.extend(&known, None);
            }
        }
    }

    pub(super) fn extend(&mut self, later: &Files, before: Option<Digest>) {
        for slot in &mut self.slots {
            if let Stored::Files(files) = slot
                && files.templates == later.templates
            {
                files.extend(later, before);
            }
        }
    }

    pub(super) fn get(&self, slot: Slot) -> Option<&Files> {
        match &self.slots[slot as usize] {
            Stored::Files(files) => Some(files),
            Stored::Empty | Stored::Unusable => None,
        }
    }

    pub(super) fn proven(&self) -> Option<&Files> {
        self.get(Slot::Proven)
    }

    /// Whether these are the files from just before the last change.
    pub(super) fn is_first_step(&self, digest: Digest) -> bool {
        let files = self.get(self.previous.unwrap_or(Slot::Proven));
        files.is_some_and(|files| files.digest == digest)
    }

    /// Files with later saves than the proven ones stay the first step back.
    pub(super) fn drop_step_before_proof(&mut self) {
        let proven = self.proven().map_or(0, |files| files.revision);
        let previous = self.previous.and_then(|slot| self.get(slot));
        if previous.is_none_or(|files| files.since <= proven) {
            self.previous = None;
        }
    }

    pub(super) fn slot_of(&self, digest: Digest) -> Option<Slot> {
        self.find(|files| files.digest == digest)
    }

    pub(super) fn find(&self, fits: impl Fn(&Files) -> bool) -> Option<Slot> {
        let mut slots = Slot::ALL.into_iter();
        slots.find(|slot| self.get(*slot).is_some_and(&fits))
    }

    /// The files of a slot, if they may replace `installed`. Nothing is used that is older than what is proven on any node.
    pub(super) fn usable(&self, slot: Slot, installed: &Files, shared: &Shared) -> Option<&Files> {
        let files = self.get(slot)?;
        let goes_back = files.digest != installed.digest && files.revision < installed.revision;
        let is_barred = goes_back && (files.is_irreversible || installed.is_irreversible);
        let proven = self.proven().map_or(0, |proven| proven.since);
        (files.revision >= proven.max(shared.proven) && !is_barred).then_some(files)
    }

    /// A slot for recent files that has none of `wanted`. That of the previous files comes last.
    pub(super) fn free_slot(&self, wanted: &[Option<Digest>]) -> Option<Slot> {
        let mut slots = Slot::RECENT;
        slots.sort_by_key(|slot| self.previous == Some(*slot));
        slots.into_iter().find(|slot| !self.serves(*slot, wanted))
    }

    /// A slot that serves no purpose any more. It may have secrets.
    pub(super) fn needless_slot(&self, wanted: &[Option<Digest>]) -> Option<Slot> {
        Slot::RECENT.into_iter().find(|slot| {
            let is_filled = self.slots[*slot as usize] != Stored::Empty;
            is_filled && self.previous != Some(*slot) && !self.serves(*slot, wanted)
        })
    }

    pub(super) fn filled_slot(&self) -> Option<Slot> {
        let mut slots = Slot::ALL.into_iter();
        slots.find(|slot| self.slots[*slot as usize] != Stored::Empty)
    }

    pub(super) fn note_values(&mut self) {
        self.has_values = true;
    }

    /// Each build of the installed files gives one attempt to keep them.
    pub(super) fn keep_installed(&mut self, slot: Slot) -> Option<Task> {
        std::mem::take(&mut self.has_values).then_some(Task::Keep(slot, Origin::Installed))
    }

    /// Fills a slot from elsewhere. The same attempt is not repeated at once, even if it seems to succeed.
    pub(super) fn copy(&mut self, clock: &Clock, slot: Slot, origin: Origin) -> Option<Task> {
        self.retry.is_due(clock).then(|| {
            self.retry.fail(clock.now, BACKOFF);
            Task::Keep(slot, origin)
        })
    }

    /// Whether the last copy has failed.
    pub(super) fn has_failed(&self) -> bool {
        self.retry.failures > 0
    }

    pub(super) fn note_success(&mut self) {
        self.retry.failures = 0;
    }

    fn serves(&self, slot: Slot, wanted: &[Option<Digest>]) -> bool {
        self.get(slot).is_some_and(|files| {
            wanted.contains(&Some(files.digest)) && self.slot_of(files.digest) == Some(slot)
        })
    }
}

const BACKOFF: Backoff = Backoff::from_millis(500, 300_000);
