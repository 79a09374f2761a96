//! Real processes and the faults that tests inject.
//!
//! [`Cluster`] runs `kvd` processes, with SIGKILL, SIGSTOP and restart. Their network is plain loopback, a
//! [`Fabric`] of proxies that can be cut, delayed and degraded without root, or network
//! [namespaces](netns), which need root. [`Etcd`] runs etcd, to compare with, and [`Agent`] runs `kvagent`,
//! with which [`failover`] runs a service.
//! [`Syncs`] makes disks slow, and [`vm`] pauses and reverts nodes. A cluster must report each [`outage`].
//! The [`reaper`] kills all processes of a test that ends, and a [`Folder`] stays when its test fails.

pub mod agent;
pub mod binaries;
pub mod clock;
pub mod cluster;
pub mod connections;
pub mod etcd;
pub mod fabric;
pub mod failover;
pub mod folder;
pub mod http;
pub mod netns;
pub mod outage;
pub mod ports;
pub mod process;
pub mod program;
pub mod reaper;
mod reservation;
pub mod small_disk;
pub mod syncs;
pub mod vm;
pub mod wait;

pub use agent::Agent;
pub use cluster::{Cluster, ClusterOptions, Network};
pub use etcd::{Etcd, EtcdOptions};
pub use fabric::Fabric;
pub use folder::Folder;
pub use process::Process;
pub use syncs::Syncs;
