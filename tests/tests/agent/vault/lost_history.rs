//! Paths and named keys after the cluster has returned to an older state.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use holdfast_tests::{
    harness::{Cluster, wait},
    operator::Operator,
};
use serde_json::{Value as Json, json};

use super::{Caller, PASSWORD, Served, prepared, rights::files};
use crate::{TIMEOUT, reverted};

/// Returns the path of a new backup.
pub(crate) async fn back_up(cluster: &Cluster, name: &str) -> String {
    let path = format!("{}.backup", cluster.folder().join(name).display());
    Operator::of(cluster)
        .ok(&format!("backup create --out {path}"))
        .await;
    path
}

/// Replaces all nodes with one from a backup.
pub(crate) async fn restore(cluster: &mut Cluster, backup: &str) {
    let files = fs::read_dir(cluster.folder().join("shares")).unwrap();
    let texts: Vec<_> = files
        .map(|file| fs::read_to_string(file.unwrap().path()).unwrap())
        .collect();
    let shares = cluster.folder().join("all-shares");
    fs::write(&shares, texts.join("\n")).unwrap();
    cluster.destroy_all().unwrap();
    let arguments = [
        "--keep-identity",
        "--from",
        backup,
        "--shares-file",
        shares.to_str().unwrap(),
    ];
    cluster.restore(&arguments).await.unwrap();
}

