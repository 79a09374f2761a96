//! Snapshots as consensus handles them.
//!
//! Consensus stops the node when building a snapshot fails. Therefore the [`SnapshotTask`] writes a snapshot
//! first, and consensus is told of it when it is on disk.
//!
//! [`SnapshotTask`]: crate::snapshot_task::SnapshotTask

use std::{io, sync::Arc, time::Duration};

use holdfast_disk::{HistoryStatus, IncomingSnapshot, SnapshotFile, SnapshotJob, Store};
use openraft::RaftSnapshotBuilder;
use parking_lot::Mutex;

use crate::{
    background::run_in_background,
    types::{Snapshot, SnapshotMeta, Types},
};

/// The contents of a snapshot.
pub(crate) enum SnapshotData {
    /// A snapshot of this node.
    File(SnapshotFile),
    /// Received from a leader, not installed yet.
    Received(IncomingSnapshot),
}

/// The newest snapshot and its description.
#[derive(Clone, Default)]
pub(crate) struct NewestSnapshot(Arc<Mutex<Option<(SnapshotMeta, SnapshotFile)>>>);

impl NewestSnapshot {
    pub(crate) fn get(&self) -> Option<(SnapshotMeta, SnapshotFile)> {
        self.0.lock().clone()
    }

    pub(crate) fn replace(&self, meta: SnapshotMeta, file: SnapshotFile) {
        *self.0.lock() = Some((meta, file));
    }

    /// Replaces the snapshot unless it is newer.
    pub(crate) fn advance(&self, meta: SnapshotMeta, file: SnapshotFile) {
        let mut newest = self.0.lock();
        let known = newest.as_ref().and_then(|(meta, _)| meta.last_log_id);
        if meta.last_log_id >= known {
            *newest = Some((meta, file));
        }
    }
}

/// Provides a snapshot to consensus.
pub(crate) enum SnapshotBuilder {
    /// Already on disk.
    Written(SnapshotMeta, SnapshotFile),
    /// Still to be written.
    Job(SnapshotMeta, Option<SnapshotJob>, NewestSnapshot),
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let (meta, file) = match self {
            Self::Written(meta, file) => (meta.clone(), file.clone()),
            Self::Job(meta, job, newest) => {
                let job = job
                    .take()
                    .ok_or_else(|| io::Error::other("this snapshot was already written"))?;
                let file = write(job).await?;
                newest.advance(meta.clone(), file.clone());
                (meta.clone(), file)
            }
        };
        Ok(Snapshot {
            meta,
            snapshot: SnapshotData::File(file),
        })
    }
}

/// Returns when the version history is not being rebuilt. A snapshot needs it, and each start checks it.
pub(crate) async fn until_rebuilt(store: &Store) {
    while matches!(store.history_status(), HistoryStatus::Rebuilding { .. }) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Writes a snapshot on a background thread.
pub(crate) async fn write(job: SnapshotJob) -> Result<SnapshotFile, io::Error> {
    run_in_background("snapshot", move || job.write())
        .await?
        .map_err(io::Error::other)
}

const POLL_INTERVAL: Duration = Duration::from_millis(10);
