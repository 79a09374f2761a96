//! Which files a service gets after a failure, where that depends on trials and on what the agent has stored.

use std::fs;

use holdfast_tests::harness::program;
use tokio::process::Command;

use super::{Machine, added, attached, failover::until_running_on};
use crate::until;

/// It cannot start with `bad` or `typo` in `a`. The check notices only `bad`.
const SERVICE: &str = "grep -qE 'bad|typo' $ROOT/etc/shop/a && exit 1; echo $$ >$ROOT/pid; cat $ROOT/etc/shop/a >$ROOT/started; exec sleep 1000";

async fn kill_service(machine: &Machine) {
    let pid = fs::read_to_string(machine.root.join("pid")).unwrap();
    program::run(Command::new("kill").args(["-KILL", pid.trim()])).await;
}

/// Kills the service, and returns the file with which it runs after the search and the second try.
async fn crash(machine: &Machine) -> String {
    let started = machine.root.join("started");
    let healthy_starts = || machine.log().matches("the service is healthy").count();
    let before = healthy_starts();
    kill_service(machine).await;
    until("two starts", || healthy_starts() >= before + 2).await;
    fs::read_to_string(started).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn the_files_of_a_trial_return_with_the_revision_that_published_them() {
    let (_cluster, first, mut second) = attached(&["--failover", "--exec", SERVICE]).await;
    until_running_on(&first).await;
    first.write("a", "2");
    first.app("push", &["--wait", "1s"]).await.success();
    let published = first.admin.json("app history shop").await["versions"][0]["revision"].as_u64();
    first.write("a", "typo");
    first.app("push", &["--now"]).await.success();
    // A new agent knows its kept files only by the revisions at which they were kept.
    second.start();
    kill_service(&first).await;
    for machine in [&first, &second] {
        machine
            .until_status("the last good files were restored")
            .await;
        machine.until_file("a", "2").await;
    }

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
#[ignore = "nightly: slow"]
async fn a_mistake_in_a_captured_file_costs_no_earlier_save() {
    let (_cluster, first) = added(&["--capture", "--failover", "--exec", SERVICE]).await;
    let save = async |content| {
        until_running_on(&first).await;
        let installations = || first.log().matches("installed a set").count();
        let before = installations();
        first.write("a", content);
        until("the capture", || installations() > before).await;
    };
    save("earlier").await;
    save("2").await;
    save("typo").await;
    assert_eq!(crash(&first).await, "2");

    // The check holds the next mistake back.
    save("3").await;
    first.write("a", "bad");
    assert_eq!(crash(&first).await, "3");
    assert!(first.kept().await.iter().any(|it| it.1 == "bad"));
    first.admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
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
    node.until_file("a", "2").await;
    node.admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_search_is_no_rejection_and_its_files_are_not_published() {
    let options = [
        "--failover",
        "--exec",
        SERVICE,
        "--health",
        "[ ! -e $ROOT/busy ]",
    ];
    let (_cluster, first) = added(&options).await;
    until_running_on(&first).await;
    first.write("a", "typo");
    first.app("push", &["--now"]).await.success();
    fs::write(first.root.join("busy"), "").unwrap();
    kill_service(&first).await;
    first.until_status("tries which files work").await;
    let findings = first.admin.run("check").await.stdout;
    assert!(
        findings.contains("tries which files work") && !findings.contains("--to"),
        "{findings}"
    );
    first
        .app("push", &["--force"])
        .await
        .fails(1, &["tries earlier files"]);
    first.admin.ok("service stop shop").await;
}
