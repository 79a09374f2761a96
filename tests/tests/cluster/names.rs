//! Nodes and clients that know each other by name, with the system's resolver and name servers of their own.

use std::{path::Path, time::Duration};

use holdfast_tests::harness::{Folder, binaries, program};
use tokio::process::Command;

/// Runs a function of `names/cases.sh` in a network without a way out. All its processes end with it.
async fn run(case: &str) {
    let folder = Folder::new().unwrap();
    let mut command = Command::new("unshare");
    command
        .args(["--net", "--pid", "--mount-proc", "--kill-child", "bash"])
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/names/cases.sh"))
        .arg(case)
        .env("KVD", binaries::kvd())
        .env("KVCTL", binaries::kvctl())
        .current_dir(folder.path());
    program::run_for(&mut command, Duration::from_secs(300))
        .await
        .success();
}

#[tokio::test]
#[ignore = "nightly: needs root, iproute2 and Python"]
async fn each_unusable_address_has_its_own_advice() {
    run("errors").await;
}

#[tokio::test]
#[ignore = "ci: needs root, iproute2 and Python"]
async fn a_new_node_listens_on_ipv6_if_its_name_has_such_an_address() {
    run("only_ipv6").await;
}

#[tokio::test]
#[ignore = "nightly: needs root, iproute2 and Python"]
async fn a_name_that_was_deleted_loses_its_addresses() {
    run("deleted_name").await;
}

#[tokio::test]
#[ignore = "nightly: needs root, iproute2 and Python"]
async fn names_may_appear_late_change_fail_and_have_several_addresses() {
    run("changing_names").await;
}

#[tokio::test]
#[ignore = "nightly: each look-up takes 5 s"]
async fn a_silent_name_server_is_not_taken_for_silent_nodes() {
    run("slow_look_ups").await;
}
