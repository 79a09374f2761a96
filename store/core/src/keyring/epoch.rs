//! Epochs: each has a key, which is wrapped for every member that holds keys at the time.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::{NodeId, Timestamp, limits};
use imbl::OrdMap;

use super::Keyring;
use crate::{
    State,
    hash::{RowBuffer, RowHash},
    reply::{Cause, Refusal},
};

/// A new epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochBegin {
    /// Its number: the newest one plus 1.
    pub epoch: u64,
    /// Verifies that a key belongs to this epoch.
    pub check: Bytes,
    /// The epoch key, wrapped for each key holder.
    pub wraps: Vec<(NodeId, MemberWrap)>,
    /// The epoch key, wrapped for the recovery key.
    pub recovery_wrap: Bytes,
    /// The set of recovery shares of that recovery key.
    pub recovery_set: Bytes,
    /// The key of the previous epoch, encrypted with this one. Empty for the first epoch.
    pub sealed_previous: Bytes,
    /// Why the epoch begins, for operators.
    pub reason: Arc<str>,
}

impl EpochBegin {
    /// The epoch that `author` began at this time.
    pub(super) fn into_info(self, at: Timestamp, author: Arc<str>) -> EpochInfo {
        EpochInfo {
            epoch: self.epoch,
            check: self.check,
            wraps: self.wraps.into_iter().collect(),
            recovery_wrap: self.recovery_wrap,
            recovery_set: self.recovery_set,
            sealed_previous: self.sealed_previous,
            reason: self.reason,
            at,
            author,
        }
    }
}

/// An epoch key, wrapped for one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberWrap {
    /// The node key that it is wrapped for.
    pub public_key: Bytes,
    /// Empty: deleted because a newer epoch has begun.
    pub wrap: Bytes,
}

/// The newest epoch key, wrapped for an additional member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochWrap {
    /// The epoch.
    pub epoch: u64,
    /// The member.
    pub member: NodeId,
    /// The wrapped key.
    pub wrap: MemberWrap,
}

/// An epoch of the keyring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochInfo {
    /// Its number.
    pub epoch: u64,
    /// Verifies that a key belongs to this epoch.
    pub check: Bytes,
    /// Members that held the epoch. The wrapped keys are kept only for the newest epoch.
    pub wraps: OrdMap<NodeId, MemberWrap>,
    /// The epoch key, wrapped for the recovery key. Kept only for the newest epoch.
    pub recovery_wrap: Bytes,
    /// The set of recovery shares of that recovery key.
    pub recovery_set: Bytes,
    /// The key of the previous epoch, encrypted with this one. Empty for the first epoch.
    pub sealed_previous: Bytes,
    /// Why the epoch began.
    pub reason: Arc<str>,
    /// Cluster time when it began.
    pub at: Timestamp,
    /// Identity that started it.
    pub author: Arc<str>,
}

impl MemberWrap {
    /// Whether the wrapped key is still stored.
    pub fn is_stored(&self) -> bool {
        !self.wrap.is_empty()
    }
}

impl EpochInfo {
    /// The key of this epoch as wrapped for a member. `None`: the member cannot open the epoch directly.
    pub fn wrap_of(&self, member: NodeId) -> Option<&MemberWrap> {
        self.wraps.get(&member).filter(|wrap| wrap.is_stored())
    }
}

impl State {
    /// Checks a new epoch that is wrapped for the recovery shares `set`.
    pub(crate) fn check_epoch(&self, begin: &EpochBegin, set: &Bytes) -> Result<(), Refusal> {
        let newest = self.keyring.newest_number();
        if begin.epoch != newest + 1 {
            return Err(Cause::EpochOutOfOrder(begin.epoch, newest).into());
        }
        if begin.recovery_set != *set {
            return Err(Cause::EpochForOtherRecovery.into());
        }
        if begin.sealed_previous.is_empty() != (newest == 0) {
            return Err(Cause::EpochLacksPrevious.into());
        }
        if self.keyring.epochs.len() >= limits::EPOCHS {
            return Err(Cause::TooManyEpochs(newest).into());
        }
        let mut holders = self.key_holders();
        let fits = begin.wraps.iter().all(|(member, wrap)| {
            let holder = holders.next();
            holder.is_some_and(|(id, key)| id == *member && key.public_key == wrap.public_key)
        });
        if !fits || holders.next().is_some() {
            return Err(Cause::EpochForOtherMembers.into());
        }
        Ok(())
    }

    pub(crate) fn check_epoch_wrap(&self, wanted: &EpochWrap) -> Result<(), Refusal> {
        let newest = self.keyring.newest_number();
        if wanted.epoch != newest {
            return Err(Cause::WrapOfOldEpoch(wanted.epoch, newest).into());
        }
        let mut holders = self.key_holders();
        let holder = holders.find(|(id, _)| *id == wanted.member);
        match holder {
            Some((_, key)) if key.public_key == wanted.wrap.public_key => Ok(()),
            _ => Err(Cause::WrapForOtherKey(wanted.member).into()),
        }
    }
}

impl Keyring {
    /// Begins an epoch that [`State::check_epoch`] accepted.
    pub(crate) fn begin_epoch(&mut self, begin: EpochBegin, at: Timestamp, author: Arc<str>) {
        if let Some(before) = self.newest().cloned() {
            let mut before = Arc::unwrap_or_clone(before);
            let held = before.wraps.keys().copied();
            before.wraps = held.map(|id| (id, MemberWrap::default())).collect();
            before.recovery_wrap = Bytes::new();
            self.insert_epoch(before);
        }
        self.insert_epoch(begin.into_info(at, author));
    }

    /// Stores a wrap that [`State::check_epoch_wrap`] accepted.
    pub(crate) fn wrap_for(&mut self, wanted: EpochWrap) {
        if let Some(newest) = self.newest().cloned() {
            let mut changed = Arc::unwrap_or_clone(newest);
            changed.wraps.insert(wanted.member, wanted.wrap);
            self.insert_epoch(changed);
        }
    }

    pub(super) fn insert_epoch(&mut self, epoch: EpochInfo) {
        self.hash.add(row_hash(&epoch));
        if let Some(before) = self.epochs.insert(epoch.epoch, Arc::new(epoch)) {
            self.hash.remove(row_hash(&before));
        }
    }
}

fn row_hash(epoch: &EpochInfo) -> RowHash {
    let mut row = RowBuffer::new(b'e')
        .number(epoch.epoch)
        .bytes(&epoch.check)
        .bytes(&epoch.recovery_wrap)
        .bytes(&epoch.recovery_set)
        .bytes(&epoch.sealed_previous)
        .bytes(epoch.reason.as_bytes())
        .number(epoch.at.as_millis())
        .bytes(epoch.author.as_bytes());
    for (member, wrap) in &epoch.wraps {
        row = row
            .number(member.0)
            .bytes(&wrap.public_key)
            .bytes(&wrap.wrap);
    }
    row.finish()
}
