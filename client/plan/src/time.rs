//! Time, as the executor or the simulation tells it.

use std::{cell::Cell, ops::Add, time::Duration};

use holdfast_proto::Backoff;

/// The time since some origin. It never runs backwards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(pub Duration);

/// The present time. It notes the earliest later time that anyone asks about, so that no decision needs a timer of its own.
pub(crate) struct Clock {
    pub(crate) now: Time,
    next: Cell<Option<Time>>,
}

/// When something that has failed is tried again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Retry {
    pub(crate) failures: u32,
    at: Time,
}

impl Time {
    pub(crate) fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(duration))
    }
}

impl Clock {
    pub(crate) fn new(now: Time) -> Self {
        Self {
            now,
            next: Cell::new(None),
        }
    }

    pub(crate) fn has_reached(&self, time: Time) -> bool {
        if time > self.now && self.next.get().is_none_or(|next| time < next) {
            self.next.set(Some(time));
        }
        time <= self.now
    }

    /// When an answer of [`Self::has_reached`] changes.
    pub(crate) fn next(&self) -> Option<Time> {
        self.next.get()
    }
}

impl Retry {
    pub(crate) fn fail(&mut self, now: Time, backoff: Backoff) {
        self.at = now + backoff.pause(self.failures);
        self.failures = self.failures.saturating_add(1);
    }

    pub(crate) fn is_due(&self, clock: &Clock) -> bool {
        clock.has_reached(self.at)
    }
}
