//! Revisions of the keyspace.

use std::{fmt, num::NonZeroU64};

/// A position in the committed history. Starts at 1 and is never reused. 0 means none in the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(NonZeroU64);

impl Revision {
    /// Creates a revision from its number. Returns `None` for 0.
    pub fn new(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(Self)
    }

    /// The revision as a number, which is never 0.
    pub fn get(self) -> u64 {
        self.0.get()
    }

    /// The next revision after `revision`, or the first one.
    pub fn after(revision: Option<Self>) -> Self {
        let number = revision.map_or(0, Self::get);
        Self(NonZeroU64::MIN.saturating_add(number))
    }
}

/// Compares a revision with a number. Some results give their revision as a number, because it is 0
/// for an empty store.
impl PartialEq<u64> for Revision {
    fn eq(&self, number: &u64) -> bool {
        self.get() == *number
    }
}

impl PartialEq<Revision> for u64 {
    fn eq(&self, revision: &Revision) -> bool {
        *self == revision.get()
    }
}

impl From<Revision> for u64 {
    fn from(revision: Revision) -> Self {
        revision.get()
    }
}

/// The error for the revision 0, which no entry has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("revisions start at 1; 0 means that the store is empty")]
pub struct NoRevision;

impl TryFrom<u64> for Revision {
    type Error = NoRevision;

    fn try_from(number: u64) -> Result<Self, NoRevision> {
        Self::new(number).ok_or(NoRevision)
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_start_at_1_and_increase_by_1() {
        let first = Revision::after(None);
        assert_eq!(first.get(), 1);
        assert_eq!(Revision::after(Some(first)).get(), 2);
        assert_eq!(Revision::new(0), None);
    }
}
