//! For how long this node has led a working cluster without a break.
//!
//! Instances can neither load values nor report while the cluster has no leader, hangs or cannot write. So no limit that blames
//! an instance for being late counts the time before the end of the latest break, even if that was before the rollout began.

use std::time::{Duration, Instant};

/// The default is that of a node that has never led.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attendance(Option<Stretch>);

#[derive(Clone, Copy, Debug)]
struct Stretch {
    since: Instant,
    latest: Instant,
}

impl Attendance {
    /// How often the leader of a working cluster has to [confirm](Self::confirm) that.
    pub(super) const INTERVAL: Duration = Duration::from_secs(1);

    pub(super) fn confirm(&mut self, now: Instant) {
        self.0 = Some(Stretch {
            since: self.unbroken_since(now).unwrap_or(now),
            latest: now,
        });
    }

    pub(super) fn length_ms(self, now: Instant) -> u64 {
        let length = now - self.unbroken_since(now).unwrap_or(now);
        u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
    }

    fn unbroken_since(self, now: Instant) -> Option<Instant> {
        let stretch = self.0.filter(|it| now - it.latest < BREAK)?;
        Some(stretch.since)
    }
}

/// The limits have room for shorter breaks.
const BREAK: Duration = Duration::from_secs(10);
