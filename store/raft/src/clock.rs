//! The time that a leader writes into commands.
//!
//! Cluster time expires history and join tokens on every node, so a leader whose
//! clock is far ahead would expire them too early for good. The wall clock is therefore trusted only while
//! the clocks of most voters agree with it, which the server checks, and only as far as it advances with
//! monotonic time. Otherwise cluster time continues from its last value at the pace of monotonic time.
//!
//! Invariants:
//! 1. Without the agreement of a majority, a command advances cluster time at most by the time that has
//!    passed plus [`CLOCK_APART_MS`].
//! 2. The first command of a cluster uses the wall clock as it is, since nothing can expire yet.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use holdfast_proto::limits::CLOCK_APART_MS;
use parking_lot::Mutex;

/// A node's wall clock, and whether it is trusted. It is trusted at the start.
pub struct Clock {
    trust: Mutex<Trust>,
}

impl Default for Clock {
    fn default() -> Self {
        let clock = Self {
            trust: Mutex::default(),
        };
        clock.trust();
        clock
    }
}

impl Clock {
    /// The clocks of most voters agree with this one.
    pub fn trust(&self) {
        self.follow(self.wall_ms());
    }

    /// The clocks of most voters show this time, whatever this one shows.
    pub fn follow(&self, time_ms: u64) {
        self.trust.lock().confirm(time_ms, Instant::now());
    }

    /// They do not agree, or this is not known.
    pub fn distrust(&self) {
        *self.trust.lock() = Trust::default();
    }

    /// The wall clock, trusted or not: milliseconds since 1970.
    pub fn wall_ms(&self) -> u64 {
        // A clock before 1970 counts as 1970.
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        let wall = since.map_or(0, |since| {
            u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
        });
        #[cfg(debug_assertions)]
        let wall = wall.saturating_add_signed(crate::faults::clock_ahead_ms());
        wall
    }

    /// The time for the next command. `cluster_ms` returns cluster time, and is called only if needed.
    pub(crate) fn now_ms(&self, cluster_ms: impl FnOnce() -> u64) -> u64 {
        let wall = self.wall_ms();
        self.trust.lock().time(wall, Instant::now(), cluster_ms)
    }
}

/// What the wall clock is compared with.
#[derive(Debug, Default)]
struct Trust {
    /// The time of most voters when it was last confirmed; `None` if they do not agree.
    confirmed: Option<Anchor>,
    /// Cluster time while the wall clock is not trusted.
    cluster: Option<Anchor>,
}

/// A time that advances with monotonic time.
#[derive(Clone, Copy, Debug)]
struct Anchor {
    time_ms: u64,
    since: Instant,
}

impl Anchor {
    fn time_at(self, now: Instant) -> u64 {
        let passed = now.saturating_duration_since(self.since).as_millis();
        let passed = u64::try_from(passed).unwrap_or(u64::MAX);
        self.time_ms.saturating_add(passed)
    }
}

impl Trust {
    fn confirm(&mut self, wall_ms: u64, now: Instant) {
        *self = Self {
            confirmed: Some(Anchor {
                time_ms: wall_ms,
                since: now,
            }),
            cluster: None,
        };
    }

    fn time(&mut self, wall_ms: u64, now: Instant, cluster_ms: impl FnOnce() -> u64) -> u64 {
        let expected = match self.confirmed {
            Some(confirmed) => confirmed.time_at(now),
            None => match cluster_ms() {
                0 => return wall_ms,
                cluster_ms => self.continue_from(cluster_ms, now),
            },
        };
        if wall_ms.abs_diff(expected) <= CLOCK_APART_MS {
            wall_ms
        } else {
            expected
        }
    }

    /// Cluster time, continued at the pace of monotonic time.
    fn continue_from(&mut self, cluster_ms: u64, now: Instant) -> u64 {
        // Cluster time was set back.
        self.cluster.take_if(|anchor| anchor.time_ms > cluster_ms);
        let continued = self.cluster.map_or(0, |cluster| cluster.time_at(now));
        if continued < cluster_ms {
            self.cluster = Some(Anchor {
                time_ms: cluster_ms,
                since: now,
            });
        }
        continued.max(cluster_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOON: u64 = 1_800_000_000_000;
    const YEAR: u64 = 365 * 24 * 60 * 60 * 1_000;

    fn later(now: Instant, ms: u64) -> Instant {
        now + Duration::from_millis(ms)
    }

    #[test]
    fn a_trusted_clock_is_used_as_it_is() {
        let (mut trust, start) = (Trust::default(), Instant::now());
        trust.confirm(NOON, start);
        assert_eq!(trust.time(NOON + 40, later(start, 50), || 7), NOON + 40);
    }

    #[test]
    fn a_jump_of_a_trusted_clock_is_ignored_until_it_is_confirmed() {
        let (mut trust, start) = (Trust::default(), Instant::now());
        trust.confirm(NOON, start);
        let soon = later(start, 1_000);
        assert_eq!(trust.time(NOON + YEAR, soon, || 7), NOON + 1_000);
        assert_eq!(trust.time(NOON - YEAR, soon, || 7), NOON + 1_000);
        // The clock is corrected, or a majority has jumped as well.
        assert_eq!(trust.time(NOON + 1_001, soon, || 7), NOON + 1_001);
        trust.confirm(NOON + YEAR, soon);
        assert_eq!(trust.time(NOON + YEAR, soon, || 7), NOON + YEAR);
    }

    #[test]
    fn without_a_trusted_clock_cluster_time_advances_with_monotonic_time() {
        let (mut trust, start) = (Trust::default(), Instant::now());
        for wall in [NOON + YEAR, NOON - YEAR, 0] {
            assert_eq!(trust.time(wall, start, || NOON), NOON);
        }
        let mut cluster = NOON;
        for step in 1..=100 {
            cluster = trust.time(NOON + YEAR, later(start, step * 100), || cluster);
        }
        assert_eq!(cluster, NOON + 10_000);
        // Another leader has advanced cluster time further.
        let now = later(start, 20_000);
        assert_eq!(
            trust.time(NOON + YEAR, now, || NOON + 60_000),
            NOON + 60_000
        );
    }

    #[test]
    fn an_untrusted_clock_is_used_if_it_is_close_to_cluster_time() {
        let (mut trust, start) = (Trust::default(), Instant::now());
        assert_eq!(trust.time(NOON + 2_000, start, || NOON), NOON + 2_000);
    }

    #[test]
    fn an_untrusted_clock_follows_a_correction() {
        let (mut trust, start) = (Trust::default(), Instant::now());
        assert_eq!(trust.time(0, start, || NOON + YEAR), NOON + YEAR);
        assert_eq!(trust.time(0, start, || NOON), NOON);
    }

    #[test]
    fn the_first_command_uses_the_clock_as_it_is() {
        let (mut trust, start) = (Trust::default(), Instant::now());
        assert_eq!(trust.time(NOON, start, || 0), NOON);
    }
}
