//! Why an embedded replica did not start.

use std::path::PathBuf;

use holdfast_kernel::{dir::DirError, identity::TokenError};
use holdfast_proto::{NodeNameError, limits};

use crate::{
    features::recovery::restore::RestoreError,
    node::StartError,
    setup::{init::InitError, join::JoinError},
};

/// Why an embedded replica did not start, or why its repair failed. A failed start leaves nothing running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EmbeddedError {
    /// The folder has no replica yet, and the program has named no cluster to found or join.
    #[error(
        "there is no replica in {}; call `cluster` with the addresses of all replicas, or `join` with a token",
        .0.display()
    )]
    Missing(PathBuf),
    /// The name of the replica is invalid, or this machine has no usable name.
    #[error("{name:?} cannot be the name of a replica: {source}; choose one with `name`")]
    Name {
        /// The name that was refused.
        name: String,
        /// Why the name is invalid.
        source: NodeNameError,
    },
    /// The cluster's secret or the list of addresses cannot be used.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The recovery secret cannot be used.
    #[error("the recovery secret {0}; generate one with `openssl rand -hex 32`")]
    RecoverySecret(&'static str),
    /// The passphrase is empty.
    #[error("the passphrase is empty, or has only white space; set one, or start without it")]
    EmptyPassphrase,
    /// There is a previous passphrase, but no new one.
    #[error(
        "there is a previous passphrase, but no new one; nothing was changed. A passphrase cannot be removed, so give both, or \
         only the present one as the passphrase"
    )]
    NoNewPassphrase,
    /// The new address of this replica is that of another member.
    #[error(
        "this folder is that of the replica at {stored}, and {address} belongs to another member; nothing was changed; give each \
         replica its own folder and address. If the machines have taken each other's addresses, move in two steps: start all \
         replicas with unused addresses, such as another port, and then with the new ones"
    )]
    AddressTaken {
        /// The new address of this replica.
        address: String,
        /// The address that this replica had before.
        stored: String,
    },
    /// The folder is a copy: the secret and all addresses differ from those with which the folder has run.
    #[error(
        "{} is a copy from another cluster, because its secret and all addresses of its list have changed; no other node was \
         contacted. If it is the original, first start it with the new secret and its earlier addresses. To make a copy a cluster \
         of its own, run `kvd recover` on it with the secrets of this start (a program that has not done so at its previous start calls `Embedded::recover`), \
         and start the other replicas with empty folders",
        .0.display()
    )]
    Copy(PathBuf),
    /// The cluster has not accepted the new recovery key.
    #[error("the replacement of the recovery key is not complete; repeat the call")]
    RecoveryKey(#[source] Box<holdfast_client::WriteError>),
    /// [`Embedded::replace`](super::Embedded::replace) was called without [`Embedded::cluster`](super::Embedded::cluster).
    #[error("`replace` needs the secret and the addresses of the replicas; call `cluster` first")]
    NoList,
    /// A restore would create a second cluster beside the one at this address.
    #[error(
        "a cluster still runs at {0}; nothing was restored; join it (a program calls `Embedded::start` or `Embedded::replace`), \
         or first stop its replicas and move their folders away"
    )]
    ClusterRuns(String),
    /// The folder was restored from one backup, and the file is not that backup.
    #[error(
        "{} was restored from another backup than {}; nothing was changed. To keep its data, start without `restore`. To restore \
         this file, stop all replicas, move the folder away on each of them, and repeat the call",
        dir.display(),
        file.display()
    )]
    OtherBackup {
        /// The folder of the replica.
        dir: PathBuf,
        /// The file that was not restored.
        file: PathBuf,
    },
    /// The backup could not be restored.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The join token is invalid.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The folder cannot be used.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The cluster could not be created.
    #[error(transparent)]
    Init(#[from] InitError),
    /// The cluster could not be joined.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The replica did not start.
    #[error(transparent)]
    Start(#[from] StartError),
}

/// Why the cluster's secret or the list of the replicas' addresses cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BootstrapError {
    /// The cluster's secret has only this many characters, so it could be guessed.
    #[error("the cluster's secret has {0} characters; use at least 32 random ones")]
    Short(usize),
    /// The entry of the list with this number is no usable address. The first entry has the number 1.
    #[error(
        "entry {0} of the list is no address at which others can reach a replica; write HOST:PORT, like 10.0.0.7:7101"
    )]
    Address(usize),
    /// An address is listed twice.
    #[error("{0} is listed twice; give each replica its own address")]
    Repeated(String),
    /// The list has this many addresses, which is more than a cluster can have members.
    #[error("{0} addresses are listed, but a cluster has at most {max} members; let the other instances connect as clients", max = limits::MEMBERS)]
    TooMany(usize),
    /// This replica is not in the list.
    #[error(
        "{own} is not among the addresses of the replicas ({peers}); listen on one of them or advertise it, and use the same list everywhere"
    )]
    NotListed {
        /// The address of this replica.
        own: String,
        /// The listed addresses, separated by commas.
        peers: String,
    },
}
