//! The etcd API of `kvd`, compared with etcd and used by etcd's own clients.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod application;
#[cfg(feature = "bench")]
mod benchmark;
mod client_suite;
mod differential;
mod etcdctl;
mod faults;
mod gateway;
mod migration;
mod patroni;
mod tooz;
