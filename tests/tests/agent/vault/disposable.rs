//! An agent whose state ends with its container is a holder only until it stops in order.

use std::fs;

use holdfast_client::{Client, FleetEntry};
use holdfast_tests::{
    harness::{Agent, Cluster, ports, wait},
    operator::Operator,
};
use rustix::process::Signal;
use serde_json::json;

use super::{
    Served, TOKENS,
    lost_history::{back_up, restore},
    prepared,
};
use crate::{TIMEOUT, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_orderly_stop_deletes_the_cached_keys_and_withdraws() {
    let (mut cluster, operator) = prepared(1).await;
    operator.ok(ISSUE).await;
    let client = cluster.client().await.unwrap();
    let mut served = disposable(&cluster, CERTIFICATE).await;
    let ciphertext = served.caller("billing").encrypt("iban").await;
    for prefix in [KEY, "certificates/data/"] {
        until_reported(&client, prefix).await;
    }
    until("the files", || served.agent.join("data/current").exists()).await;
    until_unmarked(&served).await;

    stop(&mut served);
    assert!(
        reports(&client, "").await.is_empty(),
        "{}",
        served.agent.log()
    );
    assert_eq!(files(&served, "cache"), 0);
    assert!(!served.agent.join("data/current").exists());
    operator.ok("transit rotate billing-data").await;
    retire(&operator).await;

    cluster.kill_all();
    served.start().await;
    let caller = served.caller("billing");
    for (line, body) in [
        (
            "POST transit/encrypt/billing-data",
            json!({ "plaintext": "eA==" }),
        ),
        (
            "POST transit/decrypt/billing-data",
            json!({ "ciphertext": ciphertext }),
        ),
    ] {
        assert_eq!(caller.call(line, body).await.0, 503);
    }
    assert!(!served.agent.join("data/current").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_withdraws_nothing_and_after_a_kill_the_refusal_names_the_holder() {
    let (cluster, operator) = prepared(1).await;
    let client = cluster.client().await.unwrap();
    let mut served = disposable(&cluster, "").await;
    let holder = until_reported(&client, KEY).await;
    served.agent.process().signal(Signal::HUP);
    until("the reload", || served.agent.log().contains("has reloaded")).await;
    assert!(!served.agent.log().contains("withdrawn"));
    served.agent.kill();

    operator.ok("transit rotate billing-data --now").await;
    let name = "billing-data".parse().unwrap();
    let refusal = client.transit().retire(&name, 1, "").await.unwrap_err();
    let refused = operator.run("transit retire billing-data 1 --yes").await;
    let (identity, instance) = (holder.identity, holder.instance);
    let forget = format!("fleet forget {KEY} --identity {identity} --instance {instance}");
    for why in [refusal.to_string(), refused.stderr] {
        assert!(why.contains(&format!("{instance} of {identity}")), "{why}");
        assert!(why.contains(&forget), "{why}");
    }
    operator.ok(&forget).await;
    retire(&operator).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_marked_version_outlasts_an_orderly_stop() {
    let (mut cluster, operator) = prepared(1).await;
    let mut served = disposable(&cluster, "").await;
    until_reported(&cluster.client().await.unwrap(), KEY).await;
    served.agent.kill();
    operator.ok("transit rotate billing-data --now").await;
    cluster.kill_all();
    served.start().await;
    let ciphertext = served.caller("billing").encrypt("iban").await;
    cluster.run(0).unwrap();

    stop(&mut served);
    let log = served.agent.log();
    assert!(log.contains("version 1 of the key billing-data"), "{log}");
    let client = cluster.client().await.unwrap();
    assert_eq!(reports(&client, KEY).await.len(), 1);
    cluster.kill_all();
    served.start().await;
    assert_eq!(served.caller("billing").decrypt(&ciphertext).await, "iban");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_version_that_the_cluster_has_lost_outlasts_an_orderly_stop() {
    let (mut cluster, operator) = prepared(1).await;
    operator.ok("role set holder --allow read,reveal:").await;
    let holder = operator.create("identity issue holder --role holder").await;
    let older = back_up(&cluster, "older").await;
    operator.ok("transit rotate billing-data --now").await;
    let mut served = stopped(&cluster, "");
    let settings = settings(&served.address, "");
    served.agent.set(&holder.context, &settings).unwrap();
    served.start().await;
    let ciphertext = served.caller("billing").encrypt("iban").await;
    until_unmarked(&served).await;
    restore(&mut cluster, &older).await;

    stop(&mut served);
    let log = served.agent.log();
    assert!(log.contains("remains a holder"), "{log}");
    served.start().await;
    assert_eq!(served.caller("billing").decrypt(&ciphertext).await, "iban");
}

fn settings(address: &str, tables: &str) -> String {
    format!("disposable = true\n[vault]\nlisten = '{address}'\n{TOKENS}{tables}")
}

fn stopped(cluster: &Cluster, tables: &str) -> Served {
    let [address] = ports::free().map(|port| format!("127.0.0.1:{port}"));
    let agent = Agent::on_node(cluster, "agent", "pod-1", &settings(&address, tables)).unwrap();
    Served { agent, address }
}

async fn disposable(cluster: &Cluster, tables: &str) -> Served {
    let mut served = stopped(cluster, tables);
    served.start().await;
    served
}

fn stop(served: &mut Served) {
    served.agent.process().signal(Signal::TERM);
    served.agent.process().wait(TIMEOUT).unwrap();
}

async fn reports(client: &Client, prefix: &'static str) -> Vec<FleetEntry> {
    client.fleet().list(prefix).await.unwrap().entries
}

/// The report says that the agent has the key, and counts as having no cache.
async fn until_reported(client: &Client, prefix: &'static str) -> FleetEntry {
    let reported = wait::until("the report", TIMEOUT, || async {
        let entry = reports(client, prefix).await.pop();
        entry.filter(|it| it.report.revision > 0)
    });
    let entry = reported.await.unwrap();
    assert!(entry.report.items.iter().any(|it| it.name == "memory-only"));
    entry
}

/// On a slow machine, a confirmation can be late.
async fn until_unmarked(served: &Served) {
    until("the end of the marks", || files(served, "used") == 0).await;
}

/// The files with this extension in the folders that have keys.
fn files(served: &Served, extension: &str) -> usize {
    let folders = ["transit", "keys"].map(|it| served.agent.join("state/cache").join(it));
    let entries = folders.iter().flat_map(fs::read_dir).flatten().flatten();
    entries
        .filter(|it| it.path().extension().is_some_and(|it| it == extension))
        .count()
}

async fn retire(operator: &Operator) {
    let retired = wait::until("the retirement", TIMEOUT, || async {
        let tried = operator.run("transit retire billing-data 1 --yes").await;
        tried.stdout.contains("is destroyed").then_some(())
    });
    retired.await.unwrap();
}

const KEY: &str = "holdfast/transit/billing-data/";
const ISSUE: &str = "certificate issue data --purpose encryption --algorithm p256";
const CERTIFICATE: &str = "[[certificate]]\nname = 'data'\nfolder = 'data'\nsettle = '10ms'\n";
