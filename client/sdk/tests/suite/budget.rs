//! Retries and hedges add little to the load of a cluster that fails, and still carry calls and leases over a failover.

use std::time::{Duration, Instant};

use futures::future::{join_all, try_join_all};

use crate::fake::{Behavior, Cluster};

const CALLS: usize = 50;

#[tokio::test]
async fn failing_calls_share_one_budget() {
    for (behavior, free, reserve, per_second) in [
        (Behavior::Partitioned, 1, 3.0, 0.34),
        (Behavior::NoQuorum, 2, 23.0, 10.34),
    ] {
        let cluster = Cluster::start(2);
        cluster.set_all(behavior);
        let client = cluster.client(|options| options.request_timeout = Duration::from_secs(1));
        let began = Instant::now();
        join_all((0..CALLS).map(|_| client.get("a"))).await;
        let budget = reserve + per_second * began.elapsed().as_secs_f64();
        let attempts = cluster.shared.state().reads.len();
        assert!(
            attempts <= free * CALLS + budget as usize,
            "{attempts} attempts"
        );
    }
}

#[tokio::test]
async fn more_calls_than_the_budget_leave_a_frozen_node() {
    let cluster = Cluster::start(2);
    let client = cluster.client(|_| {});
    cluster.nodes[0].set_behavior(Behavior::Frozen);
    try_join_all((0..CALLS).map(|_| client.get("a")))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_lease_is_renewed_without_a_budget() {
    let cluster = Cluster::start(2);
    let ttl = Duration::from_secs(3);
    cluster.shared.state().ttl_ms = ttl.as_millis() as u64;
    let client = cluster.client(|_| {});
    let lease = client.grant_lease(ttl).await.unwrap();
    cluster.set_all(Behavior::Frozen);
    // These use up the hedges for longer than the lease lasts. Then the first attempt of the renewal hangs.
    let hurried = client.with_timeout(ttl / 3);
    join_all((0..CALLS).map(|_| hurried.get("a"))).await;
    cluster.set_all(Behavior::Normal);
    assert!(
        tokio::time::timeout(ttl * 2 / 3, lease.lost())
            .await
            .is_err()
    );
}
