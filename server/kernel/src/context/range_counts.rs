//! Counts the keys of ranges that clients read in pages.
//!
//! Each page states how many keys remain. A revision never changes, so that number is the one of an earlier page less the
//! keys in between. All pages together thus take linear time.

use std::collections::VecDeque;

use bytes::Bytes;
use holdfast_core::{ReadError, State, VersionAt};
use holdfast_proto::KeyRange;
use parking_lot::Mutex;

/// The most recent counts of large ranges, oldest first.
#[derive(Default)]
pub struct RangeCounts(Mutex<VecDeque<Counted>>);

/// The keys that a reader sees.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Visible {
    pub revision: u64,
    pub secrets: bool,
}

struct Counted {
    visible: Visible,
    range: KeyRange,
    count: u64,
}

impl Visible {
    pub fn includes(self, state: &State, version: VersionAt<'_>) -> bool {
        self.secrets || !state.serves_as_secret(version.key, version.meta)
    }
}

impl RangeCounts {
    /// Number of visible keys in a range. The caller has checked that the revision is not compacted.
    pub fn count(
        &self,
        state: &State,
        range: &KeyRange,
        visible: Visible,
    ) -> Result<u64, ReadError> {
        self.count_with(range, visible, |range| {
            if visible.secrets && visible.revision == state.revision() {
                return Ok(state.count(range));
            }
            let mut versions = state.versions_at(range, visible.revision)?;
            versions.try_fold(0, |count, version| {
                Ok(count + u64::from(visible.includes(state, version?)))
            })
        })
    }

    fn count_with(
        &self,
        range: &KeyRange,
        visible: Visible,
        scan: impl Fn(&KeyRange) -> Result<u64, ReadError>,
    ) -> Result<u64, ReadError> {
        let derived = self.take_earlier(range, visible).and_then(|earlier| {
            let between =
                KeyRange::between(earlier.range.start().clone(), Some(range.start().clone()));
            // Versions before the range may have been pruned meanwhile.
            earlier.count.checked_sub(scan(&between).ok()?)
        });
        let count = derived.map_or_else(|| scan(range), Ok)?;
        if count >= MIN_KEYS {
            let mut all = self.0.lock();
            if all.len() == MAX_RANGES {
                all.pop_front();
            }
            let range = range.clone();
            all.push_back(Counted {
                visible,
                range,
                count,
            });
        }
        Ok(count)
    }

    /// Removes the smallest range that ends with `range`, so that each reader occupies one place.
    fn take_earlier(&self, range: &KeyRange, visible: Visible) -> Option<Counted> {
        let end = |range: &KeyRange| range.continue_from(Bytes::new());
        let mut all = self.0.lock();
        let earlier = all.iter().enumerate().filter(|(_, counted)| {
            counted.visible == visible
                && counted.range.start() <= range.start()
                && end(&counted.range) == end(range)
        });
        let (index, _) = earlier.min_by_key(|(_, counted)| counted.count)?;
        all.remove(index)
    }
}

/// Smaller ranges are counted again.
const MIN_KEYS: u64 = 128;
const MAX_RANGES: usize = 64;

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const VISIBLE: Visible = Visible {
        revision: 1,
        secrets: true,
    };

    fn range(start: u16, end: u16) -> KeyRange {
        KeyRange::between(start.to_be_bytes(), Some(end.to_be_bytes().to_vec().into()))
    }

    #[test]
    fn concurrent_readers_scan_each_key_at_most_twice() {
        let (counts, scanned) = (RangeCounts::default(), Cell::new(0));
        let scan = |range: &KeyRange| {
            let keys = (0..5_000_u16).filter(|key| range.contains(&key.to_be_bytes()));
            let count = keys.count() as u64;
            scanned.set(scanned.get() + count);
            Ok(count)
        };
        for start in (0..4_000).step_by(100) {
            for end in [4_000, 5_000] {
                let count = counts.count_with(&range(start, end), VISIBLE, scan);
                assert_eq!(count, Ok(u64::from(end - start)));
            }
        }
        assert!(scanned.get() <= 2 * 9_000, "{scanned:?}");
    }

    #[test]
    fn a_count_is_reused_only_for_the_same_keys() {
        let counts = RangeCounts::default();
        let count =
            |start, visible, found| counts.count_with(&range(start, 900), visible, |_| Ok(found));
        assert_eq!(count(5, VISIBLE, 800), Ok(800));
        assert_eq!(count(4, VISIBLE, 1), Ok(1));
        assert_eq!(
            count(
                5,
                Visible {
                    revision: 2,
                    ..VISIBLE
                },
                2
            ),
            Ok(2)
        );
        assert_eq!(
            count(
                5,
                Visible {
                    secrets: false,
                    ..VISIBLE
                },
                3
            ),
            Ok(3)
        );
        let rest = range(9, 900);
        let pruned = |range: &KeyRange| {
            (*range == rest)
                .then_some(4)
                .ok_or(ReadError::Compacted { oldest: 2 })
        };
        assert_eq!(counts.count_with(&rest, VISIBLE, pruned), Ok(4));
    }
}
