//! Counts the requests of clients for keys and secrets.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Reads and writes since the node started.
#[derive(Default)]
pub(crate) struct Traffic {
    reads: AtomicU64,
    writes: AtomicU64,
}

/// What a request does with keys or secrets.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Read,
    Write,
}

impl Traffic {
    pub(crate) fn count(&self, kind: Option<Kind>) {
        let counter = match kind {
            Some(Kind::Read) => &self.reads,
            Some(Kind::Write) => &self.writes,
            None => return,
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
