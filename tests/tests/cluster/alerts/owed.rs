//! A message that was due stays owed to its receiver, at the present address, and any node may deliver it.

use std::fs;

use holdfast_tests::harness::{Cluster, wait};

use super::{Log, TIMEOUT, alert, reject};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn an_outage_is_reported_after_a_restart_although_the_receiver_was_away() {
    let mut cluster = Cluster::of(2).await.unwrap();
    let log = Log::set_up(&cluster, "--only no-quorum --after 1s", "").await;
    cluster.wait_until_converged().await.unwrap();
    for node in 0..2 {
        fs::remove_file(cluster.dir(node).join("alert-commands.toml")).unwrap();
    }
    cluster.kill(1);
    let file = cluster.dir(0).join("alerts-owed.json");
    let is_owed = || fs::read_to_string(&file).is_ok_and(|it| it.contains("no-quorum"));
    wait::until_true("the owed alert", TIMEOUT, is_owed)
        .await
        .unwrap();
    cluster.kill(0);
    cluster.repair().unwrap();
    cluster.wait_until_converged().await.unwrap();
    log.install(&cluster, "");

    log.until("resolved no-quorum cluster").await;
    assert_eq!(log.all()[0], "new no-quorum cluster");
    let is_recorded = || !file.exists();
    wait::until_true("the record", TIMEOUT, is_recorded)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn another_node_delivers_and_a_new_address_hears_of_present_findings() {
    let cluster = Cluster::of(2).await.unwrap();
    let client = cluster.client().await.unwrap();
    let log = Log::set_up(&cluster, "--only client-rejected --after 0s", "").await;
    let leader = cluster.leader(&client).await.unwrap();
    let [own, other] = [leader, 1 - leader].map(|it| cluster.dir(it).join("alert-commands.toml"));
    fs::remove_file(own).unwrap();
    let _reporter = reject(&client, "a/");
    log.until("new client-rejected a/").await;

    let renamed = fs::read_to_string(&other)
        .unwrap()
        .replace("[append]", "[moved]");
    fs::write(other, renamed).unwrap();
    alert(&cluster, "set log command moved").await.success();
    let is_repeated = || log.count("new client-rejected a/") == 2;
    wait::until_true("the second alert", TIMEOUT, is_repeated)
        .await
        .unwrap();
}
