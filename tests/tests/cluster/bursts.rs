//! A burst of requests does not hold up the clients that renew leases.

use std::{fs, net::SocketAddr, time::Duration};

use futures::future::try_join_all;
use holdfast_tests::harness::{Cluster, ClusterOptions, wait};

/// The number of connections whose data the server at this address on loopback has not read.
fn unread_connections(address: &str) -> usize {
    let port = format!(":{:04X}", address.parse::<SocketAddr>().unwrap().port());
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.filter(|row| row[1].ends_with(&port) && !row[4].ends_with(":00000000"))
        .count()
}

fn has_stopped(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap();
    threads.flatten().all(|thread| {
        fs::read_to_string(thread.path().join("status")).is_ok_and(|it| it.contains("(stopped)"))
    })
}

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
    // On a busy machine, a thread can still read requests for a moment after the signal.
    let pid = cluster.process(0).pid();
    wait::until("the node to stop", TIMEOUT, || async {
        has_stopped(pid).then_some(())
    })
    .await
    .unwrap();
    let mut puts = Vec::new();
    for client in clients {
        let put = async move { client.put("key", "value").await.unwrap().revision };
        puts.push(tokio::spawn(put));
    }
    wait::until("all requests", TIMEOUT, || async {
        (unread_connections(cluster.address(0)) >= CLIENTS).then_some(())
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
