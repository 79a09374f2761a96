//! Clients leave a silent node without a wave of new connections.

use std::time::Duration;

use holdfast_client::{LockOptions, WatchItem, WatchOptions};
use holdfast_tests::harness::{Cluster, ClusterOptions, connections, wait};
use tokio::{net::TcpStream, time::timeout};

async fn cluster(nodes: usize) -> Cluster {
    let options = ClusterOptions {
        nodes,
        checks_outages: false,
        ..ClusterOptions::default()
    };
    Cluster::start_with(options).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_node_queues_hundreds_of_connections() {
    let mut cluster = cluster(1).await;
    cluster.freeze(0);
    for _ in 0..500 {
        // It stays in the queue although it is closed.
        let connecting = TcpStream::connect(cluster.address(0));
        timeout(TIMEOUT, connecting).await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_client_opens_no_new_connection_to_a_silent_node() {
    let mut cluster = cluster(1).await;
    let client = cluster.client().await.unwrap();
    let mut watch = client.watch("key", WatchOptions::default());
    watch.established().await.unwrap();
    let watching = tokio::spawn(async move {
        while !matches!(watch.next().await.unwrap(), WatchItem::Events { .. }) {}
    });
    let before = connections::clients_of(cluster.address(0));
    cluster.freeze(0);
    client.get("key").await.unwrap_err();
    cluster.thaw(0);
    client.put("key", "value").await.unwrap();
    timeout(TIMEOUT, watching).await.unwrap().unwrap();
    let after = connections::clients_of(cluster.address(0));
    assert!(after.is_subset(&before), "{before:?}, then {after:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_wait_for_a_lock_leaves_a_silent_node_before_its_connection_ends() {
    let mut cluster = cluster(3).await;
    let client = cluster.client().await.unwrap();
    let held = client.lock("job", LockOptions::default()).await.unwrap();
    let other = client.clone();
    let waiting = tokio::spawn(async move { other.lock("job", LockOptions::default()).await });
    wait::until("the second contender", TIMEOUT, || async {
        let queue = client.range("job/", Default::default()).await.ok()?;
        (queue.count == 2).then_some(())
    })
    .await
    .unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    cluster.freeze(leader);
    drop(held);
    drop(timeout(TIMEOUT, waiting).await.unwrap().unwrap().unwrap());
}

/// Less than a connection waits for a silent node.
const TIMEOUT: Duration = Duration::from_secs(25);
