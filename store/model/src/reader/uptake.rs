//! The rule that decides from a report whether its sender has loaded a revision.

use holdfast_proto::v1::FleetState;

use super::Progress;
use crate::report::{Item, ItemKind};

/// The parts of a report that tell what its sender has loaded.
#[derive(Debug)]
pub struct Evidence<'a, T> {
    /// What it has done with the newest revision that it knows.
    pub state: FleetState,
    /// The revision in use; 0: none.
    pub revision: u64,
    /// A revision that is not in use, or only in part; 0: none.
    pub offered: u64,
    /// Its files, and the results of its hook and its checks.
    pub items: &'a [T],
}

/// How far a reader has come with a revision, and what holds it back.
#[derive(Debug, PartialEq, Eq)]
pub enum Uptake<'a, T> {
    /// It has older values.
    Missing,
    /// It has refused the revision, or has gone back from it.
    Rejected,
    /// It has the values, but its hook, health check or probe has yet to end with them.
    Unchecked,
    /// It has the values, and this item has failed.
    Failed(&'a T),
    /// It has loaded the values, and has no health check or probe.
    Loaded,
    /// It has loaded the values, and has passed its health check or probe with them.
    Healthy,
}

impl<'a, T: Item> Evidence<'a, T> {
    /// A reader has loaded a revision if it has the values, has run its hook, and has passed its health check or probe if it
    /// has one. A spare reports none of these, so its installed files suffice.
    pub fn uptake(&self, revision: u64) -> Uptake<'a, T> {
        let says = |kind: ItemKind<'_>| kind.is_in(self.items);
        let is_refusing = self.state == FleetState::Rejected && self.offered >= revision.max(1);
        // An agent also reports the revision of files that it has installed in part, or that it tries once more.
        let doubts_installed = self.offered <= self.revision || says(ItemKind::Incomplete);
        if is_refusing && (self.revision < revision || doubts_installed) {
            return Uptake::Rejected;
        }
        if self.revision < revision || says(ItemKind::Incomplete) {
            return Uptake::Missing;
        }
        let awaits_check = says(ItemKind::HealthUnchecked);
        // A failed check beside that mark was of earlier values.
        let is_outdated = |item: &T| awaits_check && ItemKind::Health.matches(item);
        let mut items = self.items.iter();
        match items.find(|item| item.has_failed() && !is_outdated(item)) {
            Some(item) => Uptake::Failed(item),
            None if awaits_check || says(ItemKind::HookNotRun) => Uptake::Unchecked,
            None if says(ItemKind::Health) || says(ItemKind::Served) => Uptake::Healthy,
            None => Uptake::Loaded,
        }
    }
}

impl<T> Uptake<'_, T> {
    /// The same without the reason.
    pub fn progress(&self) -> Progress {
        match self {
            Self::Missing | Self::Unchecked | Self::Failed(_) => Progress::Pending,
            Self::Rejected => Progress::Rejected,
            Self::Loaded => Progress::Loaded,
            Self::Healthy => Progress::Healthy,
        }
    }
}
