//! For how long the leader has attended a rollout without a break.
//!
//! Instances can neither load values nor report while the cluster has no leader, hangs or cannot write. So no limit that blames
//! an instance for being late counts the time before the end of the latest break.

use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug)]
pub(super) struct Attendance {
    since: Instant,
    latest: Instant,
}

impl Attendance {
    /// `previous` is that of the leader's previous look at the rollout, unless a write has failed then.
    pub(super) fn at(now: Instant, previous: Option<Self>) -> Self {
        let unbroken = previous.filter(|it| now - it.latest < BREAK);
        Self {
            since: unbroken.map_or(now, |it| it.since),
            latest: now,
        }
    }

    pub(super) fn length_ms(self) -> u64 {
        u64::try_from((self.latest - self.since).as_millis()).unwrap_or(u64::MAX)
    }
}

/// The limits have room for shorter breaks.
const BREAK: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn only_the_time_since_the_latest_break_counts(pauses_ms in vec(0..15_000_u64, 0..20)) {
            let mut now = Instant::now();
            let mut attendance = Attendance::at(now, None);
            for pause_ms in &pauses_ms {
                now += Duration::from_millis(*pause_ms);
                attendance = Attendance::at(now, Some(attendance));
            }
            let unbroken = pauses_ms.iter().rev().take_while(|pause_ms| **pause_ms < 10_000);
            prop_assert_eq!(attendance.length_ms(), unbroken.sum::<u64>());
        }
    }
}
