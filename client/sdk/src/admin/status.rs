//! The status of the cluster and of its members.

use holdfast_proto::{NodeId, Timestamp, v1};

use super::cluster::Member;

/// A cluster's name, and what will need attention.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterInfo {
    /// The name for people, as given to `kvd init`.
    pub name: String,
    /// What becomes a problem if nobody acts, such as certificates that expire soon.
    pub notices: Vec<String>,
    /// The cluster version, which rises when all members support it. 0: some run a release before 0.2.
    pub version: u32,
}

/// The status of a member, as seen by the responding node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The member.
    pub member: Member,
    /// Whether it is the leader.
    pub leader: bool,
    /// Whether it responded.
    pub reachable: bool,
    /// The last applied log index.
    pub applied: u64,
    /// The number of log entries behind the leader.
    pub lag: u64,
    /// Its latest revision.
    pub revision: u64,
    /// The hash of its state at `applied`.
    pub state_hash: Vec<u8>,
    /// The version of its program.
    pub version: String,
    /// A description of its problem; empty: none.
    pub problem: String,
    /// When its latest backup was created, in cluster time; `None`: it has none.
    pub backup_at: Option<Timestamp>,
}

/// A limit and its current use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    /// What is limited.
    pub name: String,
    /// Current use; 0 for limits on the size of a single item.
    pub used: u64,
    /// The maximum.
    pub most: u64,
    /// The unit of both numbers.
    pub unit: String,
}

/// The status of the cluster, as seen by one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The cluster's name.
    pub cluster: String,
    /// The responding node.
    pub node: NodeId,
    /// Its Raft term.
    pub term: u64,
    /// Its latest revision; 0: the store is empty.
    pub revision: u64,
    /// The leader; `None`: not known.
    pub leader: Option<NodeId>,
    /// The status of each member.
    pub members: Vec<MemberStatus>,
    /// Limits and their current use.
    pub limits: Vec<Limit>,
    /// The number of keys.
    pub keys: u64,
    /// History before this revision was compacted.
    pub compacted: u64,
    /// The number of leases.
    pub leases: u64,
    /// The size of the state in memory.
    pub state_bytes: u64,
    /// The number of older versions on disk.
    pub past_rows: u64,
    /// The state of the version history: "ready", "rebuilding 42 %".
    pub past: String,
    /// The first log index on disk.
    pub log_first: u64,
    /// The last log index on disk.
    pub log_last: u64,
    /// The log index of the latest snapshot.
    pub snapshot: u64,
    /// Descriptions of current problems, most severe first.
    pub problems: Vec<String>,
    /// The current cluster time.
    pub cluster_time: Timestamp,
}

impl Status {
    pub(super) fn from_wire(wire: v1::StatusResponse) -> Self {
        let header = wire.header.unwrap_or_default();
        Self {
            cluster: header.cluster,
            node: NodeId(header.member),
            term: header.term,
            revision: header.revision,
            leader: (wire.leader != 0).then_some(NodeId(wire.leader)),
            members: wire.members.into_iter().map(member_status).collect(),
            limits: wire.limits.into_iter().map(limit).collect(),
            keys: wire.keys,
            compacted: wire.compacted,
            leases: wire.leases,
            state_bytes: wire.state_bytes,
            past_rows: wire.past_rows,
            past: wire.past,
            log_first: wire.log_first,
            log_last: wire.log_last,
            snapshot: wire.snapshot,
            problems: wire.problems,
            cluster_time: Timestamp::from_millis(wire.cluster_time_ms),
        }
    }
}

fn member_status(wire: v1::MemberStatus) -> MemberStatus {
    MemberStatus {
        member: Member::from_wire(wire.member.unwrap_or_default()),
        leader: wire.leader,
        reachable: wire.reachable,
        applied: wire.applied,
        lag: wire.lag,
        revision: wire.revision,
        state_hash: wire.state_hash.to_vec(),
        version: wire.version,
        problem: wire.problem,
        backup_at: (wire.backup_at_ms != 0).then(|| Timestamp::from_millis(wire.backup_at_ms)),
    }
}

fn limit(wire: v1::Limit) -> Limit {
    Limit {
        name: wire.name,
        used: wire.used,
        most: wire.most,
        unit: wire.unit,
    }
}
