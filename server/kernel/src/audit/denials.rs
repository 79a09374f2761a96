//! Decides which denied attempts are recorded, so that they cannot displace other records. The next record counts the rest.

use std::{
    collections::HashMap,
    hash::BuildHasher as _,
    time::{Duration, Instant},
};

use holdfast_model::schema::ConfigSchema;

use super::{Entry, action};

pub(super) struct Denials {
    /// When the current second began, and its records.
    second: (Instant, u32),
    /// When the current hour began, and how often each attempt was recorded in it.
    hour: (Instant, HashMap<u64, u8>),
    unrecorded: u64,
}

impl Denials {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            second: (now, 0),
            hour: (now, HashMap::new()),
            unrecorded: 0,
        }
    }

    /// Returns how many attempts were left out before this one, or `None` if this one is left out too.
    pub(super) fn admit(&mut self, entry: &Entry, now: Instant) -> Option<u64> {
        let attempt @ (_, act, target, _) = entry.attempt();
        // Clients look for schemas without being asked to.
        if act == action::RANGE && target.starts_with(ConfigSchema::PREFIX.as_bytes()) {
            return None;
        }
        if now.saturating_duration_since(self.second.0) >= Duration::from_secs(1) {
            self.second = (now, 0);
        }
        if now.saturating_duration_since(self.hour.0) >= Duration::from_hours(1) {
            self.hour = (now, HashMap::new());
        }
        let recorded = &mut self.hour.1;
        let hash = recorded.hasher().hash_one(attempt);
        if self.second.1 == PER_SECOND || recorded.get(&hash) == Some(&SAME_PER_HOUR) {
            self.unrecorded += 1;
            return None;
        }
        self.second.1 += 1;
        *recorded.entry(hash).or_default() += 1;
        Some(std::mem::take(&mut self.unrecorded))
    }
}

const PER_SECOND: u32 = 16;
/// A removed node or a revoked agent keeps trying for ever.
const SAME_PER_HOUR: u8 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(target: u32) -> Entry {
        Entry::by("client/a", "act").target(target.to_string())
    }

    #[test]
    fn denied_attempts_are_rate_limited_and_counted() {
        let start = Instant::now();
        let mut denials = Denials::new(start);
        let recorded = (0..100).filter_map(|target| denials.admit(&attempt(target), start));
        assert_eq!(recorded.count(), PER_SECOND as usize);
        let later = start + Duration::from_secs(1);
        assert_eq!(denials.admit(&attempt(0), later), Some(84));
        assert_eq!(denials.admit(&attempt(1), later), Some(0));
    }

    #[test]
    fn a_repeated_attempt_leaves_room_for_others() {
        let start = Instant::now();
        let mut denials = Denials::new(start);
        let recorded = (0..100).filter_map(|_| denials.admit(&attempt(0), start));
        assert_eq!(recorded.count(), SAME_PER_HOUR as usize);
        assert_eq!(denials.admit(&attempt(1), start), Some(97));
        let later = start + Duration::from_hours(1);
        assert_eq!(denials.admit(&attempt(0), later), Some(0));
    }
}
