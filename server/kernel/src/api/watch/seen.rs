//! Compares what a client has seen with the cluster's history, before its watch continues.
//!
//! After all nodes have returned to snapshots, they use the same revisions and terms for other writes. Only the time of a
//! version tells them apart. Invariant: only a contradiction counts; a pruned version or a lagging node is none.

use std::time::Instant;

use holdfast_core::{RESTORE_REVISION_GAP, State};
use holdfast_proto::{KeyRange, Revision, revert::version_digest, v1::WatchSeen};
use tonic::{Status, metadata::MetadataValue};

use crate::{
    access::Caller,
    api::history,
    context::{NodeContext, reverts},
    status::{FOUND, REASON, invalid},
};

/// How the client's history relates to the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum History {
    Same,
    Different,
    /// What could be compared was pruned.
    Unknown,
}

/// Returns whether the client needs a snapshot. Fails if it knows another history, until an operator accepts this one.
pub(super) async fn verify(
    context: &NodeContext,
    caller: &Caller,
    range: KeyRange,
    seen: WatchSeen,
    deadline: Instant,
) -> Result<bool, Status> {
    // Otherwise the answer would tell about keys that the caller may not read.
    if !seen.key.is_empty() && (!range.contains(&seen.key) || seen.modified > seen.revision) {
        return Err(invalid(
            "the version that was seen must be in the watched range, and not newer than the revision",
        ));
    }
    if context.read(State::revision) < seen.revision {
        context.barrier(deadline).await?;
    }
    let state = context.replica.store().view();
    let accepted_at_ms = reverts::accepted_at_ms(&state);
    let is_accepted = accepted_at_ms > seen.accepted_after_ms;
    let (revision, has_copy) = (seen.revision, seen.digest.is_some());
    match history::on_blocking_thread(move || Ok(compare(&state, &range, &seen))).await? {
        History::Same => Ok(false),
        History::Unknown => Ok(has_copy),
        History::Different if is_accepted => Ok(true),
        History::Different => {
            if context.observed.reverts.record(accepted_at_ms, revision) {
                let client = caller.author();
                tracing::warn!(%client, revision, "a client has seen a history that the cluster no longer has");
            }
            let mut status = Status::failed_precondition(format!(
                "the cluster no longer has the history that this client saw up to revision {revision}, as after a return \
                 of all nodes to snapshots; to use its present state, save what only clients have (see `kvctl status`), then accept \
                 the revert with `kvctl fleet accept-revert`"
            ));
            status.metadata_mut().insert(
                REASON,
                MetadataValue::from_static(holdfast_proto::reason::REVERTED),
            );
            status.metadata_mut().insert(FOUND, accepted_at_ms.into());
            Err(status)
        }
    }
}

/// `state` has reached the client's revision, or is the newest one. O(n) in the range and its history.
fn compare(state: &State, range: &KeyRange, seen: &WatchSeen) -> History {
    let Some(revision) = Revision::new(seen.revision) else {
        return History::Same;
    };
    if state.revision() < seen.revision {
        return History::Different;
    }
    // Whoever restores a backup has chosen the older state.
    if state.compacted().saturating_sub(seen.revision) > RESTORE_REVISION_GAP / 2 {
        return History::Unknown;
    }
    if let Some(digest) = seen.digest
        && let Ok(versions) = state.range_at(range, revision)
    {
        let digests = versions.iter().map(|version| {
            let meta = &version.meta;
            version_digest(
                version.key.as_bytes(),
                meta.revision.get(),
                meta.at.as_millis(),
            )
        });
        return same_if(digests.fold(0, u64::wrapping_add) == digest);
    }
    if has_unseen_change(state, range, seen) {
        History::Different
    } else {
        compare_newest_version(state, seen)
    }
}

/// Whether the range changed in revisions in which the client saw no change.
fn has_unseen_change(state: &State, range: &KeyRange, seen: &WatchSeen) -> bool {
    let quiet = seen.unchanged_since.saturating_add(1)..seen.revision + 1;
    if quiet.is_empty() {
        return false;
    }
    let from = quiet.start.max(state.oldest_watchable_in(range));
    let retained = state.older_changes(range, from, quiet.end, 1);
    let mut current = state.range(range);
    retained.is_ok_and(|changes| !changes.events.is_empty())
        || current.any(|(_, entry)| quiet.contains(&entry.meta.revision.get()))
}

fn compare_newest_version(state: &State, seen: &WatchSeen) -> History {
    if let Ok(key) = holdfast_proto::Key::new(&seen.key) {
        // Versions are pruned oldest first, so an older one proves that the client's was not.
        let mut versions = state.history(&seen.key).into_iter();
        if let Some(meta) = versions.find(|meta| meta.revision.get() <= seen.modified) {
            return same_if(
                (meta.revision.get(), meta.at.as_millis()) == (seen.modified, seen.at_ms),
            );
        }
        if seen.modified >= state.oldest_watchable_in(&KeyRange::single(&key)) {
            return History::Different;
        }
    }
    time_of(state, seen.modified).map_or(History::Unknown, |at_ms| same_if(at_ms == seen.at_ms))
}

/// When a recent revision was written.
pub(super) fn time_of(state: &State, revision: u64) -> Option<u64> {
    let recent = state.recent_changes(revision, 1)?;
    let change = recent
        .iter()
        .find(|change| change.revision.get() == revision)?;
    Some(change.at.as_millis())
}

fn same_if(is_equal: bool) -> History {
    if is_equal {
        History::Same
    } else {
        History::Different
    }
}

#[cfg(test)]
mod tests;
