//! Nodes that move to other addresses find each other again.

use std::time::Duration;

use holdfast_client::Client;
use holdfast_tests::harness::{
    Cluster,
    program::{kvctl, kvd},
    wait,
};

use crate::findings::identity;

const PATIENCE: Duration = Duration::from_secs(40);

/// Waits until the member list has the current address of every node.
async fn until_listed(cluster: &Cluster, client: &Client) {
    let wanted: Vec<&str> = (0..cluster.len())
        .map(|node| cluster.address(node))
        .collect();
    wait::until("the new addresses in the member list", PATIENCE, || async {
        let members = client.cluster().member_list().await.ok()?.members;
        let listed = wanted.iter().all(|address| {
            let mut members = members.iter();
            members.any(|member| member.address == *address)
        });
        listed.then_some(())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_moved_is_found_by_the_others() {
    let mut cluster = Cluster::start().await.unwrap();
    cluster.stop(1).unwrap();
    cluster.move_nodes(&[1], "localhost").unwrap();
    cluster.run(1).unwrap();
    let client = cluster.client_waiting(PATIENCE).await.unwrap();
    until_listed(&cluster, &client).await;
    cluster.wait_until_converged().await.unwrap();
    // It counts for the majority again.
    cluster.kill(2);
    client.put("after", "the move").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_cluster_continues_after_all_its_addresses_have_changed() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    client.put("before", "the move").await.unwrap();
    drop(client);
    // The node keeps the members up to date only beside its own context.
    let context = identity(&cluster, "elsewhere", None).await;
    cluster.kill_all();
    cluster.move_nodes(&[0, 1, 2], "127.0.0.1").unwrap();
    for node in 0..cluster.len() {
        cluster.run(node).unwrap();
    }
    let client = cluster.client_waiting(PATIENCE).await.unwrap();
    assert!(client.get("before").await.unwrap().is_some());
    until_listed(&cluster, &client).await;
    let folders: Vec<_> = (0..cluster.len())
        .map(|node| cluster.dir(node).to_owned())
        .collect();
    wait::until_true("the nodes to forget how they met", PATIENCE, || {
        folders.iter().all(|dir| !dir.join("peers.toml").exists())
    })
    .await
    .unwrap();

    // A context with the old addresses learns the new ones from any node.
    let refresh = ["context", "refresh", "--timeout", "2s"];
    let failed = kvctl(&context, &refresh).await;
    assert_ne!(failed.code, Some(0), "{failed:?}");
    let address = cluster.address(2).to_owned();
    let asked = [&refresh[..], &["--endpoint", &address]].concat();
    let shown = kvctl(&context, &asked).await.success();
    for node in 0..cluster.len() {
        assert!(shown.contains(cluster.address(node)), "{shown}");
    }
    kvctl(&context, &refresh).await.success();

    // An address that no member has any more does not hold up scripts.
    let healthy = ["status", "--wait", "healthy"];
    let shown = kvctl(&cluster.context_file(), &healthy).await.success();
    assert!(shown.contains("refresh"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misspelled_name_of_a_moved_node_is_reported() {
    let mut cluster = Cluster::of(1).await.unwrap();
    cluster.stop(0).unwrap();
    let dir = cluster.dir(0).to_str().unwrap().to_owned();
    let set = ["set-address", "--dir", &dir, "n7=127.0.0.1:7107"];
    kvd(&set).await.success();
    cluster.run(0).unwrap();
    let log = cluster.log(0);
    wait::until_true("the warning", PATIENCE, || {
        let log = std::fs::read_to_string(&log).unwrap();
        log.contains("no member has this name") && log.contains("n7")
    })
    .await
    .unwrap();
}
