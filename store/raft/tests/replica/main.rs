//! Replicas in one process: clusters that lose nodes, links, leaders and disks.

#![allow(clippy::unwrap_used, reason = "the helpers are tests too")]

mod barrier;
mod cluster;
mod common;
mod failing_disk;
mod openraft_pitfalls;
mod reverted;
#[path = "../../../disk/tests/crash/shim.rs"]
#[allow(dead_code, reason = "the disk's own suite also records")]
mod shim;
