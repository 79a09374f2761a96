//! Counts acts that are already on disk, so that a client that polls cannot displace other records.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use super::{Entry, format::Hash};

/// The acts of the last hour, by their fingerprints.
#[derive(Default)]
pub(super) struct Repetitions {
    acts: HashMap<Hash, Counted>,
    bytes: usize,
}

struct Counted {
    entry: Entry,
    bytes: usize,
    recorded: Instant,
    times: u64,
}

impl Repetitions {
    /// Returns false if the act needs a record instead.
    pub(super) fn count(&mut self, entry: &Entry) -> bool {
        let known = self.acts.get_mut(&entry.fingerprint().0);
        known.map(|known| known.times += 1).is_some()
    }

    /// Begins to count an act whose record is on disk, if there is room.
    pub(super) fn insert(&mut self, entry: Entry, recorded: Instant) {
        let (fingerprint, bytes) = entry.fingerprint();
        if self.bytes + bytes <= MAX_BYTES && !self.acts.contains_key(&fingerprint) {
            self.bytes += bytes;
            self.acts.insert(
                fingerprint,
                Counted {
                    entry,
                    bytes,
                    recorded,
                    times: 0,
                },
            );
        }
    }

    /// Ends the counting of the acts that were recorded at least `age` ago, and returns the records of their counts.
    pub(super) fn take(&mut self, age: Duration, now: Instant) -> Vec<Entry> {
        let mut entries = Vec::new();
        for (_, act) in self
            .acts
            .extract_if(|_, act| now.duration_since(act.recorded) >= age)
        {
            self.bytes -= act.bytes;
            if act.times > 0 {
                entries.push(act.entry.repeated(act.times));
            }
        }
        entries
    }
}

/// How long one record stands for its repetitions.
pub(crate) const COUNTING_TIME: Duration = Duration::from_hours(1);
/// Of encoded entries. Further acts are recorded each time.
const MAX_BYTES: usize = 4 * 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_act_is_counted_for_an_hour() {
        let (mut repetitions, start) = (Repetitions::default(), Instant::now());
        let act = || Entry::by("client/a", "act").from("10.0.0.1:1");
        repetitions.insert(act(), start);
        assert!(repetitions.count(&act()) && repetitions.count(&act().from("10.0.0.1:2")));
        for other in [
            act().revision(2),
            act().reason("b"),
            act().from("10.0.0.2:1"),
        ] {
            assert!(!repetitions.count(&other));
        }
        assert_eq!(repetitions.take(COUNTING_TIME, start), []);
        assert_eq!(
            repetitions.take(COUNTING_TIME, start + COUNTING_TIME),
            [act().repeated(2)]
        );
        assert!(!repetitions.count(&act()) && repetitions.bytes == 0);
    }
}
