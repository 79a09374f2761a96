//! All commands give an app the same condition, and the advice that comes with it works.

use std::fs;

use holdfast_tests::{
    harness::{Cluster, binaries, http::page, program, wait},
    recovery,
};
use rustix::process::Signal;
use serde_json::Value as Json;
use tokio::process::Command;

use super::{Machine, attached, failover::lose_power};
use crate::TIMEOUT;

/// It ends while its machine has the file `broken`.
const SERVICE: &str =
    "echo $$ >$ROOT/pid; while ! test -e $ROOT/broken; do sleep 0.1; done; exit 1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn the_next_step_of_each_condition_protects_a_service_with_failover() {
    let cluster = three_nodes().await;
    let [mut first, mut second] = ["n1", "n2"].map(|name| Machine::new(&cluster, name));
    let admin = first.admin.clone();
    first.write("a", "1");
    first
        .app("add", &["/etc/shop", "--failover", "--exec", SERVICE])
        .await
        .success();
    until_condition(&first, "unknown", "has no agent yet").await;
    first.start();

    let alone = until_condition(&first, "at risk", "no other node could take over").await;
    assert_eq!(
        alone,
        finding(&first, "service-unprotected").await["solution"]
    );
    second.follow(&alone).await;
    second.start();
    until_condition(&first, "protected", "runs on n1, and n2 could take over").await;
    until_metric(&cluster, r#"holdfast_services{condition="protected"} 1"#).await;

    for (command, condition, id) in [
        ("pause", "at risk", "service-paused"),
        ("stop", "stopped", "service-stopped"),
    ] {
        admin.ok(&format!("service {command} shop")).await;
        let step = until_condition(&first, condition, "the app shop").await;
        assert_eq!(step, finding(&first, id).await["solution"]);
        first.follow(&step).await;
        until_condition(&first, "protected", "").await;
    }

    for machine in [&first, &second] {
        fs::write(machine.root.join("broken"), "").unwrap();
    }
    let step = until_condition(&first, "down", "fails on").await;
    assert!(step.starts_with("journalctl -u kvagent@shop"), "{step}");
    finding(&first, "service-down").await;
    assert_eq!(admin.run("app status shop").await.code, Some(1));
    for machine in [&first, &second] {
        fs::remove_file(machine.root.join("broken")).unwrap();
    }
    let step = until_condition(&first, "at risk", "has failed on").await;
    assert_eq!(step, finding(&first, "service-failed").await["solution"]);
    let shown = admin.run("app status shop").await.stdout;
    assert!(shown.contains("the service has failed there"), "{shown}");
    first.follow(step.split_once("then run: ").unwrap().1).await;
    until_condition(&first, "protected", "").await;

    if admin.json("service status shop").await["node"] != "n2" {
        admin.ok("service move shop --to n2").await;
    }
    let refused = admin.run("app detach shop --lost n2").await;
    refused.fails(1, &["may still be up"]);
    lose_power(&mut second).await;
    let step = until_condition(&first, "at risk", "runs on n1, and no other node").await;
    assert!(
        events(&first)
            .await
            .contains("service: moved from n2 to n1")
    );
    first.follow(step.split_once("for good: ").unwrap().1).await;
    assert_eq!(until_condition(&first, "at risk", "").await, alone);
    admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn rejected_changes_are_explained_by_their_app_and_never_quote_the_service() {
    let health = "! grep ill $ROOT/etc/shop/b";
    let (_cluster, mut first, mut second) = attached(&["--health", health]).await;
    let admin = first.admin.clone();
    until_condition(&first, "protected", "runs on n1, n2").await;

    let rejected = edit(&first, "sed -i s/1/bad-hunter2/", "edit shop a").await;
    let said = rejected.stderr.clone();
    rejected.fails(1, &["rejected the new files", "journalctl -u kvagent@shop"]);
    assert_names_no_internals(&said);
    assert!(events(&first).await.contains("revert: revision "));
    let reverted = finding(&first, "rollout-reverted").await;
    assert!(
        admin
            .follow_advice(&reverted)
            .await
            .stdout
            .contains("the check failed")
    );
    let reopen = said
        .split('`')
        .find_map(|it| it.strip_prefix("kvctl app edit"));
    let reopen = format!("edit{} --now", reopen.unwrap());
    edit(&first, "sed -i s/bad-hunter2/mended/", &reopen)
        .await
        .success();
    second.until_file("a", "mended").await;
    let outdated = edit(&first, "true", &reopen).await;
    outdated.fails(1, &["has changed again", "kvctl app diff shop"]);

    first.write("a", "bad again");
    first.write("new", "file");
    let said = first.app("push", &[]).await.stderr;
    let restore = said
        .split('`')
        .find_map(|it| it.strip_prefix("kvctl app discard shop --to "));
    second.write("later", "push");
    second.app("push", &["--now"]).await.success();
    first.until_file("later", "push").await;
    first.write("unpushed", "edit");
    let too_early = first.app("discard", &["--to", "2", "--yes"]).await;
    too_early.fails(1, &["is no edit of shop"]);
    first
        .app("discard", &["--to", restore.expect(&said), "--yes"])
        .await
        .success();
    assert_eq!([first.read("a"), first.read("new")], ["bad again", "file"]);
    assert_eq!(first.read("later"), "push");
    assert_eq!(first.read("unpushed"), "edit");
    first.app("discard", &["--yes"]).await.success();
    admin
        .ok("role set owner --allow read,write,delete,reveal:holdfast/apps/shop/")
        .await;
    let owner = admin.create("identity issue owner --role owner").await;
    let shown = owner.run("app status shop").await.stdout;
    assert!(
        shown.contains(&format!("revision {} was reverted", restore.unwrap())),
        "{shown}"
    );

    edit(&first, "sed -i s/mended/bad/", "edit shop a --now").await;
    let step = until_condition(&first, "at risk", "rejected revision").await;
    finding(&first, "client-rejected").await;
    first.follow(&step).await;
    until_condition(&first, "protected", "").await;

    second.write("b", "ill-hunter2");
    until_condition(&first, "at risk", "n2").await;
    let unhealthy = finding(&first, "client-unhealthy").await;
    assert!(
        unhealthy["solution"]
            .as_str()
            .unwrap()
            .starts_with("journalctl")
    );
    assert!(second.log().contains("ill-hunter2"));
    edit(&first, "sed -i s/1/2/", "edit shop b --now")
        .await
        .success();
    until_condition(&first, "at risk", "a conflict").await;
    let troubled = finding(&first, "client-troubled").await;
    assert!(
        admin
            .follow_advice(&troubled)
            .await
            .stdout
            .contains("kvagent copies --app shop")
    );
    assert!(
        events(&first)
            .await
            .contains("conflict: the stored files have replaced a local change on n2")
    );
    second
        .copies(&["--remove", &second.kept().await[0].0])
        .await;
    until_condition(&first, "protected", "").await;

    for machine in [&mut first, &mut second] {
        machine.agent.as_mut().unwrap().signal(Signal::TERM);
    }
    let step = until_condition(&first, "unknown", "no agent").await;
    assert_eq!(
        step,
        finding(&first, "service-unprotected").await["solution"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn the_last_report_of_a_lost_member_counts_neither_before_nor_after_its_removal() {
    let mut cluster = three_nodes().await;
    let [mut first, mut third] = ["n1", "n3"].map(|name| Machine::new(&cluster, name));
    first.write("a", "1");
    let options = ["/etc/shop", "--health", "true", "--reload", "true"];
    first.app("add", &options).await.success();
    first.start();
    third.app("attach", &[]).await.success();
    third.start();
    until_condition(&first, "protected", "runs on n1, n3").await;

    third.agent = None;
    cluster.kill(2);
    until_condition(&first, "at risk", "may have lost n3").await;
    let is_marked = async || {
        let status = first.admin.run("app status shop").await;
        status.code == Some(1) && status.stdout.contains("problem on n3")
    };
    assert!(is_marked().await);
    first.admin.ok("member remove n3 --yes").await;
    assert!(is_marked().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn good_files_that_were_rejected_for_another_cause_return_with_the_advice() {
    let cluster = super::cluster().await;
    let mut machine = Machine::new(&cluster, "n1");
    machine.write("a", "1");
    // If the earlier files failed too, the agent would return to the new ones by itself.
    let check = "grep -q 1 $ROOT/etc/shop/a || ! test -e $ROOT/outage";
    let options = [
        "/etc/shop",
        "--failover",
        "--exec",
        SERVICE,
        "--check",
        check,
    ];
    machine.app("add", &options).await.success();
    machine.start();
    until_condition(&machine, "at risk", "runs on n1").await;

    fs::write(machine.root.join("outage"), "").unwrap();
    edit(&machine, "sed -i s/1/2/", "edit shop a --now").await;
    let pushed = machine.until_rejection_names_the_push().await;
    let event = format!("failed on n1 with revision {pushed} of shop");
    for command in ["app status shop", "service status shop"] {
        let has_event = async || {
            let shown = machine.admin.run(command).await.stdout;
            shown.contains(&event).then_some(())
        };
        wait::until(&event, TIMEOUT, has_event).await.unwrap();
    }
    let rejected = finding(&machine, "client-rejected").await;
    fs::remove_file(machine.root.join("outage")).unwrap();
    let solution = rejected["solution"].as_str().unwrap();
    let (_, retry) = solution.split_once("not the cause: ").unwrap();
    machine.follow(retry).await;
    machine.until_file("a", "2").await;
    machine.admin.ok("service stop shop").await;
}

async fn three_nodes() -> Cluster {
    let cluster = Cluster::of(3).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    let shares = cluster.folder().join("shares");
    recovery::set_up(&cluster.context_file(), &shares)
        .await
        .unwrap();
    cluster
}

impl Machine {
    /// Runs an advised command here.
    async fn follow(&self, advice: &str) {
        let command = advice.split(" #").next().unwrap();
        match command.strip_prefix("kvctl ").unwrap() {
            "app attach shop" => drop(self.app("attach", &[]).await.success()),
            command => drop(self.admin.ok(command).await),
        }
    }
}

/// Runs `kvctl app ARGUMENTS` with an editor.
async fn edit(machine: &Machine, editor: &str, arguments: &str) -> program::ProgramOutput {
    let mut command = Command::new(binaries::kvctl());
    command.arg("--context").arg(&machine.admin.context);
    command.arg("app").args(arguments.split(' '));
    command.env("VISUAL", editor).env("TMPDIR", &machine.root);
    program::run(&mut command).await
}

/// Waits until all commands show this condition, with a reason that contains these words. Returns the next step.
async fn until_condition(machine: &Machine, name: &str, words: &str) -> String {
    let ask = async |command: &str, pointer: &str| {
        let output = machine.admin.run(&format!("{command} -o json")).await;
        let json: Json = serde_json::from_str(&output.stdout).ok()?;
        json.pointer(pointer).cloned()
    };
    let agreed = async || {
        let condition = ask("status", "/apps/0/condition").await?;
        let is_so = condition["name"] == name && condition["reason"].as_str()?.contains(words);
        let is_agreed = is_so
            && ask("app list", "/apps/0/condition").await? == condition
            && ask("app status shop", "/condition").await? == condition
            && ask("service status shop", "/condition")
                .await
                .is_none_or(|it| it == condition);
        is_agreed.then_some(condition)
    };
    let found = wait::until(name, TIMEOUT, agreed).await;
    let mut shown = String::new();
    for command in ["status", "check", "app status shop"] {
        shown += &machine.admin.run(command).await.stdout;
    }
    assert_names_no_internals(&shown);
    let condition = found.unwrap_or_else(|_| panic!("not {name}, {words}:\n{shown}"));
    condition["next_step"]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}

#[track_caller]
fn assert_names_no_internals(text: &str) {
    let text = text.replace("rollout-reverted", "");
    for word in [
        "holdfast/",
        "rollout",
        "kvctl fleet",
        "/bin/sh",
        "/kvagent",
        "hunter2",
    ] {
        assert!(!text.contains(word), "{word} in {text}");
    }
}

async fn finding(machine: &Machine, id: &str) -> Json {
    let found = wait::until(id, TIMEOUT, || machine.admin.finding(id));
    found.await.unwrap()
}

/// One line for each, with its kind.
async fn events(machine: &Machine) -> String {
    let output = machine.admin.run("app status shop -o json").await;
    let status: Json = serde_json::from_str(&output.stdout).unwrap();
    let line = |event: &Json| format!("{}: {}\n", event["kind"], event["event"]).replace('"', "");
    status["events"]
        .as_array()
        .unwrap()
        .iter()
        .map(line)
        .collect()
}

async fn until_metric(cluster: &Cluster, line: &str) {
    let has_it = async || {
        page(cluster.http(0), "/metrics")
            .await
            .ok()
            .filter(|it| it.contains(line))
    };
    wait::until(line, TIMEOUT, has_it).await.unwrap();
}
