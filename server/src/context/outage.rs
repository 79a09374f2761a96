//! Since when this node's own reads or writes have not succeeded.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Updated by [`crate::tasks::quorum`].
#[derive(Default)]
pub(crate) struct Outage {
    pub(crate) reads: Probe,
    pub(crate) writes: Probe,
}

/// The start of the first attempt after the last success. An attempt that hangs counts like one that failed.
#[derive(Default)]
pub(crate) struct Probe(Mutex<Option<Instant>>);

impl Outage {
    /// Describes an outage that is longer than a failover.
    pub(crate) fn problem(&self) -> Option<String> {
        let (what, time) = match (self.reads.failing(), self.writes.failing()) {
            (Some(reads), Some(writes)) => ("writes and linearizable reads", reads.max(writes)),
            (Some(reads), None) => ("linearizable reads", reads),
            (None, writes) => ("writes", writes?),
        };
        Some(format!("{what} have failed for {} s", time.as_secs()))
    }
}

impl Probe {
    pub(crate) fn attempt(&self) {
        self.0.lock().get_or_insert_with(Instant::now);
    }

    pub(crate) fn succeeded(&self) {
        *self.0.lock() = None;
    }

    /// How long the attempts have had no success; zero after one.
    pub(crate) fn waited(&self) -> Duration {
        self.0
            .lock()
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn failing(&self) -> Option<Duration> {
        Some(self.waited()).filter(|time| *time >= MIN_OUTAGE)
    }
}

/// With the intervals of probes and findings, metrics show an outage within 10 s.
const MIN_OUTAGE: Duration = Duration::from_secs(4);
