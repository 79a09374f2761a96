//! Pitfalls of openraft that the other suites do not cover.

use std::time::Duration;

use crate::common::{Cluster, PLENTY, eventually, has, link::Link, peer, put, put_of, write};
use holdfast_proto::{
    NodeId,
    peer::v1::{PingRequest, raft_client::RaftClient},
};
use holdfast_raft::{BarrierError, Purpose};
use tokio::time::{Instant, timeout};

/// One-way delay between nodes. A new leader has no lease for at least twice this time.
const DELAY: Duration = Duration::from_millis(20);

fn soon() -> Instant {
    Instant::now() + PLENTY
}

/// Until a majority has answered its first heartbeats, a new leader refuses writes with "lease expired". This must lead to
/// a retry: the first write and the first read at a new leader succeed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_to_a_new_leader_without_a_lease_are_repeated() {
    let cluster = Cluster::with(3, |options| {
        options.timing.election_min_ms = 300;
        options.timing.election_max_ms = 1_000;
    })
    .await;
    for id in cluster.ids() {
        cluster
            .network
            .isolate(id, &cluster.ids(), Link::Open(DELAY));
    }
    for round in 0..6 {
        let old = cluster.leader().await;
        let new = old % 3 + 1;
        let new_leader = cluster.node(new).clone();
        let follower = cluster.node(new % 3 + 1).clone();
        let key = format!("first-{round}");
        let command = put(&key);
        let calls = tokio::spawn(async move {
            let mut leadership = new_leader.leadership();
            let leads = leadership.wait_for(|now| now.leader == Some(NodeId(new)));
            timeout(PLENTY, leads).await.unwrap().unwrap();
            // Has no request id, so an unknown outcome would be an error.
            tokio::join!(
                new_leader.propose(command, soon()),
                new_leader.barrier(soon()),
                follower.barrier(soon())
            )
        });
        cluster
            .node(old)
            .transfer_leader(Some(NodeId(new)), soon())
            .await
            .unwrap();
        let (written, read, follower_read) = calls.await.unwrap();
        written.unwrap();
        read.unwrap();
        follower_read.unwrap();
        assert!(has(cluster.node(new), &key));
    }
    cluster.stop().await;
}

/// A leader that was replaced during a pause receives old answers. The first commits an entry, and the leader informs the
/// other follower with a request without entries. The second old answer names the same log id, so it looks like the answer to
/// that request, but must not confirm that the node still leads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_from_before_a_pause_do_not_confirm_reads() {
    for _ in 0..5 {
        if let Some(read) = read_confirmed_by_old_answers().await {
            assert!(
                matches!(read, Err(BarrierError::NoQuorum { .. })),
                "{read:?}"
            );
            return;
        }
    }
    panic!("this machine is too slow: streams timed out before the answers were released");
}

/// The outcome of the read; `None` if the streams timed out first.
async fn read_confirmed_by_old_answers() -> Option<Result<(), BarrierError>> {
    const NOT_YET: Duration = Duration::from_millis(100);
    let cluster = Cluster::with(3, |options| {
        options.timing.election_min_ms = 150;
        options.timing.election_max_ms = 300;
    })
    .await;
    let old = cluster.leader().await;
    let mut others = cluster.ids();
    others.retain(|id| *id != old);
    write(cluster.node(old), "before").await;
    cluster.all_hold("before").await;

    for other in &others {
        cluster.network.set_answers(*other, old, Link::Hung);
    }
    let paused = cluster.node(old).clone();
    let held = tokio::spawn(async move { paused.propose(put("held"), soon()).await });
    eventually("an entry on both followers", || {
        let last = |id: &u64| cluster.node(*id).status().last_log;
        let here = last(&old)?;
        let begun = Some(here) > cluster.node(old).status().committed;
        (begun && others.iter().all(|other| last(other) == Some(here))).then_some(())
    })
    .await;
    cluster.network.isolate(old, &cluster.ids(), Link::Hung);
    let new = cluster.leader_among(&others).await;
    write(cluster.node(new), "unseen").await;

    let mut read = Box::pin(cluster.node(old).barrier(Instant::now() + NOT_YET * 10));
    let mut outcome = timeout(NOT_YET, &mut read).await.ok();
    let open = Link::Open(Duration::ZERO);
    for other in &others {
        if outcome.is_some() {
            break;
        }
        cluster.network.set_answers(*other, old, open);
        outcome = timeout(NOT_YET, &mut read).await.ok();
    }
    let outcome = match outcome {
        Some(outcome) => outcome,
        None => read.as_mut().await,
    };
    drop(read);
    let arrived = has(cluster.node(old), "held");
    assert!(!has(cluster.node(old), "unseen"));
    held.abort();
    cluster.stop().await;
    arrived.then_some(outcome)
}

