//! All nodes return to snapshots: clients keep their values until an operator accepts the older state.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use holdfast_client::{
    Client, Reason, Revision, Standing, Watch, WatchError, WatchItem, WatchOptions,
};
use holdfast_tests::{
    harness::{
        Agent, Cluster, binaries,
        program::{self, kvctl},
        wait,
    },
    operator::Operator,
    recovery,
};
use rustix::process::Signal;

use super::{TIMEOUT, one_node, put, until};

const SET: &str = r#"
[[set]]
name = "app"
folder = "app"
prefixes = ["app/"]
secrets = true
settle = "10ms"
[[set.file]]
path = "env"
format = "env"
"#;

/// Copies a folder while the only node is stopped.
async fn copy(cluster: &mut Cluster, from: &Path, to: &Path) {
    cluster.kill(0);
    drop(fs::remove_dir_all(to));
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
    cluster.run(0).unwrap();
    cluster.wait_until_converged().await.unwrap();
}

pub(crate) async fn snapshot(cluster: &mut Cluster) {
    let (node, snapshot) = (cluster.dir(0).to_owned(), cluster.folder().join("snapshot"));
    copy(cluster, &node, &snapshot).await;
}

pub(crate) async fn revert(cluster: &mut Cluster) {
    let (node, snapshot) = (cluster.dir(0).to_owned(), cluster.folder().join("snapshot"));
    copy(cluster, &snapshot, &node).await;
}

async fn has_finding(client: &Client) -> bool {
    let findings = client.cluster().health().await.unwrap().findings;
    findings
        .iter()
        .any(|finding| finding.id == "cluster-reverted")
}

