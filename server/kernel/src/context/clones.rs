//! The clones that this node has refused recently.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use holdfast_proto::v1;
use parking_lot::Mutex;

/// Location and time of the last attempt, by the name of the member.
#[derive(Default)]
pub(crate) struct RefusedClones(Mutex<BTreeMap<String, (String, Instant)>>);

impl RefusedClones {
    /// Returns whether this is news: a service manager repeats the attempt every second.
    pub(crate) fn add(&self, name: &str, location: &str, now: Instant) -> bool {
        let earlier = self
            .0
            .lock()
            .insert(name.to_owned(), (location.to_owned(), now));
        earlier.is_none_or(|(_, at)| now - at >= KEPT)
    }

    pub(crate) fn recent(&self, now: Instant) -> Vec<v1::RefusedClone> {
        let all = self.0.lock().clone().into_iter();
        all.filter(|(_, (_, at))| now - *at < KEPT)
            .map(|(name, (location, _))| v1::RefusedClone { name, location })
            .collect()
    }
}

/// Long enough for a single attempt to cause an alert, also with the rules for Prometheus.
const KEPT: Duration = Duration::from_secs(7 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clone_is_forgotten_after_its_last_attempt() {
        let (clones, start) = (RefusedClones::default(), Instant::now());
        assert!(clones.add("n1", "a", start));
        assert!(!clones.add("n1", "a", start + KEPT / 2));
        assert_eq!(clones.recent(start + KEPT).len(), 1);
        assert!(clones.recent(start + 2 * KEPT).is_empty());
    }
}
