//! Keys that a file cannot contain affect that file only, and are named where operators look.

use holdfast_tests::harness::{
    Agent, binaries,
    program::{kvctl, run},
};

use crate::{TIMEOUT, one_node, put, until};

const SETTINGS: &str = r#"
[[set]]
name = "app"
folder = "app"
prefixes = ["app/"]
settle = "10ms"
[[set.file]]
path = "all.env"
format = "env"
[[set.file]]
path = "greeting"
format = "raw"
key = "app/greeting"
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_odd_key_holds_back_only_the_file_that_would_contain_it() {
    let (cluster, client) = one_node().await;
    let context = cluster.context_file();
    put(&client, &[("app/greeting", "one")]).await;
    let mut agent = Agent::new(&cluster, "odd", SETTINGS).unwrap();
    agent.start().unwrap();
    let greeting = |text: &str| {
        agent.join("app/current/greeting").exists() && agent.read("app/current/greeting") == text
    };
    until("the set", || greeting("one")).await;

    let key = "app/users//me";
    put(&client, &[(key, "x")]).await;
    put(&client, &[("app/greeting", "two")]).await;
    until("the other file", || greeting("two")).await;
    assert_eq!(agent.read("app/current/all.env"), "greeting=one\n");

    let mut check = tokio::process::Command::new(binaries::kvagent());
    check
        .args(["check", "--online", "--config"])
        .arg(agent.config());
    run(&mut check)
        .await
        .fails(1, &["all.env", key, "is empty"]);
    let fleet = || async {
        let fleet = kvctl(&context, &["fleet"]).await.success();
        (fleet.contains(key) && fleet.contains("is empty")).then_some(())
    };
    holdfast_tests::harness::wait::until("the report", TIMEOUT, fleet)
        .await
        .unwrap();
    // Services start without it.
    let mut exec = tokio::process::Command::new(binaries::kvagent());
    exec.arg("exec").arg("--context").arg(&context);
    exec.args(["--prefix", "app/", "--", "sh", "-c", "echo $greeting"]);
    assert_eq!(run(&mut exec).await.success(), "two\n");

    kvctl(&context, &["delete", key]).await.success();
    until("the held back file", || {
        agent.read("app/current/all.env") == "greeting=two\n"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_keys_of_locks_and_elections_are_in_no_file() {
    let (cluster, client) = one_node().await;
    put(&client, &[("app/greeting", "one")]).await;
    let _lock = client.lock("app/job", Default::default()).await.unwrap();
    let election = client.election("app/scheduler");
    let _leader = election.campaign("here", Default::default()).await.unwrap();
    let mut agent = Agent::new(&cluster, "locks", SETTINGS).unwrap();
    agent.start().unwrap();
    until("the set", || agent.join("app/current/all.env").exists()).await;
    assert_eq!(agent.read("app/current/all.env"), "greeting=one\n");
}
