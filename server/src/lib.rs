//! A Holdfast node: consensus, storage and identity behind a gRPC API.
//!
//! A [`node::Node`] is one replica of the store. It serves clients and other nodes on one port, and runs the
//! background tasks of its cluster. The program `kvd` runs one node; a program with an embedded store links this
//! crate and starts with [`Embedded`].
//!
//! The modules, from top to bottom. Each depends only on those below it:
//!
//! | module | contains |
//! |---|---|
//! | `cli` | the commands of `kvd`; its modules are re-exported here |
//! | [`embedded`] | a replica in a program of its own |
//! | `http` | metrics, health and readiness over HTTP |
//! | [`node`] | starts and stops a node |
//! | `etcd` | the etcd v3 API |
//! | `api` | Holdfast's own gRPC API |
//! | `tasks` | background work: membership, certificates, keyring, leases, backups |
//! | `health` | the status, and findings: what needs attention |
//! | `alerts` | notifies receivers of findings |
//! | `certificates` | certificates of services |
//! | `changes` | schemas, rollouts and proposals |
//! | `admission`, `cluster_version` | the one way from a request to the log; calls back the rules of the three above |
//! | `access` | callers and their rights |
//! | `context` | what services and tasks share: replica, peers, clocks, fence |
//! | [`backup`], `keyring`, `audit`, `escrow` | backup files, the keys for secrets, the audit log, markers of revealed secrets |
//! | [`dir`] | the node's folder and `node.toml` |
//! | [`identity`] | the cluster CA, certificates, join tokens, TLS |
//! | [`status`] | errors as clients see them |
//!
//! Invariants:
//!
//! * **Every node serves every request.** A write is forwarded to the leader; a linearizable read is a barrier
//!   followed by a local read. Followers ask the leader to renew leases and to change the membership.
//! * **Access is denied by default**, for every method, range and event.
//! * **Every change of keys passes `admission`**, also those of the leader's own tasks.
//! * **An error says whether the write may have been applied.** It carries a code, one sentence, and a reason that
//!   programs can match.
//! * **Watchers have no queue.** A watch, like a waiting lock, is a cursor over the changes in the store. A slow
//!   reader lags and costs nothing.
//! * **No single wall clock decides anything.** Leases use the leader's monotonic clock; cluster time follows a
//!   wall clock only while most voters' clocks agree with it.
//! * **Values are never logged**, neither in spans nor in errors.
//!
//! Not here: consensus (`holdfast-raft`), the meaning of a command (`holdfast-core`), the files of the store
//! (`holdfast-disk`).

pub mod dir;
pub mod embedded;
#[cfg(feature = "programs")]
pub mod http;
pub mod identity;
pub mod node;
pub mod status;

mod access;
mod admission;
mod api;
mod audit;
mod cli;
mod cluster_version;
mod context;
mod etcd;
mod feature;
mod features;
mod gate;
mod health;
mod keyring;
mod setup;
mod tasks;

#[cfg(feature = "programs")]
pub use cli::{command, demo, dev, run, telemetry};
pub use dir::configuration;
pub use embedded::Embedded;
pub use features::{
    backup,
    recovery::{recover, restore},
};
/// The SDK, for the client of an embedded replica.
pub use holdfast_client as client;
pub use holdfast_proto::NodeName;
pub use holdfast_seal::Protector;
pub use identity::{JoinToken, tls};
pub use setup::{init, join, operator};

/// Metadata of requests and responses.
pub mod observe {
    pub use crate::gate::native::{CLUSTER, LEADER};
}
