//! Behaviour of clusters that lose nodes, links and leaders.

use std::time::Duration;

use crate::common::{
    Cluster, PLENTY, eventually, fails, has, link::Link, peer, put, put_of, repeatable_put, write,
};
use holdfast_proto::NodeId;
use holdfast_raft::{BarrierError, ChangeError, ProposeError, ReplicaOptions, StartError, Timing};
use tokio::time::{Instant, timeout};

fn soon(ms: u64) -> Instant {
    Instant::now() + Duration::from_millis(ms)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_on_any_node_is_applied_on_all() {
    let cluster = Cluster::of(3).await;
    for id in cluster.ids() {
        let key = format!("from-{id}");
        write(cluster.node(id), &key).await;
        // After a barrier the write is visible on every node.
        for reader in cluster.ids() {
            cluster.node(reader).barrier(soon(5_000)).await.unwrap();
            assert!(has(cluster.node(reader), &key), "{key} on {reader}");
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_writes_on_all_nodes_are_answered() {
    let cluster = Cluster::of(3).await;
    let mut writers = tokio::task::JoinSet::new();
    for number in 0..300 {
        let replica = cluster.node(number % 3 + 1).clone();
        writers.spawn(async move { write(&replica, &format!("k{number}")).await });
    }
    writers.join_all().await;
    for number in 0..300 {
        cluster.all_hold(&format!("k{number}")).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_request_is_applied_once() {
    let cluster = Cluster::of(3).await;
    let command = repeatable_put("once");
    let first = cluster
        .node(1)
        .propose(command.clone(), soon(5_000))
        .await
        .unwrap();
    let second = cluster.node(2).propose(command, soon(5_000)).await.unwrap();
    assert_eq!(first.reply.revision, second.reply.revision);
    assert!(second.index > first.index);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_the_leader() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    write(cluster.node(leader), "before").await;
    cluster.kill(leader).await;
    let survivor = cluster.ids()[0];
    write(cluster.node(survivor), "after").await;
    assert_ne!(cluster.leader().await, leader);
    cluster.all_hold("before").await;
    cluster.start(leader, false).await;
    cluster.all_hold("after").await;
    cluster.all_hold("before").await;
    cluster.stop().await;
}

/// Prevents elections by timeout for the duration of a test.
fn without_timeouts(options: &mut ReplicaOptions) {
    options.timing = Timing {
        election_min_ms: 60_000,
        election_max_ms: 120_000,
        ..Timing::default()
    };
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_process_has_ended_is_replaced_before_its_lease_expires() {
    let mut cluster = Cluster::with(3, without_timeouts).await;
    for round in ["first", "second"] {
        let leader = cluster.leader().await;
        cluster.kill(leader).await;
        let next = cluster.leader().await;
        write(cluster.node(next), round).await;
        cluster.start(leader, false).await;
        cluster.holds(leader, round).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_follower_without_a_connection_does_not_replace_the_leader() {
    let cluster = Cluster::with(3, without_timeouts).await;
    let leader = cluster.leader().await;
    let before = *cluster.node(leader).leadership().borrow();
    for follower in cluster.ids().into_iter().filter(|id| *id != leader) {
        let key = format!("from {follower}");
        cluster.network.isolate(leader, &[follower], Link::Cut);
        write(cluster.node(leader), &key).await;
        let open = Link::Open(Duration::ZERO);
        cluster.network.isolate(leader, &[follower], open);
        cluster.holds(follower, &key).await;
    }
    assert_eq!(*cluster.node(leader).leadership().borrow(), before);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_port_is_blocked_is_replaced() {
    let cluster = Cluster::of(3).await;
    assert_eq!(cluster.leader().await, 1);
    for follower in [2, 3] {
        cluster.network.set_answers(1, follower, Link::Hung);
    }
    write(cluster.node(2), "key").await;
    assert_ne!(cluster.leader_among(&[2, 3]).await, 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_to_a_leader_without_a_quorum_ends_by_its_deadline() {
    let cluster = Cluster::of(3).await;
    let old = cluster.leader().await;
    cluster.network.isolate(old, &cluster.ids(), Link::Hung);
    // First while the node still considers itself the leader, then when it knows better.
    for attempt in 0..3 {
        let error = fails(
            cluster.node(old),
            put(&format!("lost-{attempt}")),
            Duration::from_millis(600),
        )
        .await;
        assert!(
            matches!(
                error,
                ProposeError::Unknown { .. } | ProposeError::NoLeader { .. }
            ),
            "{error}"
        );
    }
    let others: Vec<_> = cluster.ids().into_iter().filter(|id| *id != old).collect();
    let new = cluster.leader_among(&others).await;
    write(cluster.node(new), "majority").await;
    cluster
        .network
        .isolate(old, &cluster.ids(), Link::Open(Duration::ZERO));
    cluster.all_hold("majority").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unconfirmed_write_of_a_replaced_leader_is_unknown() {
    let cluster = Cluster::of(3).await;
    let old = cluster.leader().await;
    cluster.network.isolate(old, &cluster.ids(), Link::Hung);
    let pending = cluster.node(old).clone();
    let pending = tokio::spawn(async move { pending.propose(put("pending"), soon(15_000)).await });
    let others: Vec<_> = cluster.ids().into_iter().filter(|id| *id != old).collect();
    let new = cluster.leader_among(&others).await;
    write(cluster.node(new), "overwrites").await;
    cluster
        .network
        .isolate(old, &cluster.ids(), Link::Open(Duration::ZERO));
    let error = timeout(PLENTY, pending).await.unwrap().unwrap();
    // The entry was discarded, but the proposer cannot know that.
    match error {
        Err(ProposeError::Unknown { .. }) => assert!(!has(cluster.node(new), "pending")),
        // Refused because the lease had just expired, then repeated at the new leader.
        Ok(_) => cluster.all_hold("pending").await,
        Err(other) => panic!("{other}"),
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeatable_write_survives_a_change_of_the_leader() {
    let cluster = Cluster::of(3).await;
    let old = cluster.leader().await;
    cluster.network.isolate(old, &cluster.ids(), Link::Hung);
    let pending = cluster.node(old).clone();
    let pending =
        tokio::spawn(async move { pending.propose(repeatable_put("named"), soon(15_000)).await });
    let others: Vec<_> = cluster.ids().into_iter().filter(|id| *id != old).collect();
    let new = cluster.leader_among(&others).await;
    write(cluster.node(new), "overwrites").await;
    cluster
        .network
        .isolate(old, &cluster.ids(), Link::Open(Duration::ZERO));
    timeout(PLENTY, pending).await.unwrap().unwrap().unwrap();
    cluster.all_hold("named").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_barrier_fails_without_a_quorum() {
    let cluster = Cluster::of(3).await;
    let old = cluster.leader().await;
    cluster.node(old).barrier(soon(5_000)).await.unwrap();
    cluster.network.isolate(old, &cluster.ids(), Link::Hung);
    let others: Vec<_> = cluster.ids().into_iter().filter(|id| *id != old).collect();
    let new = cluster.leader_among(&others).await;
    write(cluster.node(new), "unseen").await;
    let began = Instant::now();
    let refused = cluster.node(old).barrier(soon(400)).await;
    assert!(
        matches!(refused, Err(BarrierError::NoQuorum { .. })),
        "{refused:?}"
    );
    assert!(began.elapsed() < Duration::from_secs(3));
    for id in others {
        cluster.node(id).barrier(soon(5_000)).await.unwrap();
        assert!(has(cluster.node(id), "unseen"));
    }
    cluster
        .network
        .isolate(old, &cluster.ids(), Link::Open(Duration::ZERO));
    cluster.node(old).barrier(soon(10_000)).await.unwrap();
    assert!(has(cluster.node(old), "unseen"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_barriers_succeed() {
    let cluster = Cluster::of(3).await;
    let mut readers = tokio::task::JoinSet::new();
    for number in 0..300 {
        let replica = cluster.node(number % 3 + 1).clone();
        readers.spawn(async move { replica.barrier(soon(10_000)).await.unwrap() });
    }
    readers.join_all().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_on_request() {
    let cluster = Cluster::of(3).await;
    let old = cluster.leader().await;
    let to = cluster.ids().into_iter().find(|id| *id != old).unwrap();
    let taken = cluster
        .node(old)
        .transfer_leader(Some(NodeId(to)), soon(5_000))
        .await
        .unwrap();
    assert_eq!(taken, NodeId(to));
    assert_eq!(cluster.leader().await, to);
    let refused = cluster.node(old).transfer_leader(None, soon(1_000)).await;
    assert!(
        matches!(refused, Err(ChangeError::NotLeader { .. })),
        "{refused:?}"
    );
    let chosen = cluster
        .node(to)
        .transfer_leader(None, soon(5_000))
        .await
        .unwrap();
    assert_ne!(chosen, NodeId(to));
    write(cluster.node(old), "still works").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_added_promoted_and_removed() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    write(cluster.node(leader), "old").await;
    cluster.start(4, true).await;
    let at_leader = cluster.node(leader).clone();
    at_leader.add_learner(peer(4)).await.unwrap();
    at_leader.add_learner(peer(4)).await.unwrap();
    cluster.holds(4, "old").await;
    assert!(at_leader.status().learners.contains(&NodeId(4)));
    at_leader.promote(NodeId(4)).await.unwrap();
    assert_eq!(at_leader.status().voters.len(), 4);
    at_leader.remove(NodeId(4)).await.unwrap();
    let status = at_leader.status();
    assert_eq!((status.voters.len(), status.nodes.len()), (3, 3));
    write(&at_leader, "after").await;
    let missing = at_leader.promote(NodeId(9)).await;
    assert!(
        matches!(missing, Err(ChangeError::NotMember { .. })),
        "{missing:?}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_in_use_is_refused() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let mut impostor = peer(if leader == 3 { 2 } else { 3 });
    impostor.address = "replica:99".to_owned();
    let refused = cluster.node(leader).add_learner(impostor).await;
    assert!(
        matches!(refused, Err(ChangeError::IdUsed { .. })),
        "{refused:?}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_voter_cannot_be_removed() {
    let cluster = Cluster::of(1).await;
    let refused = cluster.node(1).remove(NodeId(1)).await;
    assert!(
        matches!(refused, Err(ChangeError::LastVoter { .. })),
        "{refused:?}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lags_too_far_receives_a_snapshot() {
    let mut cluster = Cluster::with(3, |options| {
        options.keep_log_bytes = 0;
        options.snapshot_after_bytes = 64 * 1024;
    })
    .await;
    let leader = cluster.leader().await;
    let late = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.kill(late).await;
    for number in 0..40 {
        let command = put_of(&format!("big-{number}"), 8 * 1024, None);
        cluster
            .node(leader)
            .propose(command, soon(10_000))
            .await
            .unwrap();
    }
    let snapshot = cluster.node(leader).take_snapshot().await.unwrap();
    eventually("a purged log", || {
        let purged = cluster.node(leader).status().purged;
        purged
            .is_some_and(|purged| purged >= snapshot.min(30))
            .then_some(())
    })
    .await;
    write(cluster.node(leader), "newest").await;
    cluster.start(late, false).await;
    cluster.holds(late, "newest").await;
    cluster.holds(late, "big-0").await;
    assert!(cluster.node(late).status().snapshot.is_some());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_is_written_when_the_log_has_grown() {
    let cluster = Cluster::with(1, |options| options.snapshot_after_bytes = 32 * 1024).await;
    for number in 0..20 {
        let command = put_of(&format!("big-{number}"), 4 * 1024, None);
        cluster
            .node(1)
            .propose(command, soon(10_000))
            .await
            .unwrap();
    }
    eventually("a snapshot", || cluster.node(1).status().snapshot).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_cannot_answer_does_not_block_the_others() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let mute = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.network.set(mute, leader, Link::Hung);
    for number in 0..20 {
        write(cluster.node(leader), &format!("k{number}")).await;
    }
    cluster
        .network
        .set(mute, leader, Link::Open(Duration::ZERO));
    // The stream times out, and the peer catches up over a new one.
    write(cluster.node(leader), "last").await;
    cluster.holds(mute, "last").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_catches_up_after_its_stream_has_timed_out() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let hung = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.network.set(leader, hung, Link::Hung);
    let until = soon(3_000);
    let mut number = 0;
    while Instant::now() < until {
        number += 1;
        write(cluster.node(leader), &format!("k{number}")).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    cluster
        .network
        .set(leader, hung, Link::Open(Duration::ZERO));
    cluster.holds(hung, &format!("k{number}")).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_follower_does_not_replace_the_leader_when_it_returns() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let term = cluster.node(leader).status().term;
    let isolated = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster
        .network
        .isolate(isolated, &cluster.ids(), Link::Hung);
    // Several election timeouts. Without a pre-vote its term would have increased.
    let until = soon(1_500);
    while Instant::now() < until {
        write(cluster.node(leader), "tick").await;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    cluster
        .network
        .isolate(isolated, &cluster.ids(), Link::Open(Duration::ZERO));
    write(cluster.node(leader), "back").await;
    cluster.holds(isolated, "back").await;
    assert_eq!(cluster.leader().await, leader);
    assert_eq!(cluster.node(isolated).status().term, term);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_full_disk_writes_are_refused_and_reads_work() {
    let cluster = Cluster::with(1, |options| options.reserve_bytes = u64::MAX).await;
    let error = fails(cluster.node(1), put("k"), Duration::from_secs(2)).await;
    assert!(matches!(error, ProposeError::Refused { .. }), "{error}");
    cluster.node(1).barrier(soon(5_000)).await.unwrap();
    assert_eq!(*cluster.node(1).failure().borrow(), None);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_its_log_does_not_start_under_its_old_id() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let wiped = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.kill(wiped).await;
    std::fs::remove_dir_all(cluster.dir(wiped)).unwrap();
    let refused = cluster.try_start(wiped, false).await;
    assert!(matches!(refused.err(), Some(StartError::Damaged { .. })));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_lost_its_log_does_not_stop_others() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    write(cluster.node(leader), "before").await;
    cluster.all_hold("before").await;
    let wiped = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.kill(wiped).await;
    std::fs::remove_dir_all(cluster.dir(wiped)).unwrap();
    cluster.start(wiped, true).await;
    write(cluster.node(leader), "after").await;
    assert_eq!(*cluster.node(leader).failure().borrow(), None);
    assert_eq!(*cluster.node(wiped).failure().borrow(), None);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_shutdown_all_calls_fail_with_stopped() {
    let cluster = Cluster::of(1).await;
    let replica = cluster.node(1).clone();
    cluster.stop().await;
    let error = fails(&replica, put("k"), Duration::from_secs(1)).await;
    assert!(matches!(error, ProposeError::Stopped { .. }), "{error}");
    let refused = replica.barrier(soon(1_000)).await;
    assert!(
        matches!(refused, Err(BarrierError::Stopped { .. })),
        "{refused:?}"
    );
    assert!(replica.failure().borrow().is_some());
}
