//! A circuit breaker: avoids a failing node and probes it with one call at a time.
//!
//! A failure opens the circuit for a period that doubles with each further failure, with jitter, so
//! that clients do not retry in step. After that period one call passes as the probe, and others
//! stay away while it runs. A success closes the circuit.
//!
//! Lock-free: a call through a closed circuit costs one atomic load. Times are milliseconds on the
//! caller's clock.

use std::{
    sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use holdfast_proto::Backoff;
use rand::RngExt as _;

#[derive(Default)]
pub(crate) struct CircuitBreaker {
    /// Failures since the last success.
    failures: AtomicU32,
    /// 0: closed.
    open_until_ms: AtomicU64,
    failed_at_ms: AtomicU64,
    succeeded_at_ms: AtomicU64,
}

/// The kind of a failure; it determines how long the circuit stays open.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FailureKind {
    /// Connection refused or broken. A retry is cheap.
    Unreachable,
    /// No response. A retry may cost a call its whole hedging delay.
    Timeout,
}

impl CircuitBreaker {
    /// Whether a call may pass now. Takes no probe slot.
    pub(crate) fn allows(&self, now_ms: u64) -> bool {
        self.open_until_ms.load(Relaxed) <= now_ms
    }

    /// Lets a call pass. In an open circuit whose period is over, this call is the probe and takes
    /// the only slot.
    pub(crate) fn try_acquire(&self, now_ms: u64) -> bool {
        let until = self.open_until_ms.load(Relaxed);
        if until == 0 {
            return true;
        }
        let probe_until = now_ms + PROBE_TIMEOUT.as_millis() as u64;
        until <= now_ms
            && self
                .open_until_ms
                .compare_exchange(until, probe_until, Relaxed, Relaxed)
                .is_ok()
    }

    /// Records a success and closes the circuit. Returns whether it was open.
    pub(crate) fn record_success(&self, now_ms: u64) -> bool {
        self.succeeded_at_ms.store(now_ms, Relaxed);
        self.close()
    }

    /// Returns whether it was open.
    pub(crate) fn close(&self) -> bool {
        let was_open = self.open_until_ms.load(Relaxed) != 0;
        if was_open {
            self.failures.store(0, Relaxed);
            self.open_until_ms.store(0, Relaxed);
        }
        was_open
    }

    /// Records the failure of a call that started at `began_ms`. Calls that started before the
    /// latest failure count as the same one.
    pub(crate) fn record_failure(&self, kind: FailureKind, began_ms: u64, now_ms: u64) {
        let failed_at = self.failed_at_ms.load(Relaxed);
        let is_new = self.failures.load(Relaxed) == 0 || began_ms >= failed_at;
        let first = is_new
            && self
                .failed_at_ms
                .compare_exchange(failed_at, now_ms.max(1), Relaxed, Relaxed)
                .is_ok();
        if first {
            let before = self.failures.fetch_add(1, Relaxed).min(8);
            let (shortest, longest) = kind.open_period();
            let pause = jittered(Backoff::new(shortest, longest).pause(before));
            let until = now_ms + pause.as_millis() as u64;
            self.open_until_ms.store(until.max(1), Relaxed);
        }
    }

    /// Whether there was a success after `then_ms`.
    pub(crate) fn succeeded_since(&self, then_ms: u64) -> bool {
        self.succeeded_at_ms() > then_ms
    }

    pub(crate) fn succeeded_at_ms(&self) -> u64 {
        self.succeeded_at_ms.load(Relaxed)
    }

    /// When the next probe is allowed; 0: the circuit is closed.
    pub(crate) fn open_until_ms(&self) -> u64 {
        self.open_until_ms.load(Relaxed)
    }
}

impl FailureKind {
    /// The shortest and the longest open period.
    fn open_period(self) -> (Duration, Duration) {
        match self {
            Self::Unreachable => (Duration::from_millis(50), Duration::from_secs(2)),
            Self::Timeout => (Duration::from_secs(1), Duration::from_secs(8)),
        }
    }
}

/// A random duration between half of `pause` and `pause`.
pub fn jittered(pause: Duration) -> Duration {
    pause.mul_f64(rand::rng().random_range(0.5..1.0))
}

/// How long a probe keeps its slot. Its caller may have been cancelled.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_the_open_period_one_call_is_the_probe() {
        let circuit = CircuitBreaker::default();
        assert!(circuit.try_acquire(5) && circuit.try_acquire(5));
        circuit.record_failure(FailureKind::Timeout, 5, 300);
        assert!(!circuit.try_acquire(301), "the circuit is open");
        let later = circuit.open_until_ms();
        assert!((800..=1300).contains(&later), "{later}");
        assert!(circuit.allows(later));
        assert!(circuit.try_acquire(later), "the probe");
        assert!(!circuit.try_acquire(later), "one probe at a time");
        assert!(circuit.record_success(later + 1), "the circuit was open");
        assert!(circuit.try_acquire(later + 1) && circuit.try_acquire(later + 1));
    }

    #[test]
    fn an_abandoned_probe_is_followed_by_another() {
        let circuit = CircuitBreaker::default();
        circuit.record_failure(FailureKind::Timeout, 1, 2);
        let later = circuit.open_until_ms();
        assert!(circuit.try_acquire(later) && !circuit.try_acquire(later + 1));
        assert!(circuit.try_acquire(later + PROBE_TIMEOUT.as_millis() as u64));
    }

    #[test]
    fn open_periods_double_with_each_failure_up_to_a_limit() {
        for (kind, first, longest) in [
            (FailureKind::Unreachable, 50, 2_000),
            (FailureKind::Timeout, 1_000, 8_000),
        ] {
            let circuit = CircuitBreaker::default();
            let (mut now, mut most) = (1_000, first);
            for _ in 0..12 {
                circuit.record_failure(kind, now, now);
                let pause = circuit.open_until_ms() - now;
                assert!((most / 2..=most).contains(&pause), "{pause} of {most}");
                now = circuit.open_until_ms();
                most = (most * 2).min(longest);
            }
        }
    }

    #[test]
    fn failures_of_concurrent_calls_count_once() {
        let circuit = CircuitBreaker::default();
        for _ in 0..64 {
            circuit.record_failure(FailureKind::Timeout, 10, 310);
        }
        assert!(circuit.open_until_ms() <= 1_310);
        circuit.record_success(400);
        // A failure of an old call still counts if the circuit is closed.
        circuit.record_failure(FailureKind::Timeout, 10, 500);
        assert!(!circuit.allows(501));
    }
}
