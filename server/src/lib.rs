//! A Holdfast node: consensus, storage and identity behind a gRPC API.
//!
//! A [`node::Node`] is one replica of the store. It serves clients and other nodes on one port, and runs the
//! background tasks of its cluster. The program `kvd` runs one node; a program with an embedded store links this
//! crate and starts with [`Embedded`].
//!
//! This crate puts a node together from three parts:
//!
//! | part | contains |
//! |---|---|
//! | the crate `holdfast-kernel` | what every node does, and the invariants of a node. It knows no feature. [`dir`], [`identity`] and [`status`] come from there |
//! | the crate `holdfast-etcd` | the etcd v3 API, as a translation for the kernel |
//! | `features` | one folder for each of certificates, changes, backup, recovery, lost keys, alerts, fleet, escrow, services, apps, conditions, transit and syslog, and one list of them |
//!
//! Each of its modules uses only those below it:
//!
//! | module | contains |
//! |---|---|
//! | `cli` | the commands of `kvd`; its modules are re-exported here |
//! | [`embedded`] | a replica in a program of its own |
//! | `http` | metrics, health and readiness over HTTP |
//! | [`node`] | starts and stops a node |
//! | `api` | the gRPC services that have methods of both the kernel and a feature |
//! | `features` | see above. Some use others: recovery reads backups, and backups look for encryption keys |
//! | `setup` | creates the folder of a first or a further node: [`init`], [`join`], [`operator`] |
//!
//! The SDK is used by `cli`, for the client of an embedded replica, and to write the files of clients (contexts and their
//! list of members). `api` and `features` take only the records of alerts from it.

pub mod embedded;
#[cfg(feature = "programs")]
pub mod http;
pub mod node;

mod api;
#[cfg(feature = "programs")]
mod cli;
mod features;
mod listen;
mod setup;

#[cfg(feature = "programs")]
pub use cli::{command, demo, dev, run, telemetry};
pub use embedded::Embedded;
pub use features::{
    backup,
    recovery::{recover, restore},
};
/// The SDK, for the client of an embedded replica.
pub use holdfast_client as client;
#[doc(inline)]
pub use holdfast_kernel::{
    dir::{self, configuration},
    identity::{self, JoinToken, tls},
    status,
};
pub use holdfast_proto::NodeName;
pub use holdfast_seal::Protector;
pub use setup::{init, join, operator};

/// Metadata of requests and responses.
pub mod observe {
    #[doc(inline)]
    pub use holdfast_kernel::gate::native::{CLUSTER, LEADER};
}
