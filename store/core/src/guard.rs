//! Guards: what a node relied on when it checked a change of keys.
//!
//! A node checks rules that `apply` does not know, at a revision of its own state. The guard repeats no rule. It refuses
//! the command if a key that mattered has changed since, and the node then checks again.

use holdfast_proto::{KeyRange, log::v1 as wire};

use crate::{
    State,
    reply::{Cause, Refusal},
};

/// The conditions of a checked command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Guard {
    revision: u64,
    /// With the number of their keys. The history may already have lost a deletion, so it cannot show them.
    unchanged: Vec<(KeyRange, u64)>,
    spared: Spared,
}

/// Keys that deletions leave out, as sorted and disjoint ranges.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Spared(Vec<KeyRange>);

impl Guard {
    /// Requires that the `unchanged` ranges stay as they are in `state`. Deletions leave out the `spared` ones, which must
    /// be disjoint.
    pub fn new(
        state: &State,
        unchanged: impl IntoIterator<Item = KeyRange>,
        mut spared: Vec<KeyRange>,
    ) -> Self {
        spared.sort_by(|one, other| one.start().cmp(other.start()));
        let counted = unchanged.into_iter().map(|range| {
            let keys = state.count(&range);
            (range, keys)
        });
        Self {
            revision: state.revision(),
            unchanged: counted.collect(),
            spared: Spared(spared),
        }
    }

    /// The ranges that must stay as they are.
    pub fn ranges(&self) -> impl Iterator<Item = &KeyRange> {
        self.unchanged.iter().map(|(range, _)| range)
    }

    /// Fails if one of them has changed.
    pub fn check(&self, state: &State) -> Result<(), Refusal> {
        let is_unchanged = |(range, keys): &(KeyRange, u64)| {
            let count = state.range(range).try_fold(0, |count, (_, entry)| {
                (entry.meta.revision.get() <= self.revision).then_some(count + 1)
            });
            count == Some(*keys)
        };
        if self.unchanged.iter().all(is_unchanged) {
            Ok(())
        } else {
            Err(Cause::GuardOutdated.into())
        }
    }

    pub(crate) fn into_spared(self) -> Spared {
        self.spared
    }
}

impl Spared {
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        let before = self.0.partition_point(|range| range.start()[..] <= *key);
        self.0[..before]
            .last()
            .is_some_and(|range| range.contains(key))
    }
}

impl From<wire::Guard> for Guard {
    fn from(guard: wire::Guard) -> Self {
        let unchanged = guard.unchanged.into_iter();
        Self {
            revision: guard.revision,
            unchanged: unchanged
                .filter_map(|one| Some((one.range?.into(), one.keys)))
                .collect(),
            spared: Spared(guard.spared.into_iter().map(Into::into).collect()),
        }
    }
}

impl From<Guard> for wire::Guard {
    fn from(guard: Guard) -> Self {
        let unchanged = guard
            .unchanged
            .into_iter()
            .map(|(range, keys)| wire::Unchanged {
                range: Some(range.into()),
                keys,
            });
        Self {
            revision: guard.revision,
            unchanged: unchanged.collect(),
            spared: guard.spared.0.into_iter().map(Into::into).collect(),
        }
    }
}
