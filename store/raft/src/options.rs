//! Options of a replica.

use std::{path::PathBuf, sync::Arc, time::Duration};

use holdfast_proto::NodeId;
use tonic::transport::Channel;

use crate::{clock::Clock, types::NodeInfo};

/// A member, as consensus knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerNode {
    /// Its id, which is never reused.
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// `HOST:PORT` for its peers.
    pub address: String,
}

impl PeerNode {
    pub(crate) fn new(id: u64, info: &NodeInfo) -> Self {
        Self {
            id: NodeId(id),
            name: info.name.clone(),
            address: info.address.clone(),
        }
    }

    pub(crate) fn info(&self) -> NodeInfo {
        NodeInfo {
            name: self.name.clone(),
            address: self.address.clone(),
        }
    }
}

/// What a channel to a peer is used for. Each purpose has its own connection, so that log entries and
/// snapshots do not delay heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Small and urgent messages: heartbeats, votes, leadership transfers, read indexes.
    Heartbeat,
    /// Log entries, and proposals that are forwarded to the leader.
    Append,
    /// Snapshots for members that lag too far.
    Snapshot,
}

/// Creates channels to peers. The server uses mutual TLS, tests use plain connections.
pub trait Dial: Send + Sync + 'static {
    /// A channel that connects on first use. The replica keeps it until the peer's address changes.
    fn channel(&self, peer: &PeerNode, purpose: Purpose) -> Result<Channel, DialError>;

    /// The last channel for this peer and purpose does not respond. The next one must use a new connection.
    fn forget(&self, _peer: &PeerNode, _purpose: Purpose) {}
}

/// Why no channel to a peer could be created.
#[derive(Debug, thiserror::Error)]
#[error("no connection to {address} could be created: {why}")]
pub struct DialError {
    /// The address of the peer.
    pub address: String,
    /// The reason.
    pub why: String,
}

/// Timing of heartbeats and elections.
///
/// A silent leader is suspected after the sum of both election times, plus an allowance for the round trips and
/// pauses that were measured. A leader whose process has ended is suspected at once. Answers may take longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Interval of heartbeats, milliseconds. An idle leader extends it to 150 ms, but not beyond a quarter of the tolerated silence.
    pub heartbeat_ms: u64,
    /// The first part of the tolerated silence, milliseconds. Longer than a heartbeat interval.
    pub election_min_ms: u64,
    /// The second part, milliseconds. Longer than the first.
    pub election_max_ms: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat_ms: 50,
            election_min_ms: 60,
            election_max_ms: 640,
        }
    }
}

impl Timing {
    /// The leader's lease: how long it continues without an answer from a quorum.
    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.deadlines().election_max_ms)
    }

    pub(crate) fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }

    /// The interval of heartbeats while nothing is written.
    pub(crate) fn idle_heartbeat(&self) -> Duration {
        IDLE_HEARTBEAT.min(self.silence() / 4).max(self.heartbeat())
    }

    /// The time without a heartbeat after which it is late.
    pub(crate) fn late(&self) -> Duration {
        self.idle_heartbeat() + self.heartbeat()
    }

    /// The shortest silence after which a leader is suspected.
    pub(crate) fn silence(&self) -> Duration {
        Duration::from_millis(self.election_min_ms.saturating_add(self.election_max_ms))
    }

    /// The timing of consensus, for which the three values are the deadline of a heartbeat, the deadline of a vote,
    /// and the lease. An answer can take a round trip and two syncs.
    pub(crate) fn deadlines(&self) -> Self {
        Self {
            heartbeat_ms: self.heartbeat_ms.max(1_500),
            election_min_ms: self.election_min_ms.max(2_000),
            election_max_ms: self.election_max_ms.max(2_500),
        }
    }
}

/// Together with a pause of 0.5 s, it stays below the silence that is tolerated by default.
const IDLE_HEARTBEAT: Duration = Duration::from_millis(150);

/// Options of a replica.
#[derive(Clone)]
pub struct ReplicaOptions {
    /// Id of this node.
    pub id: NodeId,
    /// Folder of its log, snapshots and version history.
    pub dir: PathBuf,
    /// True at the first start only. Otherwise a missing log is an error: the node would forget its votes.
    pub fresh: bool,
    /// Timing of heartbeats and elections.
    pub timing: Timing,
    /// A snapshot is written when the log has grown by this many bytes since the last one, or by the size of
    /// the last snapshot if that is larger. Smaller values cost disk writes, larger ones a longer start.
    pub snapshot_after_bytes: u64,
    /// Size of the log that is kept after a snapshot for members that lag, bytes.
    pub keep_log_bytes: u64,
    /// Writes are refused when the disk has less free space than this, bytes.
    pub reserve_bytes: u64,
    /// The source of the time in commands.
    pub clock: Arc<Clock>,
    /// Creates channels to peers.
    pub dial: Arc<dyn Dial>,
}

impl ReplicaOptions {
    /// Options with default values.
    pub fn new(id: NodeId, dir: impl Into<PathBuf>, dial: Arc<dyn Dial>) -> Self {
        Self {
            id,
            dir: dir.into(),
            fresh: true,
            timing: Timing::default(),
            snapshot_after_bytes: 64 * 1024 * 1024,
            keep_log_bytes: 16 * 1024 * 1024,
            reserve_bytes: 4 * 1024 * 1024,
            clock: Arc::default(),
            dial,
        }
    }
}
