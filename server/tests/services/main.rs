//! Runs real nodes in this process and tests the behaviour and the errors of each method.

#![allow(
    clippy::unwrap_used,
    reason = "a test that cannot set itself up has failed"
)]

mod access;
mod approve;
mod audit;
mod ca_rotation;
mod certificates;
mod cluster;
mod concealment;
mod etcd;
mod kv;
mod layers;
mod lease;
mod lock;
mod nodes;
mod paging;
mod secrets;
mod watch;
