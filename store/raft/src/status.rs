//! Status of a replica.

use std::{collections::BTreeSet, time::Duration};

use holdfast_proto::NodeId;
use openraft::Instant as _;

use crate::{
    options::PeerNode,
    types::{RaftMetrics, ServerState, index_of},
};

/// The current role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaRole {
    /// Receives the log and does not vote.
    Learner,
    /// Votes and follows a leader.
    Follower,
    /// Asks for votes in an election.
    Candidate,
    /// Leads the cluster.
    Leader,
    /// Has stopped.
    Stopped,
}

/// The leader, and whether this node leads and is ready.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// This node's term.
    pub term: u64,
    /// The leader of the term, if known.
    pub leader: Option<NodeId>,
    /// This node leads and has applied the first entry of its term, so its state contains every acknowledged
    /// write.
    pub is_self_ready: bool,
}

/// The replication progress of a peer, as the leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProgress {
    /// The peer.
    pub id: NodeId,
    /// Its log matches the leader's up to this index.
    pub matched: Option<u64>,
    /// Time since its last answer, milliseconds; `None` before the first one.
    pub last_ack_ms: Option<u64>,
}

impl PeerProgress {
    /// Whether it has answered a recent heartbeat. That needs a working disk.
    pub fn is_responsive(&self) -> bool {
        self.last_ack_ms.is_some_and(|ms| ms < 1_500)
    }
}

/// What a replica has observed of its disk, its links and its log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReplicaHealth {
    /// How long the write in flight to the log has lasted.
    pub pending_sync: Duration,
    /// Peers to which this node is sending a snapshot. A transfer without progress ends.
    pub receiving_snapshots: Vec<NodeId>,
    /// The shortest of the last round trips to each peer.
    pub round_trips: Vec<(NodeId, Duration)>,
    /// Failed leaders that were replaced within ten minutes.
    pub failovers: usize,
    /// When it last learned that it had lost acknowledged entries, milliseconds since 1970.
    pub reverted_at_ms: Option<u64>,
    /// It has not received them again yet.
    pub lacks_entries: bool,
    /// Peers that have committed other entries.
    pub forked_from: Vec<NodeId>,
    /// Calls of [`Replica::propose`](crate::Replica::propose) since the start.
    pub proposals: u64,
    /// Those of them that were applied.
    pub applied_proposals: u64,
}

/// Status of a replica. Indexes refer to the log; `None` means none yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// This node.
    pub id: NodeId,
    /// Its current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Its role.
    pub role: ReplicaRole,
    /// Members that vote. A change appears only when it is complete, so any minority of them may fail.
    pub voters: BTreeSet<NodeId>,
    /// Members that receive the log and do not vote.
    pub learners: BTreeSet<NodeId>,
    /// A change of the voters is in progress: two sets of voters may have to agree.
    pub changing: bool,
    /// All members with their addresses.
    pub nodes: Vec<PeerNode>,
    /// Last entry in its log.
    pub last_log: Option<u64>,
    /// Last entry known to be committed.
    pub committed: Option<u64>,
    /// Last entry applied.
    pub applied: Option<u64>,
    /// Last entry in its newest snapshot.
    pub snapshot: Option<u64>,
    /// Last entry purged from its log.
    pub purged: Option<u64>,
    /// Progress of the other members; known to the leader only.
    pub peers: Vec<PeerProgress>,
}

impl ReplicaStatus {
    pub(crate) fn of(metrics: &RaftMetrics) -> Self {
        let membership = metrics.membership_config.membership();
        let committed = metrics.committed_membership_config.membership();
        // The old voters come first. A new cluster has committed none.
        let mut sets = committed
            .get_joint_config()
            .iter()
            .chain(membership.get_joint_config());
        let voters = sets.next().cloned().unwrap_or_default();
        let learners = membership.nodes().filter(|(id, _)| !voters.contains(id));
        let stopped = metrics.running_state.is_err();
        let acked = |id: &u64| {
            let times = metrics.heartbeat.as_ref()?;
            let at = (*times.get(id)?)?;
            Some(u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX))
        };
        Self {
            id: NodeId(metrics.id),
            term: metrics.current_term,
            leader: metrics.current_leader.map(NodeId),
            role: if stopped {
                ReplicaRole::Stopped
            } else {
                ReplicaRole::of(metrics.state)
            },
            voters: voters.iter().copied().map(NodeId).collect(),
            changing: sets.any(|set| *set != voters),
            learners: learners.map(|(id, _)| NodeId(*id)).collect(),
            nodes: membership
                .nodes()
                .map(|(id, info)| PeerNode::new(*id, info))
                .collect(),
            last_log: metrics.last_log_index,
            committed: index_of(&metrics.local_committed),
            applied: index_of(&metrics.last_applied),
            snapshot: index_of(&metrics.snapshot),
            purged: index_of(&metrics.purged),
            peers: metrics
                .replication
                .iter()
                .flatten()
                .filter(|(id, _)| **id != metrics.id)
                .map(|(id, matched)| PeerProgress {
                    id: NodeId(*id),
                    matched: index_of(matched),
                    last_ack_ms: acked(id),
                })
                .collect(),
        }
    }
}

impl ReplicaRole {
    fn of(state: ServerState) -> Self {
        match state {
            ServerState::Learner => Self::Learner,
            ServerState::Follower => Self::Follower,
            ServerState::Candidate => Self::Candidate,
            ServerState::Leader => Self::Leader,
            ServerState::Shutdown => Self::Stopped,
        }
    }
}
