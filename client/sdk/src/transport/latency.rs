//! How long responses usually take, so that a slow cluster is not taken for a frozen node and asked everything twice.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// A moving average, in whole milliseconds so that fast responses cause no writes.
#[derive(Default)]
pub(crate) struct Latency(AtomicU64);

impl Latency {
    /// After how long a node counts as silent.
    pub(crate) fn hedge_after(&self, at_least: Duration) -> Duration {
        at_least.max(Duration::from_millis(self.0.load(Relaxed) * 2))
    }

    /// Records a response. A single slow one, as in a failover, does not raise the delay above `at_least`.
    pub(crate) fn record(&self, took: Duration, at_least: Duration) {
        let took = took.min(self.hedge_after(at_least).saturating_mul(2));
        let before = self.0.load(Relaxed);
        let average = (before * 3 + took.as_millis() as u64) / 4;
        if average != before {
            self.0.store(average, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_follows_lasting_slowness_only() {
        let (latency, ms) = (Latency::default(), Duration::from_millis);
        let after = |count, took| {
            (0..count).for_each(|_| latency.record(ms(took), ms(300)));
            latency.hedge_after(ms(300))
        };
        assert_eq!(after(1, 5_000), ms(300));
        assert!(after(5, 1_200) > ms(1_200));
        assert_eq!(after(10, 1), ms(300));
    }
}
