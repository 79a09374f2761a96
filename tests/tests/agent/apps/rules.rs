//! What the six rules do to real files and processes. The planner's simulation tests when they apply.

use std::{collections::BTreeSet, fs, path::Path};

use holdfast_tests::{
    harness::{Process, binaries, program, small_disk::SmallDisk, wait},
    releases::Release,
};
use tokio::process::Command;

use super::{
    Machine, added, attached,
    failover::{SERVICE, lose_power, until_running_on},
};
use crate::{TIMEOUT, until};

/// Waits until the status of the service has a line for this machine with these words.
async fn until_candidate(machine: &Machine, words: &str) {
    let is_it = |line: &str| line.starts_with(machine.name) && line.contains(words);
    let has_line = || async {
        let status = machine.admin.run("service status shop").await.stdout;
        status.lines().any(is_it).then_some(())
    };
    wait::until(words, TIMEOUT, has_line).await.unwrap();
}

async fn dpkg(machine: &Machine, action: &str, subject: impl AsRef<Path>) {
    let mut command = Command::new("dpkg");
    command.arg("--root").arg(&machine.root);
    command.args([
        "--force-not-root",
        "--force-bad-path",
        "--log=/dev/null",
        action,
    ]);
    program::run(command.arg(subject.as_ref())).await.success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_restart_installs_a_push_again_after_the_service_has_saved_over_it() {
    let (_cluster, first, second) = attached(&["--capture", "--failover", "--exec", SERVICE]).await;
    until_running_on(&first).await;
    let mut edit = Command::new(binaries::kvctl());
    edit.env("HOLDFAST_CONTEXT", &first.admin.context)
        .env("VISUAL", "sed -i s/1/2/");
    let edited = program::run(edit.args(["app", "edit", "shop", "b", "--restart", "--now"])).await;
    assert!(
        edited.stderr.contains("has started with the files"),
        "{edited:?}"
    );
    assert_eq!(fs::read_to_string(first.root.join("started")).unwrap(), "2");
    assert_eq!(first.kept().await[0].1, "saved");

    // An edit that the agent has captured before the push, and one that it captures meanwhile.
    for (content, is_captured) in [("3", true), ("4", false)] {
        first.write("b", content);
        if is_captured {
            second.until_file("b", content).await;
        }
        first.app("push", &["--restart", "--now"]).await.success();
        assert_eq!(
            fs::read_to_string(first.root.join("started")).unwrap(),
            content
        );
        second.until_file("b", content).await;
    }
    first.admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_push_that_the_service_saves_over_is_not_called_published() {
    let reload = "grep -q 2 $ROOT/etc/shop/b && printf old >$ROOT/etc/shop/b; true";
    let (_cluster, mut first, second) = attached(&["--capture", "--reload", reload]).await;
    first.agent = None;
    first.write("b", "2");
    first
        .app("push", &["--now"])
        .await
        .fails(1, &["saved /etc/shop/b again", "--restart"]);
    assert_eq!(second.read("b"), "old");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_reverted_push_returns_when_the_service_works_with_earlier_files_than_the_stored() {
    let (_cluster, first, _second) = attached(&[]).await;
    first.write("a", "bad");
    // No file keeps the earlier content, so a revision after the push deletes it.
    first.write("b", "2");
    first.app("push", &["--now"]).await.fails(1, &["rejected"]);
    first.until_file("a", "1").await;
    let rejected = first.until_rejection_names_the_push().await;
    first.write("a", "bad again");
    let pushed = first.app("push", &["--force"]).await;
    assert!(!pushed.stderr.contains("does not work yet"), "{pushed:?}");
    pushed.fails(1, &["the change was reverted"]);

    // The revision before a push has only stored its contents.
    let rollback = format!("app rollback shop --now --to {}", rejected - 1);
    first.admin.ok(&rollback).await;
    let history = first.admin.json("app history shop").await;
    let versions = &history["versions"];
    let note = format!("rolled back to revision {}", versions[2]["revision"]);
    assert_eq!(versions[0]["note"], note);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reverted_trial_restores_the_edits_that_it_has_replaced() {
    let (_cluster, first, _second) = attached(&[]).await;
    first.write("b", "mine");
    first.until_status("/etc/shop/b").await;
    let mut edit = Command::new(binaries::kvctl());
    edit.env("HOLDFAST_CONTEXT", &first.admin.context)
        .env("VISUAL", "sed -i s/1/2/");
    edit.args(["app", "edit", "shop", "b", "--wait", "60s"]);
    let revert = async {
        first.until_file("b", "2").await;
        first.admin.ok("rollout revert holdfast/apps/shop/").await;
    };
    tokio::join!(program::run(&mut edit), revert);
    first.until_file("b", "mine").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_spare_with_an_edit_takes_over_only_without_it() {
    let (_cluster, mut first, second) = attached(&["--failover", "--exec", SERVICE]).await;
    until_running_on(&first).await;
    // An edit counts also if it is too large to store.
    let large = "x".repeat(2 << 20);
    second.write("b", &large);
    until_candidate(&second, "unpublished edits").await;
    second.app("discard", &["--yes"]).await.success();
    assert_eq!(second.read("b"), "1");
    second.write("b", &large);
    second.write("c", "mine");
    second.until_status("/etc/shop/c").await;
    first.write("a", "2");
    let pushed = first.app("push", &["--now"]).await;
    assert!(pushed.stderr.contains("checked and reloaded"), "{pushed:?}");
    second.until_file("a", "2").await;
    assert_eq!(second.read("c"), "mine");

    // It hands the service over, and leaves no other node.
    first.admin.ok("service stop shop").await;
    first.agent = None;
    first
        .admin
        .ok("delete holdfast/services/shop/nodes/n1")
        .await;
    first.admin.run("service start shop").await;
    until_running_on(&second).await;
    assert_eq!(
        fs::read_to_string(second.root.join("started")).unwrap(),
        "1"
    );
    let kept = BTreeSet::from_iter(second.kept().await.into_iter().map(|it| it.1));
    assert!(kept == BTreeSet::from([large, "mine".to_owned()]));
    first.admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_returns_if_the_service_also_fails_without_it() {
    let service =
        format!("cat $ROOT/etc/shop/a >>$ROOT/tried; [ -e $ROOT/down ] && exit 1; {SERVICE}");
    let (_cluster, first) = added(&["--failover", "--exec", &service]).await;
    until_running_on(&first).await;
    first.admin.ok("service stop shop").await;
    first.write("a", "M");
    first.write("b", "1");
    for (file, content) in [("down", ""), ("tried", "")] {
        fs::write(first.root.join(file), content).unwrap();
    }
    first.admin.run("service start shop").await;
    let tried = || fs::read_to_string(first.root.join("tried")).unwrap();
    until("three starts", || tried().starts_with("M1M")).await;
    first.admin.ok("service stop shop").await;
    first.until_file("a", "M").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs dpkg"]
async fn what_dpkg_writes_or_deletes_waits_for_a_push() {
    let reload = "[ ! -e $ROOT/needs ] || cmp $ROOT/needs $ROOT/etc/shop/c";
    let (cluster, first, second) = attached(&["--capture", "--reload", reload]).await;
    let source = cluster.folder().join("package");
    let control =
        "Package: shop\nVersion: 1\nArchitecture: all\nMaintainer: nobody\nDescription: shop\n";
    for (file, content) in [
        ("DEBIAN/control", control),
        ("DEBIAN/conffiles", "/etc/shop/c\n"),
        ("etc/shop/c", "packaged"),
    ] {
        fs::create_dir_all(source.join(file).parent().unwrap()).unwrap();
        fs::write(source.join(file), content).unwrap();
    }
    program::run(Command::new("dpkg-deb").arg("--build").arg(&source))
        .await
        .success();
    fs::create_dir_all(first.root.join("var/lib/dpkg")).unwrap();

    dpkg(&first, "--install", source.with_extension("deb")).await;
    first
        .until_status("a package manager has changed /etc/shop/c")
        .await;
    first.write("c", "saved");
    first.write("a", "2");
    second.until_file("a", "2").await;
    assert!(!second.path("c").exists());

    // Going back restores what a change has replaced, and it still waits.
    fs::write(first.root.join("needs"), "saved").unwrap();
    second.write("c", "other");
    until("the failure", || first.log().contains("a hook failed")).await;
    first.until_file("c", "saved").await;
    first
        .until_status("a package manager has changed /etc/shop/c")
        .await;
    assert_eq!([first.read("c"), second.read("c")], ["saved", "other"]);

    first.app("push", &["--now", "--force"]).await.success();
    second.until_file("c", "saved").await;
    fs::remove_file(first.root.join("needs")).unwrap();

    dpkg(&first, "--purge", "shop").await;
    first
        .until_status("a package manager has changed /etc/shop/c")
        .await;
    assert_eq!(second.read("c"), "saved");
    first.app("discard", &["--yes"]).await.success();
    first.until_status("").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root"]
async fn a_spare_whose_full_disk_keeps_it_from_a_change_is_not_ready() {
    let (_cluster, first, mut second) = attached(&["--failover", "--exec", SERVICE]).await;
    until_running_on(&first).await;
    second.agent = None;
    let disk = SmallDisk::mount_at(second.root.join("etc/shop"), 1);
    second.start();
    second.until_file("a", "1").await;
    until_candidate(&second, "  ready").await;
    let filler = disk.fill(0).unwrap();
    // An open file keeps its space, and is no edit.
    let space = fs::File::open(&filler).unwrap();
    fs::remove_file(filler).unwrap();
    first.write("a", "2");
    first.app("push", &["--now"]).await;
    until_candidate(&second, "not up to date").await;
    drop(space);
    until_candidate(&second, "  ready").await;
    assert_eq!(second.read("a"), "2");
    first.admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn the_records_of_earlier_agents_open_after_an_upgrade() {
    for release in ["98169db8", "1675f85f"] {
        upgrade_the_agent_of(release).await;
    }
}

/// The agent of this release writes the state folder of the second machine, and runs its service.
async fn upgrade_the_agent_of(release: &str) {
    let (_cluster, first, mut second) =
        attached(&["--capture", "--failover", "--exec", SERVICE]).await;
    until_running_on(&first).await;
    second.agent = None;
    fs::remove_dir_all(second.root.join("var/lib/kvagent/apps/shop/records")).unwrap();
    let mut released = std::process::Command::new(Release(release.to_owned()).program("kvagent"));
    released
        .args(["run", "--config"])
        .arg(second.settings())
        .env("ROOT", &second.root);
    second.agent = Some(Process::spawn(&mut released, &second.root.join("agent.log")).unwrap());
    first.write("a", "2");
    second.until_file("a", "2").await;
    until_candidate(&second, "  ready").await;
    first.admin.ok("service move shop --to n2").await;
    second.write("a", "3");
    first.until_file("a", "3").await;

    // The upgrade leaves the service running.
    let before = fs::read_to_string(second.root.join("pid")).unwrap();
    second.start();
    second.write("a", "4");
    first.until_file("a", "4").await;
    assert_eq!(fs::read_to_string(second.root.join("pid")).unwrap(), before);
    lose_power(&mut second).await;
    until_running_on(&first).await;
    first.admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn going_back_from_an_added_path_restores_the_own_file_of_a_node() {
    let (_cluster, mut first, mut second) = attached(&[
        "--reload",
        "cmp $ROOT/needs $ROOT/etc/more || [ ! -e $ROOT/needs ]",
    ])
    .await;
    first.write("../more", "of n1");
    second.write("../more", "of n2");
    second.write("../../needs", "of n2");
    first
        .app("set", &["--add-path", "/etc/more", "--yes"])
        .await
        .success();
    first.start();
    second.app("attach", &["--yes"]).await.success();
    second.start();
    second
        .until_status("the last good files were restored")
        .await;
    assert_eq!(
        [&first, &second].map(|it| it.read("../more")),
        ["of n1", "of n2"]
    );
    let rolled_back = first.admin.run("app rollback shop --now").await;
    assert!(
        rolled_back.stderr.contains("--remove-path"),
        "{rolled_back:?}"
    );
    assert_eq!(first.read("../more"), "of n1");
}
