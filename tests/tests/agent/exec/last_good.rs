//! A command keeps its last good variables.

use std::fs;

use holdfast_client::Client;
use holdfast_tests::{
    harness::{Cluster, wait},
    operator::Operator,
    recovery,
};

use super::{Service, Standing, TIMEOUT, exec, greet, listed, one_node, put, text};
use crate::until;

/// Ends at once with the greeting `fatal`.
const PICKY: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
echo "$$ $greeting" >> started
[ "$greeting" != fatal ] || exit 3
sleep 1; touch ran
while kill -0 $PPID 2>/dev/null; do sleep 0.02; done
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_command_that_fails_with_new_variables_gets_the_last_good_ones() {
    let (cluster, client) = one_node().await;
    greet(&client, "hello").await;
    let service = Service::start(&cluster, "picky", PICKY, &["--on-change", "restart"]);
    until("the start", || service.folder.join("ran").exists()).await;
    let revision = greet(&client, "fatal").await;
    let operator = Operator::of(&cluster);
    let finding = wait::until("a finding", TIMEOUT, || operator.finding("client-rejected"))
        .await
        .unwrap();
    let expected = format!("rejected revision {revision}: the command ended with exit code 3");
    assert!(
        finding["description"].as_str().unwrap().contains(&expected),
        "{finding}"
    );
    until("the fallback", || {
        service.greetings() == ["hello", "fatal", "hello"]
    })
    .await;
    let state = cluster.folder().join("state");
    let options = ["--on-change", "restart", "--state", state.to_str().unwrap()];
    let newcomer = Service::start(&cluster, "newcomer", PICKY, &options);
    until("the state of the other instance", || {
        newcomer.greetings() == ["fatal", "hello"]
    })
    .await;
    greet(&client, "fixed").await;
    until("the correction", || service.greetings()[3..] == ["fixed"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_job_starts_despite_invalid_variables_but_never_runs_twice() {
    let (mut cluster, client) = one_node().await;
    let state = cluster.folder().join("state");
    let options = ["--prefix", "app/", "--state", state.to_str().unwrap()];
    let job = ["sh", "-c", "printf %s $greeting; [ $greeting = hello ]"];
    greet(&client, "hello").await;
    assert_eq!(exec(&cluster, &options, &job).await.success(), "hello");
    greet(&client, "fatal").await;
    let failed = exec(&cluster, &options, &job).await;
    assert_eq!((failed.code, failed.stdout.as_str()), (Some(1), "fatal"));

    put(&client, &[("app/LD_PRELOAD", text("other.so"))]).await;
    assert_eq!(exec(&cluster, &options, &job).await.success(), "hello");
    cluster.kill_all();
    assert_eq!(exec(&cluster, &options, &job).await.success(), "hello");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_command_without_a_way_back_is_not_stopped_for_a_value_that_has_failed() {
    let (cluster, client) = one_node().await;
    let operator = Operator::of(&cluster);
    recovery::set_up(&operator.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    client.secrets().put("app/password", "first").await.unwrap();
    greet(&client, "hello").await;
    let options = ["--on-change", "restart", "--reveal"];
    let service = Service::start(&cluster, "picky", PICKY, &options);
    until("the start", || service.folder.join("ran").exists()).await;
    greet(&client, "fatal").await;
    until("the fallback", || service.greetings().len() == 3).await;

    operator.ok("secret destroy app/password --yes").await;
    let revision = put(&client, &[("app/other", text("1"))]).await;
    let is_rejected = || async {
        let finding = operator.finding("client-rejected").await?;
        let expected = format!("rejected revision {revision}");
        finding.to_string().contains(&expected).then_some(())
    };
    wait::until("the rejection", TIMEOUT, is_rejected)
        .await
        .unwrap();
    greet(&client, "fixed").await;
    until("the correction", || service.greetings()[3..] == ["fixed"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_command_gets_a_password_that_its_database_has_accepted_late() {
    let (cluster, client) = one_node().await;
    greet(&client, "hello").await;
    let script = PICKY.replace("|| exit 3", "|| [ -e accepted ] || exit 3");
    let service = Service::start(&cluster, "picky", &script, &["--on-change", "restart"]);
    until("the start", || service.folder.join("ran").exists()).await;
    greet(&client, "fatal").await;
    service.until_greeted(&["hello", "fatal", "hello"]).await;
    let operator = Operator::of(&cluster);
    let finding = || operator.finding("client-rejected");
    wait::until("a finding", TIMEOUT, finding).await.unwrap();
    fs::write(service.folder.join("accepted"), "").unwrap();

    let has_retried = || service.greetings() == ["hello", "fatal", "hello", "fatal"];
    wait::until_true("the second try", 2 * TIMEOUT, has_retried)
        .await
        .unwrap();
    let has_ended = || async { finding().await.is_none().then_some(()) };
    wait::until("the end of the finding", TIMEOUT, has_ended)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_can_still_go_back_has_not_loaded_its_variables() {
    let (cluster, client) = one_node().await;
    greet(&client, "hello").await;
    let _service = Service::start(&cluster, "picky", PICKY, &["--on-change", "restart"]);
    let first = listed(&client, "n1/picky", |_| true).await;
    assert_eq!(first.standing(), Standing::Pending);
    Operator::of(&cluster)
        .ok("fleet app/greeting --wait 30s")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_does_not_go_back_to_a_destroyed_version() {
    let (cluster, client) = one_node().await;
    let destroy = store_first_password(&cluster, &client).await;
    let options = ["--on-change", "restart", "--reveal"];
    let script = PICKY
        .replace("$greeting", "$password")
        .replace("!= fatal", "= first");
    let mut service = Service::start(&cluster, "picky", &script, &options);
    until("the start", || service.folder.join("ran").exists()).await;
    client
        .secrets()
        .put("app/password", "second")
        .await
        .unwrap();
    service.until_greeted(&["first", "second", "first"]).await;

    Operator::of(&cluster).ok(&destroy).await;
    client.secrets().put("app/password", "third").await.unwrap();
    assert_eq!(service.code(), 3);
    assert_eq!(service.greetings()[3..], ["third"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_job_that_fails_at_once_forgets_a_destroyed_version() {
    let (mut cluster, client) = one_node().await;
    let destroy = store_first_password(&cluster, &client).await;
    let state = cluster.folder().join("state");
    let options = [
        "--prefix",
        "app/",
        "--reveal",
        "--state",
        state.to_str().unwrap(),
    ];
    let job = ["sh", "-c", "printf %s $password; [ $password = first ]"];
    assert_eq!(exec(&cluster, &options, &job).await.success(), "first");
    client
        .secrets()
        .put("app/password", "second")
        .await
        .unwrap();
    Operator::of(&cluster).ok(&destroy).await;
    put(&client, &[("app/LD_PRELOAD", text("other.so"))]).await;
    let allowing = [&options[..], &["--allow-variable", "LD_PRELOAD"]].concat();
    assert_eq!(exec(&cluster, &allowing, &job).await.stdout, "second");

    // Now the newest values are unusable, and no server can be asked about the last good ones.
    cluster.kill_all();
    let refused = exec(&cluster, &options, &job).await;
    assert_eq!((refused.code, refused.stdout.as_str()), (Some(1), ""));
}

/// Returns the command that destroys this version.
async fn store_first_password(cluster: &Cluster, client: &Client) -> String {
    recovery::set_up(
        &Operator::of(cluster).context,
        &cluster.folder().join("shares"),
    )
    .await
    .unwrap();
    client.secrets().put("app/password", "first").await.unwrap();
    let revision = client
        .get("app/password")
        .await
        .unwrap()
        .unwrap()
        .entry
        .modified;
    format!("secret destroy app/password --revision {revision} --yes")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_service_that_has_ended_is_a_finding_at_once() {
    let (cluster, client) = one_node().await;
    greet(&client, "hello").await;
    let options = ["--prefix", "app/", "--on-change", "restart"];
    let ended = exec(&cluster, &options, &["sh", "-c", "exit 3"]).await;
    assert_eq!(ended.code, Some(3));
    let operator = Operator::of(&cluster);
    let finding = wait::until("a finding", TIMEOUT, || {
        operator.finding("client-unhealthy")
    })
    .await
    .unwrap();
    assert!(finding.to_string().contains("exit code 3"), "{finding}");
    exec(&cluster, &options, &["sh", "-c", "true"])
        .await
        .success();
    assert!(
        client
            .fleet()
            .list("app/")
            .await
            .unwrap()
            .entries
            .is_empty()
    );
}
