//! Cluster members.
//!
//! This is information for operators and certificates; consensus has its own membership. Removed members stay
//! in the list, so that their ids and certificates remain refused.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::{NodeId, NodeName, Timestamp, limits, v1};
use imbl::OrdMap;

use crate::{
    command::ClusterInit,
    hash::{RollingHash, RowBuffer, RowHash},
    reply::{Cause, Refusal},
};

/// Role of a member in consensus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Votes and serves clients.
    Voter,
    /// Replicates without voting.
    Learner,
    /// Votes, but never has encryption keys.
    Witness,
    /// A learner with the key of the cluster CA, so that the cluster can be recovered from it alone.
    Standby,
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its id, which is never reused.
    pub id: NodeId,
    /// Its name, which is unique among the current members.
    pub name: NodeName,
    /// Its address (`HOST:PORT`) for clients and peers.
    pub address: Arc<str>,
    /// Its role, which consensus may still have to adopt.
    pub role: Role,
    /// Its SubjectPublicKeyInfo (DER).
    pub public_key: Bytes,
    /// Cluster time when it joined.
    pub joined_at: Timestamp,
    /// Whether it was removed.
    pub removed: bool,
    /// Details of the removal. `None`: not removed, or removed by a version that did not record them.
    pub removal: Option<RemovalRecord>,
}

/// When a member was removed, and what it had received by then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovalRecord {
    /// Cluster time of the removal.
    pub at: Timestamp,
    /// The newest revision at that time. The member received nothing later.
    pub revision: u64,
    /// Cluster time when the leader last heard from it. `None`: unknown.
    pub last_heard: Option<Timestamp>,
}

/// Identity of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// Its id. A cluster that was restored from a backup has a new one.
    pub id: Arc<str>,
    /// Id of the original cluster. It does not change on restore; secrets are bound to it.
    pub lineage: Arc<str>,
    /// Its display name.
    pub name: Arc<str>,
}

#[derive(Clone, Default)]
pub(crate) struct Members {
    pub(crate) cluster: Option<ClusterInfo>,
    pub(crate) all: OrdMap<NodeId, Arc<Member>>,
    /// The next member id. Never decreases.
    pub(crate) next: u64,
    pub(crate) hash: RollingHash,
}

impl Members {
    /// Initializes the cluster with its first member.
    pub(crate) fn init(&mut self, init: ClusterInit, at: Timestamp) -> Result<(), Refusal> {
        if let Some(cluster) = &self.cluster {
            return Err(Cause::ClusterExists(&cluster.name).into());
        }
        self.cluster = Some(ClusterInfo {
            lineage: Arc::clone(&init.cluster_id),
            id: init.cluster_id,
            name: init.cluster_name,
        });
        self.next = init.founder.0.saturating_add(1);
        self.set(Member {
            id: init.founder,
            name: init.name,
            address: init.address,
            role: Role::Voter,
            public_key: init.public_key,
            joined_at: at,
            removed: false,
            removal: None,
        });
        Ok(())
    }

    /// Checks that a node with this name can join.
    pub(crate) fn check_capacity(&self, name: &NodeName) -> Result<(), Refusal> {
        if let Some(member) = self.present().find(|member| member.name == *name) {
            return Err(Cause::MemberNameTaken(member.id, name).into());
        }
        let count = self.present().count();
        if count >= limits::MEMBERS {
            return Err(Cause::TooManyMembers(count).into());
        }
        Ok(())
    }

    /// Adds a member with a new id.
    pub(crate) fn admit(
        &mut self,
        name: NodeName,
        address: Arc<str>,
        public_key: Bytes,
        role: Role,
        at: Timestamp,
    ) -> NodeId {
        let id = NodeId(self.next.max(1));
        self.next = id.0 + 1;
        self.set(Member {
            id,
            name,
            address,
            role,
            public_key,
            joined_at: at,
            removed: false,
            removal: None,
        });
        id
    }

    pub(crate) fn update(
        &mut self,
        id: NodeId,
        address: Option<Arc<str>>,
        role: Option<Role>,
    ) -> Result<(), Refusal> {
        let mut member = self.find(id)?.clone();
        // A witness must never have had a key, and a member that had one cannot become a witness.
        if role
            .is_some_and(|role| role != member.role && [role, member.role].contains(&Role::Witness))
        {
            return Err(Cause::WitnessChange(&member.name).into());
        }
        member.address = address.unwrap_or(member.address);
        member.role = role.unwrap_or(member.role);
        self.set(member);
        Ok(())
    }

