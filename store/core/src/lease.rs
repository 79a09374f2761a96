//! Leases: keys are deleted when their owner stops renewing the lease.
//!
//! Renewals are not replicated. The leader tracks them, and proposes the expiry of leases that were not
//! renewed.
//!
//! Invariants:
//! 1. No clock is read here.
//! 2. A lease and its keys are deleted in one revision, so that no reader sees a partial state.
//! 3. The keys of a lease are exactly the current entries that refer to it.
//! 4. An expiry ends only the grant for which it was proposed, not a later grant of the same id. They differ
//!    in cluster time, because at least the time to live has passed in between.

use holdfast_proto::{Key, LeaseId, Timestamp, limits};
use imbl::{OrdMap, OrdSet};

use crate::{
    hash::{RollingHash, RowBuffer, RowHash},
    limits::Limits,
    reply::{Cause, Refusal},
};

/// A granted lease.
#[derive(Clone, Debug, PartialEq)]
pub struct Lease {
    /// Time to live without renewal, in ms.
    pub ttl_ms: u64,
    /// Cluster time of the grant.
    pub granted_at: Timestamp,
    /// The keys that are bound to it.
    pub keys: OrdSet<Key>,
}

/// An expired grant of a lease. A later grant of the same id is a different lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// Id of the lease.
    pub lease: LeaseId,
    /// Cluster time of the grant. `None`: any grant, in log entries of older versions.
    pub granted_at: Option<Timestamp>,
}

#[derive(Clone, Default)]
pub(crate) struct Leases {
    pub(crate) all: OrdMap<LeaseId, Lease>,
    pub(crate) hash: RollingHash,
}

impl Leases {
    pub(crate) fn grant(
        &mut self,
        id: LeaseId,
        ttl_ms: u64,
        at: Timestamp,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        if !limits::LEASE_TTL_MS.contains(&ttl_ms) {
            return Err(Cause::LeaseTtl(ttl_ms).into());
        }
        if self.all.contains_key(&id) {
            return Err(Cause::LeaseExists(id).into());
        }
        if self.all.len() >= limits.leases {
            return Err(Cause::TooManyLeases(self.all.len(), limits.leases).into());
        }
        self.insert(id, ttl_ms, at);
        Ok(())
    }

    pub(crate) fn insert(&mut self, id: LeaseId, ttl_ms: u64, granted_at: Timestamp) {
        self.hash.add(row_hash(id, ttl_ms, granted_at));
        self.all.insert(
            id,
            Lease {
                ttl_ms,
                granted_at,
                keys: OrdSet::new(),
            },
        );
    }

    /// Removes a lease. The caller must delete its keys.
    pub(crate) fn end(&mut self, id: LeaseId) -> Option<Lease> {
        let lease = self.all.remove(&id)?;
        self.hash
            .remove(row_hash(id, lease.ttl_ms, lease.granted_at));
        Some(lease)
    }

    /// The leases of `expiries` that still have the same grant.
    pub(crate) fn expired(&self, expiries: &[Expiry]) -> Vec<LeaseId> {
        let has_same_grant = |expiry: &&Expiry| {
            self.all.get(&expiry.lease).is_some_and(|lease| {
                expiry
                    .granted_at
                    .is_none_or(|granted| granted == lease.granted_at)
            })
        };
        expiries
            .iter()
            .filter(has_same_grant)
            .map(|expiry| expiry.lease)
            .collect()
    }

    pub(crate) fn check(&self, id: LeaseId) -> Result<(), Refusal> {
        if self.all.contains_key(&id) {
            return Ok(());
        }
        Err(Cause::LeaseMissing(id).into())
    }

    /// Moves a key from one lease to another.
    pub(crate) fn rebind(&mut self, key: &Key, from: Option<LeaseId>, to: Option<LeaseId>) {
        if from == to {
            return;
        }
        if let Some(lease) = from.and_then(|id| self.all.get_mut(&id)) {
            lease.keys.remove(key);
        }
        if let Some(lease) = to.and_then(|id| self.all.get_mut(&id)) {
            lease.keys.insert(key.clone());
        }
    }
}

fn row_hash(id: LeaseId, ttl_ms: u64, granted_at: Timestamp) -> RowHash {
    RowBuffer::new(b'l')
        .number(id.get())
        .number(ttl_ms)
        .number(granted_at.as_millis())
        .finish()
}
