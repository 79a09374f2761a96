//! Leases and locks: their loss is detected no later than in the store.

use std::time::{Duration, Instant};

use holdfast_client::{LockError, LockOptions};
use holdfast_model::lease::certain_time;

use crate::{
    fake::{Behavior, Cluster},
    wait_until,
};

#[tokio::test]
async fn a_lease_is_renewed_before_it_expires() {
    let cluster = Cluster::start(1);
    cluster.shared.state().ttl_ms = 600;
    let client = cluster.client(|_| {});
    let lease = client.grant_lease(Duration::from_secs(1)).await.unwrap();
    assert_eq!(lease.ttl(), Duration::from_millis(600));
    let started = Instant::now();
    wait_until("several renewals have arrived", async || {
        assert!(lease.is_alive(), "lost after {:?}", started.elapsed());
        // A renewal that is answered late is repeated, so their number does not tell the time.
        cluster.shared.state().renewals >= 6 && started.elapsed() > lease.ttl()
    })
    .await;
}

#[tokio::test]
async fn a_lease_without_renewals_is_lost_in_time() {
    let mut cluster = Cluster::start(2);
    cluster.shared.state().ttl_ms = 400;
    let client = cluster.client(|_| {});
    let asked = Instant::now();
    let lease = client.grant_lease(Duration::from_secs(1)).await.unwrap();
    cluster.nodes[0].kill();
    cluster.nodes[1].set_behavior(Behavior::Frozen);
    lease.lost().await;
    let lived = asked.elapsed();
    assert!(!lease.is_alive());
    // A renewal may have been in progress when the servers stopped.
    assert!(lived < Duration::from_millis(900), "lived {lived:?}");
    cluster.nodes[0].restart();
    lease.lost().await;
    assert!(!lease.is_alive(), "a lost lease became valid again");
}

#[tokio::test]
async fn a_renewal_after_an_outage_counts_from_the_attempt_that_succeeded() {
    const TTL: Duration = Duration::from_secs(6);
    const OUTAGE: Duration = Duration::from_secs(1);
    let cluster = Cluster::start(1);
    cluster.shared.state().ttl_ms = TTL.as_millis() as u64;
    let lease = cluster.client(|_| {}).grant_lease(TTL).await.unwrap();
    let expiry = || Instant::now() + lease.remaining();
    cluster.set_all(Behavior::NoQuorum);
    let first_expiry = expiry();
    wait_until("renewals have failed for a while", async || {
        lease.remaining() < certain_time(TTL) - TTL / 6 - OUTAGE
    })
    .await;

    let repaired_at = Instant::now();
    // Slow, so that a second renewal does not hide the result of the first.
    cluster.set_all(Behavior::Slow(OUTAGE / 4));
    wait_until("the renewal", async || expiry() > first_expiry + OUTAGE / 2).await;
    let counted_from = expiry() - certain_time(TTL);
    assert!(counted_from > repaired_at - OUTAGE / 2);
}

#[tokio::test]
async fn every_node_learns_that_the_client_renews_leases() {
    let cluster = Cluster::start(3);
    let client = cluster.client(|_| {});
    client.put("key", "value").await.unwrap();
    let lease = client.grant_lease(Duration::from_secs(60)).await.unwrap();
    client.renew_lease(lease.id(), lease.ttl()).await.unwrap();
    wait_until("a keep-alive at each node", async || {
        cluster.shared.state().keep_alive_nodes.len() == 3
    })
    .await;
}

#[tokio::test]
async fn a_deleted_lease_is_lost_at_the_next_renewal() {
    let cluster = Cluster::start(1);
    cluster.shared.state().ttl_ms = 600;
    let client = cluster.client(|_| {});
    let lease = client.grant_lease(Duration::from_secs(1)).await.unwrap();
    cluster.shared.state().leases.clear();
    tokio::time::timeout(Duration::from_millis(550), lease.lost())
        .await
        .expect("detected at the renewal, before the lease expires");
}

#[tokio::test]
async fn locks_are_granted_in_order_with_increasing_tokens() {
    let cluster = Cluster::start(3);
    let client = cluster.client(|_| {});
    let first = client.lock("door", LockOptions::default()).await.unwrap();
    assert!(first.is_held());
    let other = client.clone();
    let second = tokio::spawn(async move { other.lock("door", LockOptions::default()).await });
    wait_until("two requests are queued", async || {
        cluster.shared.state().lock_queue.len() == 2
    })
    .await;
    assert!(!second.is_finished());
    let token = first.token();
    first.release().await.unwrap();
    let second = second.await.unwrap().unwrap();
    assert!(second.token() > token);
}

#[tokio::test]
async fn a_lock_request_leaves_the_queue_after_its_timeout() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let _held = client.lock("door", LockOptions::default()).await.unwrap();
    for wait in [Duration::ZERO, Duration::from_millis(100)] {
        let options = LockOptions {
            wait: Some(wait),
            ..LockOptions::default()
        };
        let quick = client.lock("door", options).await;
        assert!(quick.is_err(), "held twice");
        if wait.is_zero() {
            assert!(matches!(quick, Err(LockError::Held { .. })), "{quick:?}");
        }
    }
    wait_until("only the holder is queued", async || {
        cluster.shared.state().lock_queue.len() == 1
    })
    .await;
}

#[tokio::test]
async fn a_dropped_guard_releases_the_lock_in_the_background() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    drop(client.lock("door", LockOptions::default()).await.unwrap());
    wait_until("the queue is empty", async || {
        cluster.shared.state().lock_queue.is_empty()
    })
    .await;
}

#[tokio::test]
async fn a_cancelled_lock_request_leaves_the_queue() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let _held = client.lock("door", LockOptions::default()).await.unwrap();
    let other = client.clone();
    let waiting = tokio::spawn(async move { other.lock("door", LockOptions::default()).await });
    wait_until("two requests are queued", async || {
        cluster.shared.state().lock_queue.len() == 2
    })
    .await;
    waiting.abort();
    wait_until("one request is queued", async || {
        cluster.shared.state().lock_queue.len() == 1
    })
    .await;
}

#[tokio::test]
async fn releasing_a_lost_lock_reports_the_loss() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let guard = client.lock("door", LockOptions::default()).await.unwrap();
    cluster.shared.state().lock_queue.clear();
    let error = guard.release().await.unwrap_err();
    assert!(matches!(error, LockError::Lost { .. }), "{error}");
}

#[tokio::test]
async fn a_hold_outlasts_its_broken_stream_and_ends_with_its_key() {
    let mut cluster = Cluster::start(2);
    let client = cluster.client(|_| {});
    let guard = client.lock("door", LockOptions::default()).await.unwrap();
    for victim in [0, 1, 0] {
        cluster.nodes[victim].kill();
        client.put("key", "value").await.unwrap();
        cluster.nodes[victim].restart();
    }
    assert!(guard.is_held());
    cluster.shared.state().lock_queue.clear();
    cluster.shared.changed.send_modify(|_| {});
    wait_until("the loss", async || !guard.is_held()).await;
}