    pub(crate) fn remove(&mut self, id: NodeId, removal: RemovalRecord) -> Result<(), Refusal> {
        let mut member = self.find(id)?.clone();
        if self.present().count() == 1 {
            return Err(Cause::LastMember.into());
        }
        let is_server = |other: &&Arc<Member>| other.id != id && other.role != Role::Witness;
        if !self.present().any(|other| is_server(&other)) {
            return Err(Cause::OnlyWitnesses.into());
        }
        member.removed = true;
        member.removal = Some(removal);
        self.set(member);
        Ok(())
    }

    /// Adds or replaces a member.
    pub(crate) fn set(&mut self, member: Member) {
        self.hash.add(row_hash(&member));
        if let Some(before) = self.all.insert(member.id, Arc::new(member)) {
            self.hash.remove(row_hash(&before));
        }
    }

    pub(crate) fn present(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.all.values().filter(|member| !member.removed)
    }

    /// Checks that this is a current member.
    pub(crate) fn check_known(&self, id: NodeId) -> Result<(), Refusal> {
        self.find(id).map(drop)
    }

    pub(crate) fn find(&self, id: NodeId) -> Result<&Member, Refusal> {
        match self.all.get(&id) {
            Some(member) if !member.removed => Ok(member),
            Some(_) => Err(Cause::MemberRemoved(id).into()),
            None => Err(Cause::MemberMissing(id).into()),
        }
    }
}

fn row_hash(member: &Member) -> RowHash {
    let row = RowBuffer::new(b'm')
        .number(member.id.0)
        .bytes(member.name.as_str().as_bytes())
        .bytes(member.address.as_bytes())
        .number(member.role.number())
        .bytes(&member.public_key)
        .number(member.joined_at.as_millis())
        .number(u64::from(member.removed));
    match member.removal {
        // The row hash of older versions, which do not record removals.
        None => row.finish(),
        Some(RemovalRecord {
            at,
            revision,
            last_heard,
        }) => row
            .number(at.as_millis())
            .number(revision)
            .number(last_heard.map_or(0, Timestamp::as_millis))
            .finish(),
    }
}

impl Role {
    /// Converts to the wire format.
    pub fn to_wire(self) -> v1::Role {
        match self {
            Self::Voter => v1::Role::Voter,
            Self::Learner => v1::Role::Learner,
            Self::Witness => v1::Role::Witness,
            Self::Standby => v1::Role::Standby,
        }
    }

    /// Converts from the wire format. `None`: not set.
    pub fn from_wire(role: v1::Role) -> Option<Self> {
        match role {
            v1::Role::Unspecified => None,
            v1::Role::Voter => Some(Self::Voter),
            v1::Role::Learner => Some(Self::Learner),
            v1::Role::Witness => Some(Self::Witness),
            v1::Role::Standby => Some(Self::Standby),
        }
    }

    /// Whether members with this role can hold the keyring.
    pub fn holds_keys(self) -> bool {
        self != Self::Witness
    }

    /// Whether members with this role receive the key of the cluster CA.
    pub fn holds_authority(self) -> bool {
        matches!(self, Self::Voter | Self::Standby)
    }

    /// Whether members with this role count for a quorum.
    pub fn votes(self) -> bool {
        matches!(self, Self::Voter | Self::Witness)
    }

    pub(crate) fn number(self) -> u64 {
        match self {
            Self::Voter => 1,
            Self::Learner => 2,
            Self::Witness => 3,
            Self::Standby => 4,
        }
    }
}

impl Member {
    /// Converts to the wire format.
    pub fn to_wire(&self) -> v1::Member {
        let standby = self.role == Role::Standby;
        let role = if standby { Role::Learner } else { self.role };
        v1::Member {
            id: self.id.0,
            name: self.name.to_string(),
            address: self.address.to_string(),
            role: role.to_wire().into(),
            joined_at_ms: self.joined_at.as_millis(),
            standby,
        }
    }
}
