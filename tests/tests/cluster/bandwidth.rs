//! Links of 10 Mbit/s: catching up, large values, and joining.

use std::{ops::Range, time::Duration};

use holdfast_client::{Client, Role, Value};
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, fabric::Link, wait},
    nightly,
};

use crate::findings::find;

/// Writes a value of [`VALUE_BYTES`] for each number.
pub(crate) async fn fill(client: &Client, numbers: Range<usize>) {
    let value = incompressible(VALUE_BYTES);
    for number in numbers {
        let key = format!("values/{number}");
        client.put(key.as_str(), value.clone()).await.unwrap();
    }
}

fn incompressible(bytes: usize) -> Value {
    let mut value = vec![0_u8; bytes];
    rand::fill(&mut value[..]);
    Value::Bytes(value.into())
}

/// A follower misses `values` writes, and gets them over a slow link.
async fn catch_up(options: ClusterOptions, values: usize, by_snapshot: bool) {
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    let follower = (leader + 1) % 3;
    let status = async |cluster: &Cluster, node| {
        client
            .cluster()
            .status_local(cluster.address(node))
            .await
            .ok()
    };
    cluster.kill(follower);
    let missed = status(&cluster, leader).await.unwrap().log_last + 1;
    fill(&client, 0..values).await;
    let target = wait::until("the start of the leader's log", TIMEOUT, || async {
        status(&cluster, leader)
            .await
            .filter(|it| (it.log_first > missed) == by_snapshot)
    })
    .await
    .unwrap();

    cluster.fabric().set_all(3, Link::megabits_per_second(10));
    let (before, needed) = (
        cluster.fabric().bytes_to(follower),
        (values * VALUE_BYTES) as u64,
    );
    cluster.run(follower).unwrap();
    let reached = wait::until("the follower to catch up", TIMEOUT, || async {
        let sent = cluster.fabric().bytes_to(follower) - before;
        assert!(sent < needed * 3 / 2, "{sent} bytes were sent for {needed}");
        let own = status(&cluster, follower).await?;
        if (needed / 4 * 3..needed / 8 * 7).contains(&sent) {
            assert_eq!(find(&client, "node-lagging").await, None);
        }
        Some(own).filter(|it| it.revision >= target.revision)
    })
    .await
    .unwrap();
    assert_eq!(reached.term, target.term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn catching_up_by_log_sends_the_data_once() {
    catch_up(ClusterOptions::proxied(), nightly::or(80, 200), false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn catching_up_by_snapshot_sends_the_data_once() {
    // The log keeps 16 MiB behind a snapshot.
    let settings = vec![("archive_after_bytes", (19 << 20).to_string())];
    catch_up(
        ClusterOptions {
            settings,
            ..ClusterOptions::proxied()
        },
        205,
        true,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn parallel_large_values_fail_no_small_write() {
    let cluster = Cluster::start_with(ClusterOptions::proxied())
        .await
        .unwrap();
    let small = cluster.client().await.unwrap();
    let large = cluster.client_waiting(TIMEOUT).await.unwrap();
    let term = small.cluster().status().await.unwrap().term;
    cluster.fabric().set_all(3, Link::megabits_per_second(10));
    let writing = tokio::spawn(async move {
        for _ in 0..nightly::or(1, 10) {
            let puts = ["a", "b", "c", "d"].map(|key| large.put(key, incompressible(1_000_000)));
            futures::future::try_join_all(puts).await.unwrap();
        }
    });
    while !writing.is_finished() {
        small.put("small", "during").await.unwrap();
    }
    writing.await.unwrap();
    small.put("small", "after").await.unwrap();
    assert_eq!(small.cluster().status().await.unwrap().term, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_joining_node_is_no_voter_before_it_has_the_data() {
    let mut cluster = Cluster::start_with(ClusterOptions {
        nodes: 2,
        ..ClusterOptions::proxied()
    })
    .await
    .unwrap();
    let client = cluster.client_of(0).unwrap();
    let values = nightly::or(80, 200);
    fill(&client, 0..values).await;
    cluster.fabric().set_all(3, Link::megabits_per_second(10));
    let joiner = cluster.start_joining().await.unwrap();
    wait::until("an answer while it catches up", TIMEOUT, || async {
        let mut rows = client.cluster().status().await.ok()?.members.into_iter();
        rows.find(|row| row.member.role == Role::Learner && row.reachable && row.lag > 10)
    })
    .await
    .unwrap();
    until_listed_as_voter(&client, cluster.name(joiner)).await;
    let (sent, needed) = (
        cluster.fabric().bytes_to(joiner),
        (values * VALUE_BYTES) as u64,
    );
    assert!(sent >= needed, "a voter after {sent} of {needed} bytes");
    let status = cluster
        .client_of(joiner)
        .unwrap()
        .cluster()
        .status()
        .await
        .unwrap();
    assert!(status.log_last >= values as u64, "{status:?}");
}

pub(crate) async fn until_listed_as_voter(client: &Client, name: &str) {
    wait::until(format!("{name} to be a voter"), TIMEOUT, || async {
        let members = client.cluster().member_list().await.ok()?.members;
        members
            .into_iter()
            .find(|it| it.name == name && it.role == Role::Voter)
    })
    .await
    .unwrap();
}

const VALUE_BYTES: usize = 100_000;
const TIMEOUT: Duration = Duration::from_secs(90);
