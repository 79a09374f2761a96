//! A burst of requests does not hold up the clients that renew leases.

use std::time::Duration;

use futures::future::try_join_all;
use holdfast_tests::harness::{Cluster, ClusterOptions, connections, wait};

#[tokio::test]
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
    wait::until("all requests", TIMEOUT, || async {
        (connections::unread_clients_of(cluster.address(0)).len() >= CLIENTS).then_some(())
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
