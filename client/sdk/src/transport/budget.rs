//! Limits the attempts that a client adds to its calls, so that they do not keep an overloaded cluster busy.
//!
//! A call that finds no budget waits; it does not fail before its deadline.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// A token bucket. Time refills a small reserve, and successful calls earn more.
pub(crate) struct Budget {
    reserve: f64,
    /// The time that earns one attempt.
    interval: Duration,
    balance: Mutex<Balance>,
}

struct Balance {
    attempts: f64,
    at: Instant,
}

impl Budget {
    /// For attempts beside one that is slow, which the cluster is probably still working on.
    pub(crate) fn of_hedges() -> Self {
        Self::new(3.0, Duration::from_secs(3))
    }

    /// For attempts after a failure.
    pub(crate) fn of_retries() -> Self {
        Self::new(20.0, Duration::from_millis(100))
    }

    fn new(reserve: f64, interval: Duration) -> Self {
        let balance = Mutex::new(Balance {
            attempts: reserve,
            at: Instant::now(),
        });
        Self {
            reserve,
            interval,
            balance,
        }
    }

    pub(crate) fn record_success(&self) {
        let mut balance = self.balance.lock();
        balance.attempts = MAX_ATTEMPTS.min(balance.attempts + PER_SUCCESS);
    }

    /// Calls `pick` if an attempt is left, and spends that attempt if it returns something.
    pub(crate) fn spend<T>(&self, now: Instant, pick: impl FnOnce() -> Option<T>) -> Option<T> {
        let mut balance = self.balance.lock();
        let earned = (now - balance.at).div_duration_f64(self.interval);
        let refilled = self.reserve.min(balance.attempts + earned);
        balance.attempts = balance.attempts.max(refilled);
        balance.at = balance.at.max(now);
        let picked = (balance.attempts >= 1.0).then(pick)??;
        balance.attempts -= 1.0;
        Some(picked)
    }
}

const PER_SUCCESS: f64 = 0.125;
const MAX_ATTEMPTS: f64 = 100.0;

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn only_time_and_successes_earn_attempts(
            steps in vec((0..8_000_u64, prop_oneof![0..3_u32, 0..2_000_u32]), 1..30),
        ) {
            for budget in [Budget::of_hedges(), Budget::of_retries()] {
                let mut now = Instant::now();
                let drain = |now| std::iter::from_fn(|| budget.spend(now, || Some(()))).count() as f64;
                prop_assert_eq!(drain(now), budget.reserve);
                let mut unspent = 0.0;
                for &(pause_ms, successes) in &steps {
                    let pause = Duration::from_millis(pause_ms);
                    now += pause;
                    (0..successes).for_each(|_| budget.record_success());
                    budget.spend(now, || None::<()>);
                    let by_time = budget.reserve.min(pause.div_duration_f64(budget.interval));
                    let by_calls = MAX_ATTEMPTS.min(f64::from(successes) * PER_SUCCESS);
                    let spent = drain(now);
                    prop_assert!((by_time.max(by_calls).floor()..=MAX_ATTEMPTS).contains(&spent));
                    unspent += by_time + by_calls - spent;
                    prop_assert!(unspent > -0.001);
                }
            }
        }
    }
}
