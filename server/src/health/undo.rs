//! Which change clients have rejected, and to which revision a rollback would undo it.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_core::State;
use holdfast_proto::{KeyRange, Revision, v1};

/// Collects the rejections of one pass over the reports.
pub(super) struct Undos<'a> {
    state: &'a State,
    /// By prefix and revision in use: the revisions that have changed the prefix since.
    changes: BTreeMap<(Bytes, u64), Vec<u64>>,
}

impl<'a> Undos<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        Self {
            state,
            changes: BTreeMap::new(),
        }
    }

    /// Returns the revision of the change that a report rejects. What it was offered also counts writes to other prefixes.
    pub(super) fn note(&mut self, report: &v1::FleetReport) -> u64 {
        if report.state() != v1::FleetState::Rejected || report.offered == 0 {
            return report.offered;
        }
        let changes = self
            .changes
            .entry((report.prefix.clone(), report.revision))
            .or_insert_with(|| changes_since(self.state, report).unwrap_or_default());
        let offered = changes
            .iter()
            .copied()
            .filter(|change| *change <= report.offered);
        offered.max().unwrap_or(report.offered)
    }

    /// The newest revision that a client uses instead of a change of the prefix.
    pub(super) fn of(&self, prefix: &Bytes) -> Option<u64> {
        let mut all = self
            .changes
            .range((prefix.clone(), 0)..=(prefix.clone(), u64::MAX));
        all.rfind(|(_, changes)| !changes.is_empty())
            .map(|((_, revision), _)| *revision)
    }
}

/// `None` if the history does not have the revision in use.
fn changes_since(state: &State, report: &v1::FleetReport) -> Option<Vec<u64>> {
    let (from, to) = (
        Revision::new(report.revision)?,
        Revision::new(state.revision())?,
    );
    let differences = state
        .diff(&KeyRange::prefix(report.prefix.clone()), from, to)
        .ok()?;
    let versions = differences
        .iter()
        .flat_map(|it| state.history(it.key.as_bytes()));
    let revisions = versions.map(|version| version.revision.get());
    Some(
        revisions
            .filter(|revision| *revision > report.revision)
            .collect(),
    )
}
