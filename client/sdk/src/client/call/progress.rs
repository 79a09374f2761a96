//! The state of a call across its attempts.

use std::time::{Duration, Instant};

use crate::{error::Failure, transport::circuit::jittered};

pub(super) struct Progress {
    pub(super) started: Instant,
    pub(super) failures: u32,
    failing_since: Option<Instant>,
    /// When an attempt failed, until the next one starts.
    pub(super) failed_at: Option<Instant>,
    pub(super) untrusted: usize,
    pub(super) may_be_applied: bool,
    pub(super) last: String,
    /// How much `last` explains.
    pub(super) weight: u8,
}

impl Progress {
    pub(super) fn new(started: Instant) -> Self {
        Self {
            started,
            failures: 0,
            failing_since: None,
            failed_at: None,
            untrusted: 0,
            may_be_applied: false,
            last: String::new(),
            weight: 0,
        }
    }

    /// The delay before the next attempt. Zero until every node was tried once, then a part of the outage so far, so
    /// that a short one is not prolonged.
    pub(super) fn pause(&mut self, nodes: usize) -> Duration {
        let outage = self
            .failing_since
            .get_or_insert_with(Instant::now)
            .elapsed();
        if (self.failures as usize) < nodes {
            Duration::ZERO
        } else {
            jittered((outage / 4).clamp(MIN_BACKOFF, MAX_BACKOFF))
        }
    }

    pub(super) fn give_up(self, in_flight: bool) -> Failure {
        let waited = self.started.elapsed();
        let last = self.last;
        if self.untrusted > 0 && !self.may_be_applied {
            Failure::Untrusted { message: last }
        } else if self.may_be_applied || in_flight {
            Failure::Unknown { waited, last }
        } else {
            Failure::Unreachable { waited, last }
        }
    }
}

const MIN_BACKOFF: Duration = Duration::from_millis(4);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
