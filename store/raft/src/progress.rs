//! How far this node has applied its log, and how much of the log a snapshot could replace.

use std::{
    collections::VecDeque,
    sync::atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::types::LogId;

/// Updated by the state machine.
pub(crate) struct Progress {
    applied: watch::Sender<Option<LogId>>,
    /// Log bytes applied since the newest snapshot.
    log_bytes: AtomicU64,
    /// A snapshot is due when `log_bytes` exceeds this.
    snapshot_after: AtomicU64,
    snapshot_due: Notify,
    tail: Mutex<Tail>,
}

/// The newest part of the log, which is kept for members that lag. Measured in chunks.
struct Tail {
    keep_bytes: u64,
    kept_bytes: u64,
    /// Size of the chunk that is being filled.
    open_bytes: u64,
    /// Last index and size of each full chunk.
    chunks: VecDeque<(u64, u64)>,
    /// Last index before the tail.
    purgeable: Option<u64>,
}

const CHUNK_BYTES: u64 = 256 * 1024;

impl Progress {
    pub(crate) fn new(snapshot_after_bytes: u64, keep_log_bytes: u64) -> Self {
        Self {
            applied: watch::Sender::new(None),
            log_bytes: AtomicU64::new(0),
            snapshot_after: AtomicU64::new(snapshot_after_bytes),
            snapshot_due: Notify::new(),
            tail: Mutex::new(Tail {
                keep_bytes: keep_log_bytes,
                kept_bytes: 0,
                open_bytes: 0,
                chunks: VecDeque::new(),
                purgeable: None,
            }),
        }
    }

    /// The last entry applied, as it changes.
    pub(crate) fn applied(&self) -> watch::Receiver<Option<LogId>> {
        self.applied.subscribe()
    }

    /// Entries up to `last` were applied, `bytes` in the log.
    pub(crate) fn advance(&self, last: LogId, bytes: u64) {
        self.applied.send_replace(Some(last));
        let log_bytes = self.log_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if log_bytes > self.snapshot_after.load(Ordering::Relaxed) {
            self.snapshot_due.notify_one();
        }
        self.tail.lock().push(last.index, bytes);
    }

    /// The state was replaced by a snapshot that ends with `last`.
    pub(crate) fn reset(&self, last: Option<LogId>) {
        self.applied.send_replace(last);
        self.log_bytes.store(0, Ordering::Relaxed);
    }

    /// A snapshot replaces `log_bytes` of the log. The next one is due after `next_after` bytes.
    pub(crate) fn snapshot_written(&self, log_bytes: u64, next_after: u64) {
        self.log_bytes.fetch_sub(log_bytes, Ordering::Relaxed);
        self.snapshot_after.store(next_after, Ordering::Relaxed);
    }

    /// Log bytes applied since the newest snapshot.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.log_bytes.load(Ordering::Relaxed)
    }

    /// Returns when a snapshot is due.
    pub(crate) async fn snapshot_due(&self) {
        self.snapshot_due.notified().await;
    }

    /// The log may be purged up to this index, as far as a snapshot covers it.
    pub(crate) fn purgeable(&self) -> Option<u64> {
        self.tail.lock().purgeable
    }
}

impl Tail {
    fn push(&mut self, index: u64, bytes: u64) {
        self.open_bytes += bytes;
        if self.open_bytes < CHUNK_BYTES.min(self.keep_bytes) {
            return;
        }
        self.chunks.push_back((index, self.open_bytes));
        self.kept_bytes += self.open_bytes;
        self.open_bytes = 0;
        while self.kept_bytes > self.keep_bytes {
            let Some((index, bytes)) = self.chunks.pop_front() else {
                return;
            };
            self.kept_bytes -= bytes;
            self.purgeable = Some(index);
        }
    }
}

/// Tells when the state has changed, also without a new revision.
pub struct StateChanges(pub(crate) watch::Receiver<Option<LogId>>);

impl StateChanges {
    /// Returns when an entry was applied since the last call.
    pub async fn next(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending().await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn the_kept_log_is_at_most_one_chunk_longer_than_configured() {
        let progress = Progress::new(u64::MAX, 4 * CHUNK_BYTES);
        for index in 0..100 {
            progress.advance(log_id(1, index), CHUNK_BYTES / 2);
        }
        let purgeable = progress.purgeable().unwrap();
        let kept = (99 - purgeable) * CHUNK_BYTES / 2;
        assert!(
            (4 * CHUNK_BYTES..=5 * CHUNK_BYTES).contains(&kept),
            "{kept}"
        );
    }

    #[tokio::test]
    async fn a_snapshot_is_due_when_the_log_has_grown_enough() {
        let progress = Progress::new(1_000, 0);
        progress.advance(log_id(1, 1), 1_000);
        progress.advance(log_id(1, 2), 1);
        progress.snapshot_due().await;
        progress.snapshot_written(1_001, 2_000);
        assert_eq!(progress.log_bytes(), 0);
    }
}
