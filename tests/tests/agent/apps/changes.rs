//! Pushes, edits, rollbacks, and files that do not work.

use std::fs;

use holdfast_client::{Client, Context};
use holdfast_tests::harness::{binaries, program, wait};

use super::{Machine, attached, cluster, tree};
use crate::{TIMEOUT, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_changes_all_files_before_one_reload_and_can_be_rolled_back() {
    let (_cluster, first, second) = attached(&[]).await;
    assert!(first.reloads().is_empty(), "the service had these files");
    first.write("a", "2");
    first.write("b", "2");
    first.write("new/c", "2");
    first.until_status("kvctl app push shop").await;
    let diff = first.app("diff", &[]).await;
    assert!(
        diff.code == Some(1) && diff.stdout.contains("+2"),
        "{diff:?}"
    );
    first.app("push", &["--wait", "100ms"]).await.success();
    until("the reload", || second.reloads().len() == 2).await;
    assert_eq!(second.reloads(), ["11", "22"]);
    assert_eq!(first.reloads(), ["22"]);
    first.until_status("").await;

    first.admin.ok("app rollback shop --now").await;
    for machine in [&first, &second] {
        machine.until_file("b", "1").await;
        assert!(!machine.path("new").exists() && machine.kept().await.is_empty());
    }
    let contents = first
        .admin
        .json("list holdfast/apps/shop/files/content/")
        .await;
    assert_eq!(contents["count"], 1);
    assert_eq!(
        first.admin.json("app history shop").await["versions"]
            .as_array()
            .unwrap()
            .len(),
        3
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn files_that_fail_on_the_first_node_reach_no_service() {
    let (_cluster, first, second) = attached(&[]).await;
    second.write("a", "bad");
    second
        .app("push", &["--wait", "100ms"])
        .await
        .fails(1, &["reverted", "the check failed"]);
    first.until_status("").await;
    assert_eq!([first.read("a"), second.read("a")], ["1", "bad"]);
    assert_eq!((first.reloads().len(), second.reloads().len()), (0, 1));

    let diff = second.app("diff", &[]).await.stdout;
    assert!(
        diff.starts_with("changed /etc/shop/a\n@@ -1 +1 @@\n-1\n"),
        "{diff}"
    );
    second.write("new", "");
    second.app("discard", &["--yes"]).await.success();
    assert!(second.read("a") == "1" && !second.path("new").exists());

    second.write("a", "bad");
    let pushed = second.app("push", &["--now"]).await;
    pushed.fails(
        1,
        &["has rejected them", "the check failed", "app rollback shop"],
    );
    for machine in [&first, &second] {
        machine.until_status("last good files").await;
        assert_eq!(machine.read("a"), "1");
    }
    first.write("b", "2");
    first.app("push", &[]).await.fails(1, &["has rejected"]);
    first.write("b", "1");
    first.admin.ok("app rollback shop --now").await;
    first.until_status("").await;

    first.app("remove", &["--force", "--yes"]).await.success();
    let findings = first.admin.run("check").await.stdout;
    assert!(!findings.contains("rollout"), "{findings}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_push_leaves_out_a_node_that_was_just_lost() {
    let (_cluster, mut first, second) = attached(&[]).await;
    // It would be the first to be selected.
    first.agent = None;
    second.write("a", "2");
    second.app("push", &["--wait", "100ms"]).await.success();
    let status = second.admin.json("app status shop").await;
    assert_eq!(
        status["nodes"][0]["state"], "behind",
        "the push has waited until it was silent"
    );
    first.start();
    first.until_file("a", "2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_push_refuses_a_file_that_someone_else_has_changed() {
    let (_cluster, mut first, second) = attached(&[]).await;
    first.agent = None;
    first.write("a", "mine");
    let mut edit = tokio::process::Command::new(binaries::kvctl());
    edit.env("HOLDFAST_CONTEXT", &second.admin.context)
        .env("VISUAL", "sed -i s/1/theirs/");
    program::run(edit.args(["app", "edit", "shop", "a", "--now"]))
        .await
        .success();
    first
        .app("push", &["--now"])
        .await
        .fails(1, &["someone else has changed /etc/shop/a"]);

    first.start();
    first.until_file("a", "theirs").await;
    first.until_status("kvagent copies").await;
    let finding = || first.admin.finding("client-troubled");
    wait::until("the finding", TIMEOUT, finding).await.unwrap();
    let (id, _) = first.kept().await.remove(0);
    first.copies(&["--restore", &id]).await;
    first.app("push", &["--now"]).await.success();
    second.until_file("a", "mine").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg(debug_assertions)]
#[ignore = "nightly: slow"]
async fn an_interrupted_installation_is_completed_and_a_lost_folder_restored_without_servers() {
    let (mut cluster, first, mut second) = attached(&["--capture"]).await;
    for (value, step) in ["intended", "a file replaced:2", "installed", "recorded"]
        .into_iter()
        .enumerate()
    {
        let value = format!("v{value}");
        second.agent = None;
        first.write("a", &value);
        first.write("b", &value);
        let is_stored = || async { first.app("diff", &[]).await.code.filter(|code| *code == 0) };
        wait::until("the capture", TIMEOUT, is_stored)
            .await
            .unwrap();
        second.start_with(&[("HOLDFAST_DIE_AT", step)]);
        until(step, || second.agent.as_mut().unwrap().exited().is_some()).await;
        let mut command =
            tokio::process::Command::new(holdfast_tests::harness::binaries::kvagent());
        command
            .args(["wait", "--timeout", "300ms", "--config"])
            .arg(second.settings());
        let waited = holdfast_tests::harness::program::run(&mut command).await;
        let is_whole = second.read("a") == second.read("b");
        assert_eq!(
            waited.code == Some(0),
            is_whole,
            "{step}: {}",
            waited.stderr
        );
        second.start();
        until("the reload", || {
            second.reloads().last() == Some(&value.repeat(2))
        })
        .await;
    }
    // A kill just after a reload repeats it.
    let mut reloads = second.reloads();
    reloads.dedup();
    assert_eq!(reloads, ["11", "v0v0", "v1v1", "v2v2", "v3v3"]);
    assert!(second.kept().await.is_empty());
    second.until_status("").await;

    let marks = || tree(&second.root.join("var/lib/kvagent/apps/shop/cache/good"));
    until("the last good state", || {
        marks()
            .iter()
            .any(|(name, ..)| name.extension().is_some_and(|it| it == "mark"))
    })
    .await;
    second.agent = None;
    cluster.kill_all();
    fs::remove_dir_all(second.path("")).unwrap();
    second.start();
    until("the files", || second.read("b").starts_with('v')).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn an_app_holds_a_thousand_files_and_16_mib() {
    let cluster = cluster().await;
    let [first, mut second] = ["n1", "n2"].map(|name| Machine::new(&cluster, name));
    for number in 0..1_000 {
        first.write(
            &format!("{}/{number}.conf", number % 20),
            format!("{number:17}").repeat(1_000),
        );
    }
    first.app("add", &["/etc/shop"]).await.success();
    second.app("attach", &[]).await.success();
    second.start();
    let record = second
        .root
        .join("var/lib/kvagent/apps/shop/records/shop.json");
    let is_installed =
        || fs::read_to_string(&record).is_ok_and(|it| it.contains("\"installed\": {"));
    wait::until_true("the files", TIMEOUT * 4, is_installed)
        .await
        .unwrap();
    assert!(tree(&first.path("")) == tree(&second.path("")));

    for number in 0..1_500 {
        first.write(&format!("more/{number}"), "");
    }
    first
        .app("push", &["--force"])
        .await
        .fails(1, &["at most 2500"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn files_that_cannot_be_written_reload_no_service() {
    let (_cluster, first, second) = attached(&[]).await;
    // A file cannot replace a folder that has an ignored file.
    second.write("c/.ignored.swp", "");
    first.write("a", "2");
    first.write("c", "");
    // Its result depends on how soon the second node reports.
    first.app("push", &["--now"]).await;
    until("two attempts", || {
        second.log().matches("installed a set").count() > 2
    })
    .await;
    assert_eq!(second.reloads(), ["11"]);

    std::fs::remove_dir_all(second.path("c")).unwrap();
    until("the reload", || second.reloads() == ["11", "21"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn one_rule_lets_a_person_change_one_app_and_no_capture_ends_the_trial() {
    let (_cluster, mut first, second) = attached(&["--capture"]).await;
    let admin = &second.admin;
    admin
        .ok("role set owner --allow read,write,delete,reveal:holdfast/apps/shop/")
        .await;
    first.admin = admin.create("identity issue owner --role owner").await;
    assert!(first.admin.ok("app list").await.contains("shop"));
    first
        .admin
        .run("put rollouts/holdfast/apps/shop2 1")
        .await
        .fails(1, &["may not"]);

    let edit = async |script: &str, arguments: &str| {
        let mut edit = tokio::process::Command::new(binaries::kvctl());
        edit.env("HOLDFAST_CONTEXT", &first.admin.context);
        edit.env("VISUAL", format!("sed -i {script}"));
        program::run(
            edit.args(["app", "edit", "shop"])
                .args(arguments.split(' ')),
        )
        .await
    };
    let identity = second
        .root
        .join("var/lib/kvagent/apps/shop/identity/context.toml");
    let agent = Client::connect(&Context::load(identity).unwrap())
        .await
        .unwrap();
    let key = "holdfast/apps/shop/files/manifest";
    let manifest = agent.secrets().reveal(key).await.unwrap().secret;
    // As an agent that has looked for a trial just before it began.
    let capture = async {
        first.until_file("a", "2").await;
        agent.secrets().put(key, manifest).await.unwrap_err()
    };
    let (edited, refusal) = tokio::join!(edit("s/1/2/", "a --wait 2s"), capture);
    assert!(refusal.to_string().contains("on trial"), "{refusal}");
    edited.success();
    first.admin.ok("app rollback shop --wait 1s").await;
    second.until_file("a", "1").await;

    // A push that ends a trial has its own files in the history.
    let ending = async {
        first.until_file("a", "3").await;
        let rollback = first.admin.run("app rollback shop --now").await;
        rollback.fails(1, &["--to"]);
        edit("s/1/4/", "b --now").await.success();
    };
    let (ended, ()) = tokio::join!(edit("s/1/3/", "a --wait 1m"), ending);
    ended.fails(1, &["reverted"]);
    let revision = &admin.json("app history shop").await["versions"][0]["revision"];
    let folder = first.root.join("export");
    admin
        .ok(&format!(
            "app export shop --revision {revision} --root {}",
            folder.display()
        ))
        .await;
    let read = |name: &str| std::fs::read_to_string(folder.join("etc/shop").join(name)).unwrap();
    assert_eq!([read("a"), read("b")], ["1", "4"]);
}
