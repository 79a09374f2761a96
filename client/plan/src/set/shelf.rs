//! The files that a node keeps, so that it can return to them without servers: the proven ones, and the last five states since.

use serde::{Deserialize, Serialize};

use super::{Digest, Files, Origin, Task};

/// A place on the shelf, by its position.
pub type Slot = usize;

/// One slot is for the proven files, and one takes a new state before the oldest is discarded.
pub const SLOTS: usize = RECENT_STATES + 2;
const RECENT_STATES: usize = 5;

/// The content of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stored {
    /// The slot holds no files.
    #[default]
    Empty,
    /// Files that lack something which was destroyed, denied or revoked, or has left the history.
    Unusable,
    /// Files that may be installed.
    Files(Files),
}

/// What the planner remembers of the files in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Label {
    /// A person has changed them, or their origin is unknown.
    Change,
    /// The service has saved them.
    Save,
    /// The set never goes further back.
    Proven,
}

#[derive(Default)]
pub(super) struct Shelf {
    slots: [Stored; SLOTS],
    /// See [`Memory::kept`](super::Memory::kept).
    pub(super) kept: Vec<(Slot, Label)>,
}

impl Shelf {
    pub(super) fn new(mut kept: Vec<(Slot, Label)>) -> Self {
        kept.retain(|(slot, _)| *slot < SLOTS);
        Self {
            kept,
            ..Self::default()
        }
    }

    /// Files from the history, or from an agent of an earlier release, get their place by their revision.
    pub(super) fn update(&mut self, slots: [Stored; SLOTS]) {
        // The executor does not know which later revisions give the same files.
        for known in std::mem::replace(&mut self.slots, slots) {
            if let Stored::Files(known) = known {
                self.extend(&known, None);
            }
        }
        for slot in (0..SLOTS).filter(|slot| slots[*slot] != Stored::Empty) {
            if self.kept.iter().all(|(known, _)| *known != slot) {
                let revision = |slot: Slot| self.get(slot).map(|files| files.revision);
                let last_newer = self
                    .kept
                    .iter()
                    .rposition(|(other, _)| revision(*other) > revision(slot));
                self.kept
                    .insert(last_newer.map_or(0, |it| it + 1), (slot, Label::Change));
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

    /// The files that may be installed, newest first.
    pub(super) fn states(&self) -> impl Iterator<Item = (Slot, &Files)> {
        let slots = self.kept.iter().map(|(slot, _)| *slot);
        slots.filter_map(|slot| Some((slot, self.get(slot)?)))
    }

    pub(super) fn find(&self, fits: impl Fn(&Files) -> bool) -> Option<&Files> {
        self.states()
            .map(|(_, files)| files)
            .find(|files| fits(files))
    }

    pub(super) fn slot_of(&self, digest: Digest) -> Option<Slot> {
        let (slot, _) = self.states().find(|(_, files)| files.digest == digest)?;
        Some(slot)
    }

    pub(super) fn proven(&self) -> Option<&Files> {
        let (slot, _) = self
            .kept
            .iter()
            .find(|(_, label)| *label == Label::Proven)?;
        self.get(*slot)
    }

    /// Does nothing unless these files are kept.
    pub(super) fn prove(&mut self, digest: Digest) {
        let proven = self.slot_of(digest);
        for (_, label) in self
            .kept
            .iter_mut()
            .filter(|(slot, _)| Some(*slot) == proven)
        {
            *label = Label::Proven;
        }
    }

    /// Fills a free slot. With a label, the files are the newest state.
    pub(super) fn keep(&mut self, origin: Origin, label: Option<Label>) -> Option<Task> {
        let free = self.slots.iter().position(|slot| *slot == Stored::Empty)?;
        self.kept.retain(|(slot, _)| *slot != free);
        self.kept.splice(..0, label.map(|label| (free, label)));
        Some(Task::Keep(free, origin))
    }

    /// A slot to which the set will not return. States after `chosen` were rejected or undone. `candidate` may become proven.
    pub(super) fn needless(
        &self,
        chosen: Option<Digest>,
        candidate: Option<Digest>,
    ) -> Option<Slot> {
        let [chosen, candidate] = [chosen, candidate].map(|it| self.slot_of(it?));
        let recent = || {
            self.filled()
                .take_while(|(_, label)| *label != Label::Proven)
        };
        let before_proof = self.filled().nth(recent().count() + 1);
        let undone = recent()
            .next()
            .filter(|(slot, _)| chosen.is_some_and(|it| it != *slot));
        // Consecutive saves are one state. The newest save stays apart, because it may be the one that fails.
        let earlier_saves =
            recent()
                .skip(1)
                .zip(recent().skip(2))
                .filter_map(|(later, earlier)| {
                    (later.1 == Label::Save && earlier.1 == Label::Save).then_some(earlier)
                });
        let mut surplus = earlier_saves.chain(recent().skip(RECENT_STATES));
        let surplus = surplus.find(|(slot, _)| Some(*slot) != candidate);
        before_proof.or(undone).or(surplus).map(|(slot, _)| slot)
    }

    pub(super) fn is_full(&self) -> bool {
        self.filled().count() >= RECENT_STATES
    }

    pub(super) fn filled(&self) -> impl Iterator<Item = (Slot, Label)> {
        let kept = self.kept.iter().copied();
        kept.filter(|(slot, _)| self.slots[*slot] != Stored::Empty)
    }

    fn get(&self, slot: Slot) -> Option<&Files> {
        match &self.slots[slot] {
            Stored::Files(files) => Some(files),
            Stored::Empty | Stored::Unusable => None,
        }
    }
}
