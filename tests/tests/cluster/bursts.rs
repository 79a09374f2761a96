//! A burst of requests does not hold up the clients that renew leases.

use std::{collections::BTreeSet, time::Duration};

use futures::future::try_join_all;
use holdfast_tests::harness::{Cluster, ClusterOptions, connections, wait};

// The clients need their own thread, because it takes long to list the connections of a busy machine.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_holder_of_a_lease_overtakes_a_burst() {
    const CLIENTS: usize = 160;
    const HOLDER: usize = 140;
    let options = ClusterOptions {
        nodes: 1,
        checks_outages: false,
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        let client = cluster.client().await.unwrap();
        client.get("key").await.unwrap();
        clients.push(client);
    }
    let holder = clients[HOLDER].clone();
    let lease = holder.grant_lease(TIMEOUT).await.unwrap();
    holder.renew_lease(lease.id(), TIMEOUT).await.unwrap();

    cluster.freeze(0);
    let mut puts = Vec::new();
    for client in clients {
        let put = async move { client.put("key", "value").await.unwrap().revision };
        puts.push(tokio::spawn(put));
    }
    // One list can miss connections while other tests close theirs.
    let mut arrived = BTreeSet::new();
    wait::until_true("all requests", TIMEOUT, || {
        arrived.extend(connections::unread_clients_of(cluster.address(0)));
        arrived.len() >= CLIENTS
    })
    .await
    .unwrap();
    cluster.thaw(0);

    let revisions = try_join_all(puts).await.unwrap();
    let earlier = revisions.iter().filter(|it| **it < revisions[HOLDER]);
    let earlier = earlier.count();
    assert!(earlier < HOLDER / 2, "{earlier} clients came first");
}

const TIMEOUT: Duration = Duration::from_secs(60);
