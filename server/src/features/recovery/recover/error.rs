//! Why a cluster was not recovered.

use holdfast_kernel::{
    dir::{DirError, NodeKeyFileError},
    identity::KeyError,
};

use crate::features::{backup::BackupError, recovery::restore::RestoreError};

/// Why a cluster was not recovered. Nothing was changed, unless the disk failed while the data was replaced; repeat the
/// recovery then.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The folder is that of a witness.
    #[error(
        "this node is a witness, which has no keys and cannot serve clients; nothing was changed; recover another \
         survivor, or use `kvd restore --keep-identity`"
    )]
    Witness,
    /// The node has never served, or was removed.
    #[error(
        "this node has not received the data yet, or was removed from the cluster; nothing was changed; recover \
         another survivor, or use `kvd restore --keep-identity` (a program calls `Embedded::restore`)"
    )]
    NotMember,
    /// The node cannot open the keyring, so a recovery would lose the secrets.
    #[error(
        "this node cannot open the keyring, so the secrets would be lost; nothing was changed; put keyring/node.key \
         back, or write a backup with `kvd recover --save FILE`, and give it to `kvd restore --keep-identity` with the recovery shares"
    )]
    KeyringClosed,
    /// A majority of the voters is left, so the cluster needs no recovery.
    #[error(
        "the cluster still has a quorum with {answering}, and needs no recovery; nothing was changed; start its \
         nodes, and remove lost ones with `kvctl member remove` (a program calls `Embedded::replace`); if they have only just failed, repeat this"
    )]
    QuorumAnswers {
        /// The names of the members that answer.
        answering: String,
    },
    /// Another surviving node has newer data, so its recovery would lose less.
    #[error(
        "{node} answers and has newer data, up to revision {revision}; nothing was changed; stop {node}, and run `kvd \
         recover` there (a program calls `Embedded::recover`)"
    )]
    NewerLog {
        /// The name of the node with the newer data.
        node: String,
        /// The newest revision that the other node has.
        revision: u64,
    },
    /// The cluster was already recovered on another node, and runs.
    #[error(
        "the cluster was recovered on {node} at {at}, and answers; nothing was changed; to join that cluster, run \
         `kvd join` with a new folder (a program calls `Embedded::replace`)"
    )]
    AlreadyRecovered {
        /// The node on which the cluster was recovered.
        node: String,
        /// The time of that recovery, as text for people.
        at: String,
    },
    /// The log or the snapshot cannot be read.
    #[error(
        "the data of this node cannot be read; nothing was changed; recover another survivor, or use `kvd restore \
         --keep-identity` (a program calls `Embedded::restore`)"
    )]
    Damaged(#[from] holdfast_raft::StartError),
    /// The list or a secret of an embedded replica cannot be used, so the folder might be a copy.
    #[error(transparent)]
    List(Box<dyn std::error::Error + Send + Sync>),
    /// A copy could not become a cluster of its own.
    #[error("this copy of a folder could not get a new id and CA; nothing was changed")]
    Copy(#[source] Box<RestoreError>),
    /// The new data could not be written.
    #[error(transparent)]
    Snapshot(#[from] holdfast_disk::SnapshotError),
    /// The backup could not be written.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The folder cannot be used.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The node key cannot be opened.
    #[error(transparent)]
    NodeKey(#[from] NodeKeyFileError),
    /// The new generation could not be signed.
    #[error(transparent)]
    Key(#[from] KeyError),
}

impl RecoverError {
    /// Whether other members may have prevented the recovery, so that it would succeed while they are down.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::NotMember
                | Self::QuorumAnswers { .. }
                | Self::NewerLog { .. }
                | Self::AlreadyRecovered { .. }
        )
    }
}
