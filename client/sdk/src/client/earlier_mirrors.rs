//! What the mirrors of one client have learned, for those that it opens later.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;

/// Shared by all mirrors of a client.
#[derive(Default)]
pub(crate) struct EarlierMirrors {
    /// The revision of the last change that was delivered, by prefix.
    changes: Mutex<BTreeMap<Bytes, u64>>,
    /// When a mirror has waited for a quorum in vain, unless one has responded since.
    missed_quorum: Mutex<Option<Instant>>,
    /// What the embedded replica of the client knows.
    replica_lacks_quorum: OnceLock<Arc<AtomicBool>>,
}

impl EarlierMirrors {
    pub(crate) fn record_change(&self, prefix: &Bytes, revision: u64) {
        let mut changes = self.changes.lock();
        if changes.len() >= MAX_PREFIXES && !changes.contains_key(prefix) {
            changes.pop_first();
        }
        let known = changes.entry(prefix.clone()).or_default();
        *known = revision.max(*known);
    }

    /// The oldest state of a prefix that a mirror may start with, unless a quorum confirms an older one.
    pub(crate) fn min_revision(&self, prefix: &Bytes) -> u64 {
        self.changes.lock().get(prefix).copied().unwrap_or(0)
    }

    /// Forgets a change that a revert has removed.
    pub(crate) fn forget_change(&self, prefix: &Bytes) {
        self.changes.lock().remove(prefix);
    }

    pub(crate) fn record_quorum(&self) {
        *self.missed_quorum.lock() = None;
    }

    pub(crate) fn record_no_quorum(&self) {
        *self.missed_quorum.lock() = Some(Instant::now());
    }

    pub(crate) fn follow_replica(&self, lacks_quorum: Arc<AtomicBool>) {
        self.replica_lacks_quorum.get_or_init(|| lacks_quorum);
    }

    /// Whether the embedded replica knows that a wait for a quorum is in vain.
    pub(crate) fn is_quorum_absent(&self) -> bool {
        let lacks_quorum = self.replica_lacks_quorum.get();
        lacks_quorum.is_some_and(|it| it.load(Ordering::Relaxed))
    }

    /// How long a new mirror waits for a quorum. A service that opens several in turn waits only once.
    pub(crate) fn quorum_timeout(&self) -> Duration {
        match *self.missed_quorum.lock() {
            Some(at) if at.elapsed() < QUORUM_TIMEOUT => Duration::ZERO,
            _ => QUORUM_TIMEOUT,
        }
    }
}

/// Longer than a usual failover.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_PREFIXES: usize = 1024;
