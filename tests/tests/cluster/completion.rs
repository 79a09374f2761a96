//! Whatever says that a join or a removal is complete means that the leader may now fail.
//!
//! Slow links lengthen the time in which a change of the membership has begun but is not committed.

use std::time::Duration;

use holdfast_tests::harness::{Cluster, ClusterOptions, fabric::Link, program::kvctl};

use crate::{
    bandwidth::{fill, until_listed_as_voter},
    quorum::until_page_contains,
};

/// Kills the leader as soon as `change`, which gets its index, has returned.
async fn the_leader_fails_after(nodes: usize, change: impl AsyncFnOnce(&mut Cluster, usize)) {
    let mut cluster = Cluster::start_with(ClusterOptions {
        nodes,
        ..ClusterOptions::proxied()
    })
    .await
    .unwrap();
    let client = cluster
        .client_waiting(Duration::from_secs(30))
        .await
        .unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    cluster
        .fabric()
        .set_all(nodes + 1, Link::round_trip_ms(200));
    change(&mut cluster, leader).await;
    // Its last messages are lost, and the others have a fast link.
    cluster.fabric().heal();
    cluster.fabric().isolate(leader, 0..cluster.len());
    cluster.kill(leader);
    client.put("key", "value").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_join_is_complete_when_the_node_is_ready() {
    the_leader_fails_after(2, async |cluster, _| {
        let joiner = cluster.start_joining().await.unwrap();
        until_page_contains(cluster.http(joiner), "/readyz", "200 OK").await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_join_is_complete_when_any_node_lists_the_voter() {
    the_leader_fails_after(2, async |cluster, _| {
        let joiner = cluster.start_joining().await.unwrap();
        let clients = [0, 1, joiner].map(|node| cluster.client_of(node).unwrap());
        let listed = |client| Box::pin(until_listed_as_voter(client, cluster.name(joiner)));
        futures::future::select_all(clients.iter().map(listed)).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_join_is_complete_when_the_cluster_is_healthy() {
    the_leader_fails_after(2, async |cluster, _| {
        // With data to copy, the join outlasts the start of kvctl and its polling interval.
        fill(&cluster.client_of(0).unwrap(), 0..5).await;
        let narrow = Link {
            bits_per_second: Some(1_000_000),
            ..Link::round_trip_ms(200)
        };
        cluster.fabric().set_between(2, 0..2, narrow);
        cluster.start_joining().await.unwrap();
        let healthy = ["status", "--wait", "healthy", "--timeout", "50s"];
        kvctl(&cluster.context_file(), &healthy).await.success();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_removal_is_complete_when_it_returns() {
    the_leader_fails_after(4, async |cluster, leader| {
        let (client, removed) = (cluster.client_of(leader).unwrap(), (leader + 1) % 4);
        let id = cluster.id(&client, removed).await.unwrap();
        client.cluster().remove(id).await.unwrap();
        cluster.kill(removed);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_would_stop_the_writes_is_refused() {
    let mut cluster = Cluster::start().await.unwrap();
    let context = cluster.context_file();
    let remove = async |name| kvctl(&context, &["member", "remove", name, "--yes"]).await;
    cluster.kill(1);
    for running in ["n1", "n3"] {
        let refused = remove(running).await;
        assert_ne!(refused.code, Some(0), "{refused:?}");
        assert!(refused.stderr.contains("remove n2"), "{refused:?}");
    }
    remove("n2").await.success();
    remove("n3").await.success();
    kvctl(&context, &["put", "after", "both"]).await.success();
}