async fn until_fleet(client: &Client, reports: usize, is_applied: bool) {
    let listed = || async {
        let entries = client.fleet().list("app/").await.ok()?.entries;
        let matching = entries.iter().filter(|entry| {
            if is_applied {
                entry.standing() == Standing::Applied
            } else {
                entry.report.detail.contains("kvctl fleet accept-revert")
            }
        });
        (matching.count() == reports).then_some(())
    };
    wait::until("the reports", TIMEOUT, listed).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn running_clients_wait_for_the_acceptance_of_each_revert() {
    let (mut cluster, client) = one_node().await;
    let context = cluster.context_file();
    put(&client, &[("app/mode", "first")]).await;
    let user = rustix::process::geteuid().as_raw();
    let socket =
        format!("[socket]\npath = 'sock'\n[[socket.allow]]\nuser = {user}\nprefixes = ['app/']\n");
    let mut agent = Agent::new(&cluster, "agent", &(socket + SET)).unwrap();
    agent.start().unwrap();
    let through = Client::agent(agent.join("sock")).unwrap();
    let mirror = through.mirror("app/").await.unwrap();
    let config = client
        .config::<BTreeMap<String, String>>("app/")
        .open()
        .await
        .unwrap();
    let all_have = |mode: &str| {
        agent.read("app/current/env").trim() == format!("mode={mode}")
            && config.load()["mode"] == mode
            && mirror.get("app/mode").unwrap().entry.value == Some(mode.into())
    };
    // The second snapshot contains the first acceptance.
    for _ in 0..2 {
        snapshot(&mut cluster).await;
        for _ in 0..5 {
            put(&client, &[("other", "")]).await;
        }
        put(&client, &[("app/mode", "undone")]).await;
        until("all have the value", || all_have("undone")).await;
        assert!(!has_finding(&client).await, "a restart is no revert");
        revert(&mut cluster).await;
        put(&client, &[("app/mode", "current")]).await;

        until_fleet(&client, 2, false).await;
        until("the service behind the agent notices", || {
            mirror.is_reverted()
        })
        .await;
        assert!(all_have("undone") && has_finding(&client).await);
        kvctl(&context, &["fleet", "--check"]).await.fails(1, &[]);

        kvctl(&context, &["fleet", "accept-revert"]).await.success();
        until("all have the older state", || all_have("current")).await;
        until_fleet(&client, 2, true).await;
        assert!(!mirror.is_reverted() && !has_finding(&client).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn absent_clients_notice_a_revert_after_the_revisions_have_caught_up() {
    let (mut cluster, client) = one_node().await;
    let context = cluster.context_file();
    recovery::set_up(&context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    let state = cluster.folder().join("exec");
    let exec = async || {
        let mut command = tokio::process::Command::new(binaries::kvagent());
        command
            .env("HOLDFAST_CONTEXT", &context)
            .args(["exec", "--reveal", "--prefix", "app/", "--state"]);
        program::run(command.arg(&state).args(["--", "env"]))
            .await
            .success()
    };
    let write = async |secret: &str| {
        client
            .secrets()
            .put("app/password", secret.to_owned())
            .await
            .unwrap()
            .revision
    };
    snapshot(&mut cluster).await;
    let mut watch = client.watch("app/", WatchOptions::default());
    watch.established().await.unwrap();
    let lost = write("undone").await;
    while !matches!(watch.next().await.unwrap(), WatchItem::Events { .. }) {}
    assert!(exec().await.contains("=undone"));
    let mut agent = Agent::new(&cluster, "agent", SET).unwrap();
    agent.start().unwrap();
    until("the secret is installed", || {
        agent.read("app/current/env").contains("undone")
    })
    .await;
    agent.process().signal(Signal::STOP);

    revert(&mut cluster).await;
    assert_eq!(write("rewritten").await, lost);
    put(&client, &[("app/later", "added")]).await;
    agent.process().signal(Signal::CONT);
    until_fleet(&client, 1, false).await;
    for values in [exec().await, agent.read("app/current/env")] {
        assert!(values.contains("=undone") && !values.contains("=added"));
    }
    assert_reverted(&mut watch).await;

    client.fleet().accept_revert().await.unwrap();
    until_fleet(&client, 1, true).await;
    for values in [exec().await, agent.read("app/current/env")] {
        assert!(values.contains("=rewritten") && values.contains("=added"));
    }
    assert!(
        matches!(watch.next().await, Ok(WatchItem::Reset { entries, .. }) if entries.len() == 2)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn watches_without_an_event_notice_a_revert() {
    let (mut cluster, client) = one_node().await;
    snapshot(&mut cluster).await;
    let undone = client.put("other", "undone").await.unwrap().revision;
    let mut watches = [None, Revision::new(undone.get() + 1)].map(|from| {
        let options = WatchOptions {
            from,
            ..WatchOptions::default()
        };
        client.watch("app/", options)
    });
    for watch in &mut watches {
        watch.established().await.unwrap();
    }
    revert(&mut cluster).await;
    put(&client, &[("app/skipped", "")]).await;
    put(&client, &[("app/later", "")]).await;
    for watch in &mut watches {
        assert_reverted(watch).await;
    }
}

async fn assert_reverted(watch: &mut Watch) {
    let mut next = watch.next().await;
    while let Ok(WatchItem::Progress { .. }) = next {
        next = watch.next().await;
    }
    assert!(
        matches!(
            next,
            Err(WatchError::Refused {
                reason: Reason::Reverted,
                ..
            })
        ),
        "{next:?}"
    );
}

/// The cluster activates a key when all who decrypt have reported its revision.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_service_that_decrypts_reports_no_revision_of_the_lost_history() {
    let (mut cluster, client) = one_node().await;
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    snapshot(&mut cluster).await;
    Operator::of(&cluster)
        .ok("certificate issue rows --purpose encryption --algorithm p256")
        .await;
    let name = "rows".parse().unwrap();
    let _decryptor = client
        .certificates()
        .decryptor(name, "start")
        .open()
        .await
        .unwrap();

    revert(&mut cluster).await;
    let has_noticed = || async {
        client
            .fleet()
            .list("")
            .await
            .ok()?
            .entries
            .pop()
            .filter(|it| it.report.detail.contains("accept-revert"))
    };
    let entry = wait::until("the report", TIMEOUT, has_noticed)
        .await
        .unwrap();
    assert_eq!(entry.report.revision, 0);
}
