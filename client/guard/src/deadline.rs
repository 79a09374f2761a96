//! The time at which a service must have ended.

use std::time::Duration;

use holdfast_os::BootTime;
use serde::{Deserialize, Serialize};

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
