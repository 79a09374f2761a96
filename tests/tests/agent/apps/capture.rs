//! Changes that the service makes, on nodes that all run it.

use std::{fs, io::Write as _, path::Path, process::Command};

use holdfast_tests::harness::cluster::succeed;

use super::{Machine, attached, tree};
use crate::{
    until,
    vault::lost_history::{back_up, restore},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_different_files_merge_without_a_reload_of_their_writer() {
    let (_cluster, first, second) = attached(&["--capture"]).await;
    first.write("a", "2");
    second.until_file("a", "2").await;
    until("the reload", || second.reloads().len() == 2).await;
    first.until_status("").await;
    assert!(first.reloads().is_empty());
    let history = first.admin.json("app history shop").await;
    assert_eq!(history["versions"][0]["author"], "client/shop.n1");

    first.write("keys/one", "1");
    second.write("keys/two", "2");
    fs::remove_file(second.path("b")).unwrap();
    first.until_file("keys/two", "2").await;
    second.until_file("keys/one", "1").await;
    until("the deletion", || !first.path("b").exists()).await;
    assert!(first.kept().await.is_empty() && second.kept().await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_changes_are_published_later_and_a_conflict_keeps_both_versions() {
    let (_cluster, first, mut second) = attached(&["--capture"]).await;
    second.agent = None;
    second.write("a", "loses");
    second.write("b", "offline");
    first.write("a", "wins");
    let is_stored = || async { first.app("diff", &[]).await.code.filter(|code| *code == 0) };
    holdfast_tests::harness::wait::until("the capture", crate::TIMEOUT, is_stored)
        .await
        .unwrap();

    second.start();
    second.until_file("a", "wins").await;
    first.until_file("b", "offline").await;
    second.until_status("1 local change").await;
    let (id, content) = second.kept().await.remove(0);
    assert_eq!(content, "loses");
    second.copies(&["--restore", &id]).await;
    first.until_file("a", "loses").await;
    second.until_status("").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn half_written_invalid_and_vanished_files_are_not_published() {
    let (_cluster, first, second) = attached(&["--capture"]).await;
    first.write("sub/one", "1");
    first.write("sub/two", "2");
    second.until_file("sub/two", "2").await;
    let revisions = async || first.admin.json("app history shop").await["versions"].take();
    let before = revisions().await;

    let mut file = fs::File::create(first.path("b")).unwrap();
    file.write_all(b"ha").unwrap();
    first.until_status("still writing /etc/shop/b").await;
    first.write("a", "bad");
    first.until_status("the check failed").await;
    first.write("a", "");
    first.until_status("/etc/shop/a is suddenly empty").await;
    first.write("a", "1");
    assert_eq!(revisions().await, before);
    file.write_all(b"lf").unwrap();
    drop(file);
    second.until_file("b", "half").await;

    // As if it were unmounted.
    fs::rename(first.path("sub"), first.root.join("away")).unwrap();
    fs::create_dir(first.path("sub")).unwrap();
    first.until_status("/etc/shop/sub is suddenly empty").await;
    assert_eq!(second.read("sub/one"), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fallback_removes_no_captured_file() {
    let (_cluster, first, second) = attached(&[
        "--capture",
        "--reload",
        "test ! -e $ROOT/etc/shop/key -o ! -e $ROOT/picky",
    ])
    .await;
    fs::write(second.root.join("picky"), "").unwrap();
    first.write("key", "in use");
    first.write("b", "2");
    until("the failure", || {
        second.log().contains("the last good files were restored")
    })
    .await;
    assert_eq!(second.read("key"), "in use");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn services_that_rewrite_a_file_at_each_reload_come_to_rest() {
    let rewrite = "date +%s%N >$ROOT/etc/shop/stamp; echo >>$ROOT/reloads";
    let (_cluster, first, second) = attached(&["--capture", "--reload", rewrite]).await;
    first.write("a", "2");
    second.until_file("a", "2").await;
    let (mut reloads, mut since) = (0, std::time::Instant::now());
    let is_at_rest = || {
        let now = first.reloads().len() + second.reloads().len();
        if std::mem::replace(&mut reloads, now) != now {
            since = std::time::Instant::now();
        }
        since.elapsed().as_secs() >= 3 && first.read("stamp") == second.read("stamp")
    };
    until("the end of the reloads", is_at_rest).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_has_changed_on_a_detached_node_is_not_published() {
    let (cluster, first, mut second) = attached(&["--capture"]).await;
    let mut clone = Machine::new(&cluster, "clone");
    clone.name = "n2";
    clone.app("attach", &[]).await.fails(1, &["--node"]);

    second.agent = None;
    second.app("detach", &[]).await.success();
    second.write("a", "the default");
    let shown = second.app("attach", &[]).await.stderr;
    assert!(shown.contains("changed /etc/shop/a"), "{shown}");
    second.start();
    second.until_file("a", "1").await;
    assert_eq!(second.kept().await[0].1, "the default");
    assert_eq!(first.read("a"), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs the .NET SDK with ASP.NET"]
async fn one_node_opens_what_asp_net_has_protected_on_another() {
    let (_cluster, first, second) = attached(&["--capture"]).await;
    let project = tempfile::tempdir().unwrap();
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/agent/apps/protect");
    for file in ["Protect.cs", "protect.csproj"] {
        fs::copy(sources.join(file), project.path().join(file)).unwrap();
    }
    let dotnet = |line: &str| {
        let mut command = Command::new("dotnet");
        command
            .env("DOTNET_CLI_HOME", project.path())
            .env("DOTNET_CLI_TELEMETRY_OPTOUT", "1")
            .env("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1");
        succeed(command.args(line.split(' ')).current_dir(project.path())).unwrap()
    };
    dotnet("build --disable-build-servers --source . --output bin");

    let [written, received] = [&first, &second].map(|it| it.path("keys"));
    let protected = dotnet(&format!("bin/protect.dll {}", written.display()));
    until("the key", || {
        tree(&first.path("")) == tree(&second.path(""))
    })
    .await;
    let opened = dotnet(&format!(
        "bin/protect.dll {} {protected}",
        received.display()
    ));
    assert_eq!(opened, "a session");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_restore_of_an_older_backup_destroys_no_newer_file() {
    let (mut cluster, first, second) = attached(&["--capture"]).await;
    let backup = back_up(&cluster, "older").await;
    first.write("keys/new", "a key in use");
    first.write("a", "2");
    for (name, content) in [("keys/new", "a key in use"), ("a", "2")] {
        second.until_file(name, content).await;
    }
    first.until_status("").await;

    restore(&mut cluster, &backup).await;
    for machine in [&first, &second] {
        machine.until_file("a", "1").await;
        machine.until_status("1 local change").await;
        assert_eq!(machine.kept().await[0].1, "2");
        assert_eq!(machine.read("keys/new"), "a key in use");
    }
    let mut third = Machine::new(&cluster, "n3");
    third.app("attach", &[]).await.success();
    third.start();
    third.until_file("keys/new", "a key in use").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pushed_change_reloads_its_own_node_too() {
    let (_cluster, first, _second) = attached(&["--capture"]).await;
    // The agent holds this back.
    first.write("a", "");
    first.until_status("suddenly empty").await;
    first.app("push", &["--now"]).await.success();
    until("the reload", || first.reloads() == ["1"]).await;
}
