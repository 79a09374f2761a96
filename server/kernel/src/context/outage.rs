//! Since when this node's own reads or writes have not succeeded.

use std::time::Duration;

use holdfast_raft::BarrierError;
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};
use tonic::Status;

use crate::status;

/// Updated by [`crate::tasks::quorum`].
#[derive(Default)]
pub struct Outage {
    pub(crate) reads: Probe,
    pub(crate) writes: Probe,
    /// The cluster goes on without this node, whose disk is full.
    is_left_behind: watch::Sender<bool>,
}

/// The start of the first attempt after the last success. An attempt that hangs counts like one that failed.
#[derive(Default)]
pub(crate) struct Probe(Mutex<Option<Instant>>);

impl Outage {
    pub(crate) fn set_left_behind(&self, now: bool) {
        self.is_left_behind
            .send_if_modified(|known| std::mem::replace(known, now) != now);
    }

    /// Fails while a full disk keeps this node from receiving changes.
    pub fn check_following(&self) -> Result<(), Status> {
        if *self.is_left_behind.borrow() {
            Err(status::not_confirmed(&BarrierError::DiskFull))
        } else {
            Ok(())
        }
    }

    /// Returns when [`Self::check_following`] fails. Clients that wait for a change must then use another node.
    pub async fn left_behind(&self) -> Status {
        drop(self.is_left_behind.subscribe().wait_for(|is| *is).await);
        status::not_confirmed(&BarrierError::DiskFull)
    }

    /// Why a read has failed. A deadline that ends before the leader's answer must not hide a full disk.
    pub(crate) fn explain(&self, error: &BarrierError) -> Status {
        match (error, self.check_following()) {
            (BarrierError::NoQuorum { .. }, Err(disk_full)) => disk_full,
            _ => status::not_confirmed(error),
        }
    }

    /// Describes an outage that is longer than a failover.
    pub fn problem(&self) -> Option<String> {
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
