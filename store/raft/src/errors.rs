//! One error type for each operation of a replica. Each variant says whether the operation took effect.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_disk::OpenError;
use holdfast_proto::NodeId;

/// Why a replica did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The files could not be opened. The source names the file and what to do.
    #[error("the replica's files could not be opened")]
    Open(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A file is damaged or missing, and cannot be rebuilt.
    #[error("{path} is damaged ({why})")]
    Damaged {
        /// The file or folder.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The values of [`Timing`](crate::Timing) do not fit together.
    #[error("invalid timing: {0}")]
    Timing(String),
    /// Consensus did not start.
    #[error("consensus did not start: {0}")]
    Consensus(String),
}

impl StartError {
    /// The node has joined a cluster, but its log in `dir` is missing.
    pub(crate) fn wiped(dir: &Path) -> Self {
        Self::Damaged {
            path: dir.to_owned(),
            why: "its log is missing, so the node could vote twice in one term".to_owned(),
        }
    }
}

impl From<OpenError> for StartError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Damaged { path, why } => Self::Damaged { path, why },
            other => Self::Open(Box::new(other)),
        }
    }
}

/// Why a cluster was not created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InitializeError {
    /// The node belongs to a cluster already.
    #[error("this node already belongs to a cluster; nothing was changed")]
    AlreadyInitialized,
    /// The node has stopped.
    #[error("the replica has stopped: {why}")]
    Stopped {
        /// The reason.
        why: String,
    },
}

/// Why a proposal was not answered.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeError {
    /// Not applied: no leader accepted it in time.
    #[error("no leader was found within {waited:.1?}; nothing was written")]
    NoLeader {
        /// Time since the start of the call.
        waited: Duration,
    },
    /// The command may have been applied, or may still be.
    #[error("the outcome is unknown: {why}; the write may still be applied")]
    Unknown {
        /// What failed.
        why: String,
    },
    /// Not applied: the leader refused it.
    #[error("{why}; nothing was written")]
    Refused {
        /// The reason, and what to do.
        why: String,
    },
    /// Not applied: this node has stopped.
    #[error("the replica has stopped: {why}; nothing was written")]
    Stopped {
        /// The reason.
        why: String,
    },
}

/// Why a linearizable read cannot be served.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BarrierError {
    /// The cluster has committed entries that this node cannot store.
    #[error(
        "this node is not up to date because its disk is full; free some space, or use another node"
    )]
    DiskFull,
    /// No leader confirmed in time that it still leads.
    #[error("no leader with a quorum answered within {waited:.1?}")]
    NoQuorum {
        /// Time since the start of the call.
        waited: Duration,
    },
    /// The node has stopped.
    #[error("the replica has stopped: {why}")]
    Stopped {
        /// The reason.
        why: String,
    },
}

/// Why the membership was not changed, or the leadership not transferred.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// This node is not the leader.
    #[error("only the leader can change members; nothing was changed")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The id belongs or belonged to another node.
    #[error("node id {id} was used before and cannot be reused; join with a new id")]
    IdUsed {
        /// The node id.
        id: NodeId,
    },
    /// The node is not a member.
    #[error("node {id} is not a member")]
    NotMember {
        /// The node id.
        id: NodeId,
    },
    /// The cluster would have no voter left.
    #[error("node {id} is the last voter and cannot be removed")]
    LastVoter {
        /// The node id.
        id: NodeId,
    },
    /// Another change has not been completed.
    #[error("another membership change is in progress; try again later")]
    InProgress,
    /// The node lags too far to vote.
    #[error("node {id} lags by {behind} log entries; promote it when it has caught up")]
    Lagging {
        /// The node id.
        id: NodeId,
        /// Number of missing log entries.
        behind: u64,
    },
    /// No other voter became leader.
    #[error("the leadership was not transferred: {why}")]
    NoSuccessor {
        /// The reason.
        why: String,
    },
    /// The change may have taken effect, or may still do so.
    #[error("the outcome is unknown: {why}; check the members before you try again")]
    Unknown {
        /// What failed.
        why: String,
    },
    /// The node has stopped.
    #[error("the replica has stopped: {why}")]
    Stopped {
        /// The reason.
        why: String,
    },
}

/// Why no snapshot was written.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// No entry has been applied yet.
    #[error("there is nothing to write a snapshot of yet")]
    Empty,
    /// The snapshot could not be written. The log was not purged.
    #[error("the snapshot could not be written: {why}; the log is not purged")]
    Write {
        /// The reason.
        why: String,
    },
    /// The node has stopped.
    #[error("the replica has stopped: {why}")]
    Stopped {
        /// The reason.
        why: String,
    },
}
