//! Elections: one leader at a time, and observers that follow it during failovers.

use std::time::{Duration, Instant};

use holdfast_client::{Client, Entry, LockError, LockOptions, WriteError};

use crate::{
    fake::{Behavior, Cluster},
    wait_until,
};

async fn campaign(client: Client, value: &'static str) -> holdfast_client::Leadership {
    let election = client.election("office");
    election
        .campaign(value, LockOptions::default())
        .await
        .unwrap()
}

fn shown(leader: Option<Entry>) -> Option<String> {
    leader.map(|entry| match entry.value.unwrap() {
        holdfast_client::Value::Text(text) => text,
        other => panic!("{other:?}"),
    })
}

#[tokio::test]
async fn leaders_follow_in_order_with_increasing_tokens() {
    let cluster = Cluster::start(3);
    let client = cluster.client(|_| {});
    let election = client.election("office");
    let mut observer = election.observe();
    assert_eq!(shown(observer.next().await.unwrap()), None);

    let first = campaign(client.clone(), "first").await;
    assert_eq!(shown(observer.next().await.unwrap()).unwrap(), "first");
    let second = tokio::spawn(campaign(client.clone(), "second"));
    wait_until("two requests are queued", async || {
        cluster.shared.state().lock_queue.len() == 2
    })
    .await;
    assert!(!second.is_finished());
    first.proclaim("first, at work").await.unwrap();
    let leader = observer.next().await.unwrap().unwrap();
    assert_eq!(leader.created, first.token());
    assert_eq!(shown(Some(leader)).unwrap(), "first, at work");

    let token = first.token();
    first.resign().await.unwrap();
    let second = second.await.unwrap();
    assert!(second.token() > token && second.is_held());
    wait_until("the observer has seen the second leader", async || {
        shown(observer.next().await.unwrap()).as_deref() == Some("second")
    })
    .await;
    let leader = election.leader().await.unwrap().unwrap();
    assert_eq!(leader.created, second.token());
}

#[tokio::test]
async fn an_observer_continues_at_another_node_without_repeats() {
    let mut cluster = Cluster::start(2);
    let client = cluster.client(|_| {});
    let office = campaign(client.clone(), "0").await;
    let mut observer = client.election("office").observe();
    assert_eq!(shown(observer.next().await.unwrap()).unwrap(), "0");
    for (number, victim) in [0, 1, 0].into_iter().enumerate() {
        cluster.nodes[victim].kill();
        let value = (number + 1).to_string();
        office.proclaim(value.as_str()).await.unwrap();
        assert_eq!(shown(observer.next().await.unwrap()), Some(value));
        cluster.nodes[victim].restart();
    }
}

#[tokio::test]
async fn dropped_leadership_is_resigned_in_the_background() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    drop(campaign(client, "brief").await);
    wait_until("the queue is empty", async || {
        cluster.shared.state().lock_queue.is_empty()
    })
    .await;
}

#[tokio::test]
async fn a_cancelled_campaign_leaves_the_queue() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let _held = campaign(client.clone(), "first").await;
    let waiting = tokio::spawn(campaign(client.clone(), "second"));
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
async fn lost_leadership_cannot_proclaim_and_reports_the_loss() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let office = campaign(client, "first").await;
    cluster.shared.state().lock_queue.clear();
    let late = office.proclaim("too late").await.unwrap_err();
    assert!(matches!(late, WriteError::Refused { .. }), "{late}");
    let error = office.resign().await.unwrap_err();
    assert!(matches!(error, LockError::Lost { .. }), "{error}");
}

#[tokio::test]
async fn leadership_is_lost_without_lease_renewals() {
    let cluster = Cluster::start(2);
    cluster.shared.state().ttl_ms = 400;
    let client = cluster.client(|_| {});
    let office = campaign(client, "first").await;
    cluster.set_all(Behavior::Frozen);
    tokio::time::timeout(Duration::from_secs(5), office.lost())
        .await
        .expect("told in time");
    assert!(!office.is_held());
}

#[tokio::test]
async fn a_campaign_without_waiting_fails_at_once_if_there_is_a_leader() {
    let cluster = Cluster::start(1);
    let client = cluster.client(|_| {});
    let held = campaign(client.clone(), "first").await;
    let options = || LockOptions {
        wait: Some(Duration::ZERO),
        ..LockOptions::default()
    };
    let election = client.election("office");
    let started = Instant::now();
    let refused = election.campaign("second", options()).await;
    assert!(
        matches!(refused, Err(LockError::Held { .. })),
        "{refused:?}"
    );
    assert!(started.elapsed() < Duration::from_secs(5));
    assert_eq!(cluster.shared.state().lock_queue.len(), 1);
    held.resign().await.unwrap();
    election.campaign("second", options()).await.unwrap();
}
