//! The recovery key, which opens the keyring when no node is left.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::{Timestamp, v1};

use super::{EpochBegin, Keyring};
use crate::{
    hash::{RowBuffer, RowHash},
    reply::{Cause, Refusal},
};

/// The public recovery key and the state of its shares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// Identifies the set of shares.
    pub set: Bytes,
    /// The key for which epochs are wrapped.
    pub public_key: Bytes,
    /// Number of shares.
    pub shares: u32,
    /// Number of shares needed for recovery.
    pub threshold: u32,
    /// Cluster time when it was set.
    pub at: Timestamp,
    /// When the shares were verified. `None`: not yet.
    pub verified_at: Option<Timestamp>,
    /// Identity that set it.
    pub author: Arc<str>,
}

/// A request to set the recovery key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoverySet {
    /// Identifies the set of shares.
    pub set: Bytes,
    /// The public recovery key.
    pub public_key: Bytes,
    /// Number of shares.
    pub shares: u32,
    /// Number of shares needed for recovery.
    pub threshold: u32,
    /// The set that it replaces. `None`: there must be no recovery key yet.
    pub replaces: Option<Bytes>,
    /// The epoch that is wrapped for it.
    pub epoch: EpochBegin,
}

impl Recovery {
    /// Converts to the wire format.
    pub fn to_wire(&self) -> v1::Recovery {
        v1::Recovery {
            set: self.set.clone(),
            public_key: self.public_key.clone(),
            shares: self.shares,
            threshold: self.threshold,
            at_ms: self.at.as_millis(),
            verified_at_ms: self.verified_at.map_or(0, Timestamp::as_millis),
            author: self.author.to_string(),
        }
    }
}

impl Keyring {
    /// Checks that the new set may replace the current one.
    pub(crate) fn check_replaces(&self, wanted: &RecoverySet) -> Result<(), Refusal> {
        match (&self.recovery, &wanted.replaces) {
            (None, None) => Ok(()),
            (Some(there), Some(replaces)) if there.set == *replaces => Ok(()),
            (Some(_), None) => Err(Cause::RecoveryExists.into()),
            (Some(_), Some(_)) => Err(Cause::RecoveryOfOtherSet.into()),
            (None, Some(_)) => Err(Cause::NoRecoveryToReplace.into()),
        }
    }

    /// Records that the shares of a set were verified.
    pub(crate) fn verify(&mut self, set: &Bytes, now: Timestamp) -> Result<(), Refusal> {
        let Some(recovery) = &self.recovery else {
            return Err(Cause::NoRecoveryToVerify.into());
        };
        if recovery.set != *set {
            return Err(Cause::SharesOfOtherRecovery.into());
        }
        let recovery = Recovery {
            verified_at: Some(now),
            ..Recovery::clone(recovery)
        };
        self.insert_recovery(recovery);
        Ok(())
    }

    pub(crate) fn insert_recovery(&mut self, recovery: Recovery) {
        self.hash.add(row_hash(&recovery));
        if let Some(before) = self.recovery.replace(Arc::new(recovery)) {
            self.hash.remove(row_hash(&before));
        }
    }
}

fn row_hash(recovery: &Recovery) -> RowHash {
    RowBuffer::new(b'y')
        .bytes(&recovery.set)
        .bytes(&recovery.public_key)
        .number(recovery.shares.into())
        .number(recovery.threshold.into())
        .number(recovery.at.as_millis())
        .number(recovery.verified_at.map_or(0, Timestamp::as_millis))
        .bytes(recovery.author.as_bytes())
        .finish()
}
