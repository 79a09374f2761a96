//! Limits how often a task handles a whole prefix, without delaying occasional changes.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// A token bucket: [`BURST`] rounds at once, then one in each interval.
pub(crate) struct RateLimit {
    interval: Duration,
    /// When the bucket will be full again.
    full_at: Instant,
}

impl RateLimit {
    pub(crate) fn new(interval: Duration) -> Self {
        let full_at = Instant::now();
        Self { interval, full_at }
    }

    /// Returns when the next round may begin.
    pub(crate) async fn wait(&mut self) {
        let (now, capacity) = (Instant::now(), self.interval * BURST);
        self.full_at = self.full_at.max(now) + self.interval;
        if self.full_at > now + capacity {
            sleep_until(self.full_at - capacity).await;
        }
    }
}

const BURST: u32 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_rounds_beyond_a_burst_wait_and_a_pause_restores_it() {
        let interval = Duration::from_secs(1);
        let mut limit = RateLimit::new(interval);
        for _ in 0..2 {
            let began = Instant::now();
            for _ in 0..BURST + 3 {
                limit.wait().await;
            }
            assert_eq!(began.elapsed(), interval * 3);
            tokio::time::advance(interval * 1_000).await;
        }
    }
}
