//! Which files a service gets after a failure, where that depends on trials and on what the agent has stored.

use std::fs;

use holdfast_tests::harness::program;
use tokio::process::Command;

use super::{Machine, attached, failover::until_running_on};
use crate::until;

/// It cannot start with `bad` or `typo` in `a`. The check notices only `bad`.
const SERVICE: &str = "grep -qE 'bad|typo' $ROOT/etc/shop/a && exit 1; echo $$ >$ROOT/pid; cat $ROOT/etc/shop/a >$ROOT/started; exec sleep 1000";

/// Kills the service, and returns the file with which it starts again.
async fn crash(machine: &Machine) -> String {
    let started = machine.root.join("started");
    let healthy_starts = || machine.log().matches("the service is healthy").count();
    let before = healthy_starts();
    fs::remove_file(&started).unwrap();
    let pid = fs::read_to_string(machine.root.join("pid")).unwrap();
    program::run(Command::new("kill").args(["-KILL", pid.trim()])).await;
    let content = || fs::read_to_string(&started).unwrap_or_default();
    until("a start", || {
        healthy_starts() > before && !content().is_empty()
    })
    .await;
    content()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn the_files_of_a_trial_return_with_the_revision_that_published_them() {
    let (_cluster, first, mut second) = attached(&["--failover", "--exec", SERVICE]).await;
    until_running_on(&first).await;
    first.write("a", "2");
    first.app("push", &["--wait", "1s"]).await.success();
    let published = first.admin.json("app history shop").await["versions"][0]["revision"].as_u64();
    first.write("a", "3");
    first.app("push", &["--now"]).await.success();
    // A new agent knows its kept files only by the revisions at which they were kept.
    second.start();
    assert_eq!(crash(&first).await, "2");
    second.until_file("a", "2").await;

    // The next agent would tell the spares this revision.
    let log = first.log();
    let line = log
        .lines()
        .rfind(|it| it.contains("installed a set"))
        .unwrap();
    let installed = line.rsplit_once("revision=").unwrap().1.parse().ok();
    assert!(installed >= published && published.is_some(), "{log}");
    first.admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_mistake_in_a_captured_file_costs_no_earlier_save() {
    let (_cluster, first, second) = attached(&["--capture", "--failover", "--exec", SERVICE]).await;
    let save = async |content| {
        until_running_on(&first).await;
        let installations = || first.log().matches("installed a set").count();
        let before = installations();
        first.write("a", content);
        second.until_file("a", content).await;
        until("the capture", || installations() > before).await;
    };
    save("earlier").await;
    save("2").await;
    // It is captured when the service is down already.
    first.write("a", "typo");
    assert_eq!(crash(&first).await, "2");

    // Going back was no change, and the check holds the next mistake back.
    for content in ["3", "3 again"] {
        save(content).await;
        first.write("a", "bad");
        assert_eq!(crash(&first).await, content);
    }
    assert!(first.kept().await.iter().any(|it| it.1 == "bad"));
    first.admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_restart_that_finds_a_signalled_typo_goes_back_to_the_files_before_it() {
    let cluster = super::cluster().await;
    let mut node = Machine::new(&cluster, "n1");
    node.write("a", "1");
    let options = [
        "/etc/shop",
        "--failover",
        "--exec",
        SERVICE,
        "--reload",
        "true",
    ];
    node.app("add", &options).await.success();
    node.start();
    until_running_on(&node).await;
    node.write("a", "2");
    node.app("push", &["--now", "--restart"]).await.success();
    node.write("a", "typo");
    node.app("push", &["--now"]).await.success();
    node.app("push", &["--restart"])
        .await
        .fails(1, &["reverted"]);
    // The store still has the typo, which a reload would seem to accept.
    node.until_status("the last good files were restored").await;
    assert_eq!(node.read("a"), "2");
    node.admin.ok("service stop shop").await;
}
