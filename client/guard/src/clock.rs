//! Points in time that all processes of a machine share.

use std::{
    ops::{Add, Sub},
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// Milliseconds since the machine started, including the time for which it was suspended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BootTime(u64);

/// When a service must end, unless its lease is renewed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Deadline {
    /// The service is asked to stop.
    pub stop_at: BootTime,
    /// Its processes are killed.
    pub kill_at: BootTime,
    /// The earliest time at which the cluster may give the lease to another holder.
    pub expires_at: BootTime,
    /// Whether the cluster has confirmed it.
    pub is_confirmed: bool,
}

impl BootTime {
    /// The present.
    pub fn now() -> Self {
        let now = clock_gettime(ClockId::Boottime);
        Self(now.tv_sec.unsigned_abs() * 1_000 + now.tv_nsec.unsigned_abs() / 1_000_000)
    }

    /// The time until then; zero if it has passed.
    pub fn remaining(self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(Self::now().0))
    }

    /// Whether it is in the past.
    pub fn has_passed(self) -> bool {
        self <= Self::now()
    }

    /// Waits until then.
    pub async fn reached(self) {
        while !self.has_passed() {
            tokio::time::sleep(self.remaining().min(MAX_SLEEP)).await;
        }
    }
}

impl Add<Duration> for BootTime {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        Self(self.0.saturating_add(time.as_millis() as u64))
    }
}

impl Sub<Duration> for BootTime {
    type Output = Self;

    fn sub(self, time: Duration) -> Self {
        Self(self.0.saturating_sub(time.as_millis() as u64))
    }
}

impl Deadline {
    /// For a lease that certainly lasts for `valid_for` from `sent_at`, when its renewal was *sent*. The caller allows for
    /// clocks that differ in speed. The service gets `stop_time` to end by itself.
    pub fn new(sent_at: BootTime, valid_for: Duration, stop_time: Duration) -> Self {
        let expires_at = sent_at + valid_for;
        let kill_at = expires_at - (valid_for / 40).min(MAX_MARGIN);
        Self {
            stop_at: kill_at - stop_time,
            kill_at,
            expires_at,
            is_confirmed: true,
        }
    }
}

/// For the kernel to end the processes.
const MAX_MARGIN: Duration = Duration::from_millis(500);
/// Timers stand still while the machine is suspended.
const MAX_SLEEP: Duration = Duration::from_millis(250);