/// A snapshot contains the last applied index and the membership, so a node with a purged log knows both before it hears
/// from a peer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_restores_membership_and_applied_index() {
    let mut cluster = Cluster::with(3, |options| options.keep_log_bytes = 0).await;
    let leader = cluster.leader().await;
    let node = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    for number in 0..20 {
        let command = put_of(&format!("k{number}"), 4 * 1024, None);
        cluster.node(leader).propose(command, soon()).await.unwrap();
    }
    write(cluster.node(leader), "last").await;
    cluster.holds(node, "last").await;
    let snapshot = cluster.node(node).take_snapshot().await.unwrap();
    eventually("a purged log", || {
        let purged = cluster.node(node).status().purged;
        (purged > Some(15)).then_some(())
    })
    .await;
    let known = cluster.node(node).status();
    for id in cluster.ids() {
        cluster.kill(id).await;
    }
    cluster.start(node, false).await;
    eventually("membership and applied index", || {
        let now = cluster.node(node).status();
        let is_known = now.voters == known.voters && now.nodes == known.nodes;
        (is_known && now.applied >= Some(snapshot)).then_some(())
    })
    .await;
    assert!(has(cluster.node(node), "last"));
    cluster.stop().await;
}

/// Without a hint, a new leader searches the end of a lagging follower's log by bisection, with a round trip and entries for each step.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_finds_the_end_of_a_long_log_without_sending_much_of_it() {
    const VALUE_BYTES: usize = 8 * 1024;
    let cluster = Cluster::of(3).await;
    let old = cluster.leader().await;
    let puts = (0..500).map(|_| {
        cluster
            .node(old)
            .propose(put_of("k", VALUE_BYTES, None), soon())
    });
    futures::future::try_join_all(puts).await.unwrap();
    write(cluster.node(old), "before").await;
    cluster.all_hold("before").await;
    let lagging = old % 3 + 1;
    let new = NodeId(lagging % 3 + 1);
    cluster.network.set(old, lagging, Link::Hung);
    write(cluster.node(old), "missed").await;
    let before = cluster.network.bytes();
    cluster
        .node(old)
        .transfer_leader(Some(new), soon())
        .await
        .unwrap();
    cluster.holds(lagging, "missed").await;
    // Each step of a search has eight entries.
    let sent = (cluster.network.bytes() - before) / VALUE_BYTES;
    assert!(sent < 16, "{sent} entries");
    cluster.stop().await;
}

/// A leader accepts no writes from the start of a transfer, even if that fails.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_a_node_that_is_down_does_not_start() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let (down, term) = (leader % 3 + 1, cluster.node(leader).status().term);
    cluster.kill(down).await;
    let transfer = cluster
        .node(leader)
        .transfer_leader(Some(NodeId(down)), soon());
    assert!(transfer.await.is_err());
    write(cluster.node(leader), "after").await;
    assert_eq!(cluster.node(leader).status().term, term);
    cluster.stop().await;
}

/// A voter refuses every candidate during the lease of its leader, unless the request names that leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_does_not_wait_for_the_lease() {
    let mut cluster = Cluster::with(3, |options| options.timing.election_max_ms = 3_600_000).await;
    let old = cluster.leader().await;
    write(cluster.node(old), "before").await;
    cluster.all_hold("before").await;
    cluster.kill(old).await;
    write(cluster.node(old % 3 + 1), "after").await;
    cluster.stop().await;
}

/// A leader without a quorum is quiet for two leases, and openraft would hold back its entries too. A follower that returns
/// cannot be elected without them, so writes would wait.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_leader_still_sends_its_entries() {
    let cluster = Cluster::of(2).await;
    cluster.network.isolate(2, &[1], Link::Cut);
    let returns = async {
        let mut leader = client(&cluster, 1);
        while !leader
            .ping(PingRequest::default())
            .await
            .unwrap()
            .get_ref()
            .suspects
        {
            tokio::time::sleep(DELAY).await;
        }
        cluster.network.isolate(2, &[1], Link::Open(Duration::ZERO));
        let while_quiet = holdfast_raft::Timing::default().lease() * 9 / 5;
        timeout(while_quiet, cluster.holds(2, "pending")).await
    };
    let ((), arrived) = tokio::join!(write(cluster.node(1), "pending"), returns);
    arrived.unwrap();
    cluster.stop().await;
}

/// A client on a link of its own.
fn client(cluster: &Cluster, node: u64) -> RaftClient<tonic::transport::Channel> {
    let channel = cluster
        .network
        .dialer(0)
        .channel(&peer(node), Purpose::Heartbeat);
    RaftClient::new(channel.unwrap())
}
