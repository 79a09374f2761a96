//! Counts the requests of clients for keys and secrets.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Reads and writes since the node started.
#[derive(Default)]
pub(crate) struct Traffic {
    reads: AtomicU64,
    writes: AtomicU64,
}

impl Traffic {
    /// Counts a request by the path of its method, in Holdfast's or etcd's API.
    pub(crate) fn count(&self, path: &str) {
        let counter = match path.rsplit('/').next() {
            Some("Range" | "History" | "Diff" | "Reveal" | "RevealFolder") => &self.reads,
            Some(
                "Put" | "Delete" | "DeleteRange" | "Transact" | "Txn" | "Rollback" | "Approve",
            ) => &self.writes,
            _ => return,
        };
        counter.fetch_add(1, Relaxed);
    }

    pub(crate) fn reads(&self) -> u64 {
        self.reads.load(Relaxed)
    }

    pub(crate) fn writes(&self) -> u64 {
        self.writes.load(Relaxed)
    }
}
