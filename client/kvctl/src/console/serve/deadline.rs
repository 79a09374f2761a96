//! A time that has passed as soon as one of two clocks says so.

use std::time::{Duration, Instant, SystemTime};

#[derive(Clone, Copy)]
pub(super) struct Deadline {
    /// Holds if the clock is set back.
    monotonic: Instant,
    /// Holds if the machine is suspended.
    pub(super) wall: SystemTime,
}

impl Deadline {
    pub(super) fn after(duration: Duration) -> Self {
        Self {
            monotonic: Instant::now() + duration,
            wall: SystemTime::now() + duration,
        }
    }

    pub(super) fn has_passed(self) -> bool {
        Instant::now() >= self.monotonic || SystemTime::now() >= self.wall
    }
}
