//! Anchors: hashes of the nodes' audit logs, stored in the replicated state.
//!
//! Each node keeps its audit log as a hash chain in its own files. Someone who controls the disk can
//! rewrite the chain, but the rewritten chain no longer matches the anchors.
//!
//! Invariants: (1) the sequences of a member's anchors only increase. (2) A member has at most
//! `limits::AUDIT_ANCHORS` anchors. The oldest are dropped first; newer ones cover the same records.

use std::fmt;

use holdfast_proto::{NodeId, Timestamp, limits};
use imbl::OrdMap;

use crate::{
    hash::{RollingHash, RowBuffer, RowHash},
    reply::{Cause, Refusal},
};

/// Hash of a member's chain of audit records up to some record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct AnchorHash([u8; 32]);

/// The head of a member's audit log at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Anchor {
    /// Sequence of the newest record.
    pub sequence: u64,
    /// Hash of the chain up to that record.
    pub hash: AnchorHash,
    /// Cluster time at which the anchor was stored.
    pub at: Timestamp,
}

#[derive(Clone, Default)]
pub(crate) struct Anchors {
    all: OrdMap<(NodeId, u64), Anchor>,
    pub(crate) hash: RollingHash,
}

impl Anchors {
    /// Adds an anchor. Its sequence must be higher than that of the last one.
    pub(crate) fn add(
        &mut self,
        member: NodeId,
        sequence: u64,
        hash: AnchorHash,
        at: Timestamp,
    ) -> Result<(), Refusal> {
        if let Some(newest) = self.of(member).next_back()
            && newest.sequence >= sequence
        {
            return Err(Cause::AnchorOutOfOrder(member, newest.sequence, sequence).into());
        }
        self.insert(member, Anchor { sequence, hash, at });
        while self.of(member).count() > limits::AUDIT_ANCHORS {
            let Some(oldest) = self.of(member).next().map(|anchor| anchor.sequence) else {
                break;
            };
            self.remove(member, oldest);
        }
        Ok(())
    }

    /// The anchors of one member, oldest first.
    pub(crate) fn of(&self, member: NodeId) -> impl DoubleEndedIterator<Item = &Anchor> {
        let range = (member, 0)..=(member, u64::MAX);
        self.all.range(range).map(|(_, anchor)| anchor)
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = (NodeId, &Anchor)> {
        self.all
            .iter()
            .map(|((member, _), anchor)| (*member, anchor))
    }

    pub(crate) fn insert(&mut self, member: NodeId, anchor: Anchor) {
        self.hash.add(row_hash(member, &anchor));
        if let Some(before) = self.all.insert((member, anchor.sequence), anchor) {
            self.hash.remove(row_hash(member, &before));
        }
    }

    fn remove(&mut self, member: NodeId, sequence: u64) {
        if let Some(anchor) = self.all.remove(&(member, sequence)) {
            self.hash.remove(row_hash(member, &anchor));
        }
    }
}

fn row_hash(member: NodeId, anchor: &Anchor) -> RowHash {
    RowBuffer::new(b'u')
        .number(member.0)
        .number(anchor.sequence)
        .bytes(&anchor.hash.0)
        .number(anchor.at.as_millis())
        .finish()
}

impl AnchorHash {
    /// Creates the hash from its bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The bytes of the hash.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for AnchorHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}
