//! The numbers that clients of Vault see for revisions.
//!
//! Clients in C# and Java hold a version in 32 bits with a sign, and some ignore a version that is not higher than the last one.
//! Revisions fit neither need: a recovery raises them far beyond 32 bits, and a revert lowers them. So versions count on with the
//! revisions, and skip ahead wherever history was lost.

use std::sync::Arc;

use crate::{Timestamp, v1::VersionSkip};

/// How a cluster numbers its revisions. A clone is O(1).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FolderVersions(Arc<[VersionSkip]>);

impl FolderVersions {
    /// The latest skips, oldest first.
    pub fn skips(&self) -> &[VersionSkip] {
        &self.0
    }

    /// The last skip up to a revision.
    pub fn last_skip(&self, revision: u64) -> Option<&VersionSkip> {
        self.0.iter().rfind(|skip| skip.revision <= revision)
    }

    /// The version of a revision. Only 0 becomes 0.
    pub fn of(&self, revision: u64) -> u64 {
        wrap(match self.last_skip(revision) {
            Some(skip) => skip.version + (revision - skip.revision),
            None => revision,
        })
    }

    /// The revision that has this version, if it is since the last skip or before the first one.
    pub fn revision_of(&self, version: u64, newest: u64) -> Option<u64> {
        let since = newest.checked_sub((self.of(newest) + MAX - wrap(version)) % MAX);
        let mut candidates = since.into_iter().chain([version]);
        candidates.find(|revision| *revision <= newest && self.of(*revision) == version)
    }

    /// Makes `revision` continue above the versions of all that may have followed `known`, the last revision that is left.
    ///
    /// Nothing tells how often history was lost since `known`, so the version follows the clock, which is faster than the writes of
    /// most clusters. A gap on top of that would put it ahead of the clock, and of the next skip.
    #[must_use]
    pub fn skipped(&self, known: u64, revision: u64, at: Timestamp) -> Self {
        let by_time = at.as_millis().saturating_sub(EPOCH_MS) / MS_PER_VERSION;
        let version = match (self.of(known), by_time.min(MAX_BY_TIME)) {
            (last, by_time) if last < by_time => by_time,
            (last, _) => wrap(last + GAP),
        };
        let skip = VersionSkip {
            revision,
            version,
            at_ms: at.as_millis(),
        };
        let kept = &self.0[self.0.len().saturating_sub(MAX_SKIPS - 1)..];
        Self(kept.iter().copied().chain([skip]).collect())
    }
}

impl From<Vec<VersionSkip>> for FolderVersions {
    fn from(skips: Vec<VersionSkip>) -> Self {
        Self(skips.into())
    }
}

/// Above [`MAX`], the numbers begin again at 1.
fn wrap(number: u64) -> u64 {
    number.checked_sub(1).map_or(0, |before| before % MAX + 1)
}

const MAX: u64 = i32::MAX as u64;
/// For a cluster that writes faster than the clock counts, or whose clock is behind.
const GAP: u64 = 1_000_000;
/// September 2026.
const EPOCH_MS: u64 = 1_790_000_000_000;
const MS_PER_VERSION: u64 = 250;
/// Reached in 2042. A wrong clock must not use up the versions.
const MAX_BY_TIME: u64 = 2_000_000_000;
const MAX_SKIPS: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    const RECOVERED: u64 = 179_834_853_187_203;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_millis(1_800_000_000_000 + seconds * 1_000)
    }

    #[test]
    fn versions_fit_into_31_bits_and_lead_back_to_their_revisions() {
        let plain = FolderVersions::default();
        assert_eq!([0, 1, MAX, MAX + 1].map(|it| plain.of(it)), [0, 1, MAX, 1]);
        for versions in [plain.clone(), plain.skipped(7, RECOVERED, at(0))] {
            for revision in [1, MAX, MAX + 1, RECOVERED, RECOVERED + 5] {
                for later in [0, 1, MAX - 1] {
                    let found = versions.revision_of(versions.of(revision), revision + later);
                    assert_eq!(found, Some(revision));
                }
            }
        }
        assert_eq!(plain.revision_of(8, 7), None);
    }

    #[test]
    fn each_loss_of_history_continues_above_the_versions_before_it() {
        let backup = FolderVersions::default();
        let first = backup.skipped(500, RECOVERED, at(0));
        assert!(first.of(RECOVERED) > backup.of(900_000));
        assert_eq!(first.of(500), 500);

        let same_backup = backup.skipped(500, RECOVERED * 2, at(60));
        assert!(same_backup.of(RECOVERED * 2) > first.of(RECOVERED + 200));

        let later_backup =
            [120, 180].map(|time| first.skipped(RECOVERED + 5, RECOVERED * 3, at(time)));
        let older_backup = backup.skipped(500, RECOVERED * 3, at(240));
        let versions = [&later_backup[0], &later_backup[1], &older_backup];
        let versions = versions.map(|it| it.of(RECOVERED * 3));
        assert!(versions.is_sorted_by(|one, next| one + 200 < *next));

        let unset_clock = first.skipped(RECOVERED + 5, RECOVERED + 6, Timestamp::default());
        assert!(unset_clock.of(RECOVERED + 6) > first.of(RECOVERED + 900_000));
    }

    #[test]
    fn a_wrong_clock_leaves_versions_for_later_writes() {
        let skipped = FolderVersions::default().skipped(1, 2, at(3_000_000_000));
        assert!(skipped.of(100_000_000) > skipped.of(2));
    }
}
