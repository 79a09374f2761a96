//! The etcd API of `kvd`, compared with etcd and used by etcd's own clients.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod application;
mod client_suite;
mod differential;
mod etcdctl;
mod faults;
mod gateway;
mod migration;
mod patroni;
#[cfg(feature = "bench")]
mod side_by_side;
mod tooz;