async fn until_encrypted_by(caller: &Caller, version: u32) -> String {
    let prefix = format!("vault:v{version}:");
    let encrypts =
        || async { Some(caller.encrypt("iban").await).filter(|text| text.starts_with(&prefix)) };
    wait::until(&prefix, TIMEOUT, encrypts).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn after_a_revert_data_is_rewrapped_to_the_version_that_the_cluster_has() {
    let (mut cluster, operator) = prepared(1).await;
    reverted::snapshot(&mut cluster).await;
    operator.ok("transit rotate billing-data --now").await;
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let endangered = until_encrypted_by(&caller, 2).await;

    reverted::revert(&mut cluster).await;
    until_encrypted_by(&caller, 1).await;
    let rewrapped = caller
        .ok(
            "POST transit/rewrap/billing-data",
            json!({ "ciphertext": endangered }),
        )
        .await;
    let other = Served::on(&cluster, "n2").await;
    assert_eq!(
        other
            .caller("billing")
            .decrypt(rewrapped["ciphertext"].as_str().unwrap())
            .await,
        "iban"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_version_that_a_recovery_has_lost_returns_from_a_later_epoch_only_to_decrypt() {
    let (mut cluster, operator) = prepared(1).await;
    let older = back_up(&cluster, "older").await;
    operator.ok("keyring rotate --wait --reason test").await;
    operator.ok("transit rotate billing-data --now").await;
    let mut served = Served::on(&cluster, "n1").await;
    let lost = until_encrypted_by(&served.caller("billing"), 2).await;
    let newer = back_up(&cluster, "newer").await;
    served.agent.kill();

    restore(&mut cluster, &older).await;
    let line = format!("backup restore {newer} --prefix holdfast/transit/billing-data/versions/");
    operator.run(&line).await.fails(1, &["--shares-file"]);
    let shares = cluster.folder().join("all-shares");
    operator
        .ok(&format!("{line} --shares-file {}", shares.display()))
        .await;
    served.start().await;
    until_encrypted_by(&served.caller("billing"), 102).await;
    assert_eq!(served.caller("billing").decrypt(&lost).await, "iban");

    // A second recovery skips far fewer revisions than the first.
    let again = back_up(&cluster, "again").await;
    restore(&mut cluster, &again).await;
    assert!(
        operator
            .ok("transit rotate billing-data --now")
            .await
            .contains("version 202")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn after_a_revert_a_rotation_waits_for_agents_and_leaves_lost_numbers_free() {
    let (mut cluster, operator) = prepared(1).await;
    operator.ok("transit create unused").await;
    reverted::snapshot(&mut cluster).await;
    operator.ok("transit rotate billing-data --now").await;
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let lost = until_encrypted_by(&caller, 2).await;
    let backup = back_up(&cluster, "newer").await;

    reverted::revert(&mut cluster).await;
    let transit = cluster.client().await.unwrap().transit();
    let name = "billing-data".parse().unwrap();
    let has_noticed = || async {
        transit
            .holders(&name)
            .await
            .ok()?
            .pop()
            .filter(|it| it.report.detail.contains("accept-revert"))
    };
    wait::until("the agent's report", TIMEOUT, has_noticed)
        .await
        .unwrap();
    operator.ok("transit rotate billing-data").await;
    assert!(caller.encrypt("iban").await.starts_with("vault:v1:"));
    operator
        .ok(&format!(
            "backup restore {backup} --prefix holdfast/transit/billing-data/versions/"
        ))
        .await;
    operator.ok("fleet accept-revert").await;
    until_encrypted_by(&caller, 101).await;
    assert_eq!(caller.decrypt(&lost).await, "iban");
    operator
        .ok("role set keys --allow read,write,delete:holdfast/transit/unused/")
        .await;
    let keeper = operator.create("identity issue keeper --role keys").await;
    assert!(
        keeper
            .ok("transit rotate unused --now")
            .await
            .contains("version 101")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn versions_of_a_path_rise_within_32_bits_with_each_recovery() {
    let (mut cluster, _) = prepared(1).await;
    let mut served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let mut versions = vec![(version(&caller).await, 20)];
    for pool in [21, 22] {
        let backup = back_up(&cluster, &pool.to_string()).await;
        restore(&mut cluster, &backup).await;
        served.start().await;
        let current = caller
            .ok("GET secret/metadata/billing/db", Json::Null)
            .await;
        assert_eq!(current["current_version"], version(&caller).await);
        versions.push((version(&caller).await, pool - 1));
        let cas = json!({ "cas": current["current_version"] });
        let patch = json!({ "data": { "pool": pool }, "options": cas });
        let written = caller.ok("PATCH secret/data/billing/db", patch).await;
        assert_eq!(written["version"], version(&caller).await);
        versions.push((version(&caller).await, pool));
    }
    assert!(versions.is_sorted_by(|a, b| a.0 < b.0), "{versions:?}");
    for (version, pool) in &versions {
        let path = format!("billing/db?version={version}");
        let fields = json!({ "password": PASSWORD, "pool": pool });
        assert_eq!(caller.fields(&path).await, fields);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn versions_of_a_path_rise_with_a_second_restore_of_a_backup() {
    let (mut cluster, operator) = prepared(1).await;
    let backup = back_up(&cluster, "only").await;
    restore(&mut cluster, &backup).await;
    let mut served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let restored = version(&caller).await;
    operator.ok("put billing/db/pool 21").await;
    let lost = version(&caller).await;
    // Versions rise by four a second.
    let passed = Instant::now() + Duration::from_millis(250) * (lost - restored + 1) as u32;
    crate::until("the clock", || Instant::now() > passed).await;

    restore(&mut cluster, &backup).await;
    served.start().await;
    assert_eq!(caller.fields("billing/db").await["pool"], 20);
    assert!(version(&caller).await > lost);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn versions_of_a_path_rise_when_a_revert_is_accepted_and_stay_without_servers() {
    let (mut cluster, operator) = prepared(1).await;
    wait::until_upgraded(&cluster).await.unwrap();
    reverted::snapshot(&mut cluster).await;
    let mut served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    for pool in 21..30 {
        operator.ok(&format!("put billing/db/pool {pool}")).await;
    }
    let lost = version(&caller).await;

    reverted::revert(&mut cluster).await;
    operator.ok("put billing/db/pool 40").await;
    operator.ok("fleet accept-revert").await;
    let rises = || async { Some(version(&caller).await).filter(|now| *now > lost) };
    wait::until("a higher version", TIMEOUT, rises)
        .await
        .unwrap();
    assert_eq!(caller.fields("billing/db").await["pool"], 40);

    let file = served.agent.join("state/vault/versions");
    crate::until("the file", || file.exists()).await;
    let online = version(&caller).await;
    // Only a new cache is sure to have the accepted state.
    served.agent.kill();
    fs::remove_dir_all(served.agent.join("state/cache")).unwrap();
    served.start().await;
    crate::until("the caches", || files(&served, "mark") == 3).await;
    cluster.kill_all();
    served.start().await;
    assert_eq!(version(&caller).await, online);
}

async fn version(caller: &Caller) -> i32 {
    let read = caller.ok("GET secret/data/billing/db", Json::Null).await;
    serde_json::from_value(read["metadata"]["version"].clone()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_lost_version_outlasts_a_start_with_another_private_key() {
    let (mut cluster, operator) = prepared(1).await;
    let older = back_up(&cluster, "older").await;
    let mut served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let (client, name) = (
        cluster.client().await.unwrap(),
        "billing-data".parse().unwrap(),
    );
    let holder = || async { client.transit().holders(&name).await.ok()?.pop() };
    wait::until("the agent's report", TIMEOUT, holder)
        .await
        .unwrap();
    operator.ok("transit rotate billing-data").await;
    let lost = until_encrypted_by(&caller, 2).await;
    served.agent.kill();
    let (context, copy) = (
        cluster.dir(0).join("context"),
        served.agent.join("context-copy"),
    );
    let copied = Command::new("cp")
        .arg("-a")
        .args([&context, &copy])
        .status();
    assert!(copied.unwrap().success());

    // This replaces the context, and with it the key of the agent's caches.
    restore(&mut cluster, &older).await;
    served.start().await;
    let is_reported = || async {
        operator
            .run("fleet -o json")
            .await
            .stdout
            .contains(".aside-")
            .then_some(())
    };
    wait::until("the report of the file", TIMEOUT, is_reported)
        .await
        .unwrap();
    until_encrypted_by(&caller, 1).await;

    served.agent.kill();
    fs::remove_dir_all(&context).unwrap();
    fs::rename(copy, context).unwrap();
    served.start().await;
    assert_eq!(caller.decrypt(&lost).await, "iban");
}
