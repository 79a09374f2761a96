//! How long the recent writes to the log took.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// The end and the duration of the last writes.
#[derive(Default)]
pub(super) struct SyncTimes(VecDeque<(Instant, Duration)>);

impl SyncTimes {
    pub(super) fn record(&mut self, begun: Instant, ended: Instant) {
        if self.0.len() == MAX_SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back((ended, ended - begun));
    }

    /// `None` if there were too few recent writes.
    pub(super) fn median(&self, now: Instant) -> Option<Duration> {
        let recent = self.0.iter().filter(|(at, _)| now - *at < MAX_AGE);
        let mut times: Vec<Duration> = recent.map(|(_, took)| *took).collect();
        times.sort_unstable();
        (times.len() >= MIN_SAMPLES).then(|| times[times.len() / 2])
    }
}

const MIN_SAMPLES: usize = 5;
const MAX_SAMPLES: usize = 32;
const MAX_AGE: Duration = Duration::from_secs(10 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_ignores_single_and_old_slow_writes() {
        let (fast, slow) = (Duration::from_millis(1), Duration::from_secs(1));
        let (mut times, now) = (SyncTimes::default(), Instant::now());
        times.record(now, now + slow);
        assert_eq!(times.median(now), None);
        (0..100).for_each(|_| times.record(now, now + fast));
        times.record(now, now + slow);
        assert_eq!(times.median(now), Some(fast));
        (0..20).for_each(|_| times.record(now, now + slow));
        assert_eq!(times.median(now), Some(slow));
        assert_eq!(times.median(now + 2 * MAX_AGE), None);
    }
}
