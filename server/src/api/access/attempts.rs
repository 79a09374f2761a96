//! Limits the failed enrolments of each address. A valid token is never delayed by the failures of others.

use std::{
    collections::HashMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// For each address: when its period began, and its failures since.
#[derive(Default)]
pub(super) struct FailedAttempts(Mutex<HashMap<Option<IpAddr>, (Instant, u32)>>);

impl FailedAttempts {
    /// Counts a failure. Returns whether the address is within its limit.
    pub(super) fn admit(&self, address: Option<IpAddr>, now: Instant) -> bool {
        let mut all = self.0.lock();
        all.retain(|_, (since, _)| now.saturating_duration_since(*since) < PERIOD);
        if all.len() >= MAX_ADDRESSES && !all.contains_key(&address) {
            return false;
        }
        let (_, failures) = all.entry(address).or_insert((now, 0));
        *failures = failures.saturating_add(1);
        *failures <= MAX_FAILURES
    }
}

const MAX_FAILURES: u32 = 10;
const PERIOD: Duration = Duration::from_secs(60);
const MAX_ADDRESSES: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_may_fail_ten_times_a_minute() {
        let (attempts, now) = (FailedAttempts::default(), Instant::now());
        let address = |last: u8| Some(IpAddr::from([192, 0, 2, last]));
        assert!((0..MAX_FAILURES).all(|_| attempts.admit(address(1), now)));
        assert!(!attempts.admit(address(1), now + PERIOD / 2));
        assert!(attempts.admit(address(2), now + PERIOD / 2));
        assert!(attempts.admit(address(1), now + PERIOD));
    }
}
