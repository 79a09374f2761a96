//! Slowness makes requests slow; it does not make them fail.

use std::time::Duration;

use holdfast_client::{LockOptions, WatchOptions, WriteError};

use crate::{
    fake::{Behavior, Cluster},
    wait_until,
};

const DELAY: Duration = Duration::from_millis(600);

fn slow_cluster() -> Cluster {
    let cluster = Cluster::start(3);
    cluster.set_all(Behavior::Slow(DELAY));
    cluster
}

#[tokio::test]
async fn a_write_may_take_longer_than_an_attempt() {
    let cluster = slow_cluster();
    let client = cluster.client(|options| options.attempt_timeout = DELAY / 4);
    assert_eq!(client.put("a", "b").await.unwrap().revision.get(), 1);
}

#[tokio::test]
async fn a_renewal_may_take_a_fifth_of_the_lease() {
    let cluster = slow_cluster();
    cluster.shared.state().ttl_ms = 5 * DELAY.as_millis() as u64;
    let lease = cluster.client(|_| {}).grant_lease(5 * DELAY).await.unwrap();
    assert!(tokio::time::timeout(5 * DELAY, lease.lost()).await.is_err());
}

#[tokio::test]
async fn a_free_lock_is_acquired_although_the_wait_is_shorter_than_a_write() {
    let cluster = slow_cluster();
    let options = LockOptions {
        wait: Some(DELAY / 6),
        ..LockOptions::default()
    };
    assert!(
        cluster
            .client(|_| {})
            .lock("a", options)
            .await
            .unwrap()
            .is_held()
    );
}

#[tokio::test]
async fn a_watch_opens_although_its_caller_keeps_interrupting() {
    let cluster = slow_cluster();
    let options = WatchOptions {
        snapshot: true,
        ..WatchOptions::default()
    };
    let mut watch = cluster.client(|_| {}).watch("a", options);
    wait_until("the snapshot arrives", async || {
        matches!(
            tokio::time::timeout(DELAY / 6, watch.next()).await,
            Ok(Ok(_))
        )
    })
    .await;
}

#[tokio::test]
async fn a_node_that_answered_another_call_before_it_froze_is_hedged() {
    let cluster = Cluster::start(2);
    let client = cluster.client(|options| {
        options.attempt_timeout = options.request_timeout;
        options.hedge_after = DELAY;
    });
    cluster.set_all(Behavior::Frozen);
    let mut stuck = std::pin::pin!(client.get("a"));
    tokio::time::timeout(DELAY / 3, &mut stuck)
        .await
        .unwrap_err();
    cluster.set_all(Behavior::Normal);
    for _ in &cluster.nodes {
        client.get("a").await.unwrap();
    }
    stuck.await.unwrap();
}

#[tokio::test]
async fn one_node_generates_a_key_for_longer_than_the_timeout_unless_the_cluster_is_down() {
    let cluster = Cluster::start(3);
    cluster.shared.state().key_generation = 4 * DELAY;
    let client = cluster.client(|options| options.request_timeout = 3 * DELAY);
    let name = "data".parse().unwrap();
    client.certificates().renew(&name, "").await.unwrap();

    cluster.set_all(Behavior::NoQuorum);
    let certificates = client.with_timeout(DELAY / 6).certificates();
    let error = certificates.renew(&name, "").await.unwrap_err();
    assert!(matches!(error, WriteError::Unreachable { .. }), "{error}");
    assert_eq!(cluster.shared.state().arrivals.len(), 1);
}
