//! The life of a version of a named key or an encryption certificate: it waits, encrypts, only decrypts, and is retired.
//!
//! 1. **A version encrypts only when every known holder can decrypt it**: [`Holder::delays`]. An older version is retired only
//!    when nobody may still encrypt with it: [`Holder::may_encrypt_with_older`].
//! 2. **While a version waits, commands say so.**
//! 3. **A client keeps a retired version with which it has encrypted while unconfirmed**: [`Absence::fate`].
//! 4. **A retirement can be undone from a backup.**
//! 5. **Nothing that was destroyed returns silently.**
//! 6. **After a restore, new data gets new versions**: [`LastLoss`].

mod holder;
pub mod member;
pub mod revival;

pub use self::holder::{Holder, Version};
use crate::lost_key::LossState;

/// What is known about a version that a client has and the cluster lacks.
#[derive(Clone, Copy, Debug)]
pub struct Absence {
    /// The state of its record, if a client has reported it before.
    pub record: Option<LossState>,
    /// The revision that has written that state.
    pub recorded: u64,
    /// Whether the cluster's history has had it. No write removes a version, so then it was retired.
    pub was_retired: bool,
    /// Whether the client has encrypted with it while no majority confirmed that it was in use.
    pub is_marked: bool,
    /// The revision at which the cluster has learned of the last such use, or 0.
    pub reported: u64,
}

/// What becomes of such a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The client deletes it.
    Delete,
    /// The client keeps it, and the cluster opens a record, so that an administrator decides.
    Report,
    /// The client keeps it until that decision.
    Keep,
    /// The client gives it back.
    Return,
}

impl Absence {
    /// Nobody can have rewrapped what a client has encrypted after a retirement, so only a person ends a marked version, and
    /// only one who could know of that use.
    pub fn fate(self) -> Fate {
        let has_unknown_use = self.is_marked && !(1..self.recorded).contains(&self.reported);
        match self.record {
            Some(LossState::Lost) => Fate::Keep,
            Some(LossState::Wanted) => Fate::Return,
            Some(LossState::Discarded) if !has_unknown_use => Fate::Delete,
            _ if self.is_marked || !self.was_retired => Fate::Report,
            _ => Fate::Delete,
        }
    }
}

/// When a cluster has last lost history, in a restore, a recovery or a revert.
#[derive(Clone, Copy, Debug)]
pub struct LastLoss {
    /// The cluster's revision now.
    pub revision: u64,
    /// A revision after the last recovery or revert, or 0.
    pub lost_before: u64,
}

impl LastLoss {
    /// Whether versions that came after this revision may be lost.
    pub fn follows(self, written: u64) -> bool {
        written < self.lost_before || self.revision.saturating_sub(written) >= RESTORE_REVISIONS
    }

    /// Whether the version that revision `kept` has written must stop encrypting, because the lost one of revision `lost` may
    /// have replaced it, perhaps after a leak. Until a revert is accepted, the cluster knows of no loss, and nothing is fresh.
    pub fn supersedes(self, lost: u64, kept: u64) -> bool {
        let is_fresh = self.follows(0) && !self.follows(kept);
        kept < lost && !is_fresh
    }
}

/// A restore as a new cluster skips this many.
const RESTORE_REVISIONS: u64 = 1 << 32;
