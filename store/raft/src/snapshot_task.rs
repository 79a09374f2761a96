//! Writes snapshots and purges the log behind them.
//!
//! A snapshot is due when the log has grown by more than a fixed size, and by more than the size of the last
//! snapshot, so snapshots never write more than the log does. The log is purged only up to a snapshot that
//! is on disk, and its newest part is kept for members that lag slightly.

use std::{sync::Arc, time::Duration};

use holdfast_disk::{Log, Store};
use tokio::sync::{mpsc, oneshot};

use crate::{
    errors::SnapshotError,
    progress::Progress,
    snapshot::{until_rebuilt, write},
    types::{Fatal, Raft},
};

/// Pause after a failed attempt.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Longest wait until consensus has registered a snapshot.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(5);

/// A request for a snapshot, answered with its last log index.
pub(crate) type Request = oneshot::Sender<Result<u64, SnapshotError>>;

pub(crate) struct SnapshotTask {
    pub(crate) raft: Raft,
    pub(crate) progress: Arc<Progress>,
    pub(crate) log: Log,
    pub(crate) store: Store,
    pub(crate) after_bytes: u64,
    pub(crate) requests: mpsc::Receiver<Request>,
}

impl SnapshotTask {
    /// Runs until the replica stops.
    pub(crate) async fn run(mut self) {
        loop {
            let request = tokio::select! {
                request = self.requests.recv() => match request {
                    Some(request) => Some(request),
                    None => return,
                },
                () = self.progress.snapshot_due() => None,
            };
            let outcome = self.take_snapshot().await;
            match (&outcome, request) {
                (_, Some(request)) => drop(request.send(outcome)),
                (Err(SnapshotError::Stopped { .. }), None) => return,
                (Err(error), None) => {
                    tracing::warn!("{error}; the next attempt follows in {RETRY_DELAY:?}");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                (Ok(index), None) => tracing::debug!(index, "snapshot written"),
            }
        }
    }

    /// Writes a snapshot, purges the log, and returns the snapshot's last log index.
    async fn take_snapshot(&mut self) -> Result<u64, SnapshotError> {
        if let Err(full) = self.log.admit(0) {
            let why = full.to_string();
            return Err(SnapshotError::Write { why });
        }
        until_rebuilt(&self.store).await;
        let log_bytes = self.progress.log_bytes();
        let (meta, job) = self
            .raft
            .with_state_machine(|machine| {
                let prepared = machine.prepare_snapshot();
                Box::pin(async move { prepared })
            })
            .await
            .map_err(stopped)?;
        let Some(last) = meta.last_log_id else {
            return Err(SnapshotError::Empty);
        };
        let file = write(job).await.map_err(|error| SnapshotError::Write {
            why: error.to_string(),
        })?;
        self.progress
            .snapshot_written(log_bytes, self.after_bytes.max(file.bytes));
        self.raft
            .with_state_machine(move |machine| {
                machine.snapshot_written(meta, file);
                Box::pin(async {})
            })
            .await
            .map_err(stopped)?;
        self.raft.trigger().snapshot().await.map_err(stopped)?;
        let mut registered = self.raft.watch_snapshot_progress();
        // After a timeout the log is purged with the next snapshot.
        let end = Some(last);
        let registered = registered.wait_until_ge(&end);
        drop(tokio::time::timeout(REGISTER_TIMEOUT, registered).await);
        if let Some(end) = self.progress.purgeable() {
            let upto = end.min(last.index);
            self.raft.trigger().purge_log(upto).await.map_err(stopped)?;
        }
        Ok(last.index)
    }
}

fn stopped(fatal: Fatal) -> SnapshotError {
    SnapshotError::Stopped {
        why: fatal.to_string(),
    }
}
