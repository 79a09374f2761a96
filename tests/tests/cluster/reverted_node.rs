//! A node returns from a VM snapshot, without entries that it has acknowledged.

use std::time::Duration;

use holdfast_client::{Client, Consistency, KeyRange, RangeOptions, Severity};
use holdfast_server::internal::dir::NodeDir;
use holdfast_tests::harness::{Cluster, ClusterOptions, fabric::Link, vm::VmSnapshot};

use crate::{bandwidth::fill, findings::until_found_as};

/// A cluster with a snapshot of `follower`.
struct Setup {
    cluster: Cluster,
    client: Client,
    snapshot: VmSnapshot,
    leader: usize,
    follower: usize,
    third: usize,
    written: usize,
}

impl Setup {
    async fn start() -> Self {
        let mut cluster = Cluster::start_with(ClusterOptions::proxied())
            .await
            .unwrap();
        let client = cluster.client().await.unwrap();
        let leader = cluster.leader(&client).await.unwrap();
        let (follower, third) = ((leader + 1) % 3, (leader + 2) % 3);
        let snapshot = cluster.vm_snapshot(follower).await.unwrap();
        Self {
            cluster,
            client,
            snapshot,
            leader,
            follower,
            third,
            written: 0,
        }
    }

    async fn write(&mut self, values: usize) {
        fill(&self.client, self.written..self.written + values).await;
        self.written += values;
    }

    fn kill_and_revert(&mut self) {
        self.cluster.kill(self.follower);
        self.snapshot.revert().unwrap();
    }

    /// The finding is a warning until the follower is repaired, and then a notice.
    async fn until_reported(&self, severity: Severity) {
        for node in self.cluster.running() {
            let client = self.cluster.client_of(node).unwrap();
            let finding = until_found_as(&client, "node-reverted", severity).await;
            assert_eq!(finding.subject, self.cluster.name(self.follower));
        }
    }

    /// The number of keys, by a linearizable read.
    async fn count(&self, node: usize, seconds: u64) -> Option<usize> {
        let client = self.cluster.client_of(node).unwrap();
        let client = client.with_timeout(Duration::from_secs(seconds));
        let options = RangeOptions {
            keys_only: true,
            ..RangeOptions::default()
        };
        let page = client.range_all(KeyRange::all(), options).await.ok()?;
        Some(page.entries.len())
    }

    async fn assert_nothing_is_lost(&self) {
        for node in self.cluster.running() {
            assert_eq!(
                self.count(node, 30).await,
                Some(self.written),
                "node {node}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_is_repaired_and_then_keeps_the_writes_without_the_leader() {
    let mut setup = Setup::start().await;
    setup.cluster.kill(setup.third);
    setup.write(10).await;
    setup.kill_and_revert();
    setup.cluster.run(setup.follower).unwrap();
    setup.assert_nothing_is_lost().await;
    setup.until_reported(Severity::Notice).await;

    setup.cluster.kill(setup.leader);
    setup.cluster.run(setup.third).unwrap();
    setup.assert_nothing_is_lost().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn it_does_not_vote_before_it_has_caught_up_even_after_a_restart() {
    let mut setup = Setup::start().await;
    // The third node gets the longer log, so the follower would vote for it.
    setup.write(30).await;
    setup.cluster.wait_until_converged().await.unwrap();
    setup.cluster.kill(setup.third);
    setup.write(10).await;
    setup.kill_and_revert();
    let narrow = Link::megabits_per_second(1);
    setup.cluster.fabric().set_all(3, narrow);
    setup.cluster.run(setup.follower).unwrap();
    setup.until_reported(Severity::Warning).await;

    setup.cluster.kill(setup.leader);
    setup.cluster.fabric().reset();
    setup.cluster.fabric().heal();
    setup.cluster.run(setup.third).unwrap();
    assert_eq!(setup.count(setup.third, 6).await, None);
    setup.cluster.kill(setup.follower);
    setup.cluster.run(setup.follower).unwrap();
    assert_eq!(setup.count(setup.third, 6).await, None, "after its restart");

    setup.cluster.run(setup.leader).unwrap();
    setup.assert_nothing_is_lost().await;
    setup.until_reported(Severity::Notice).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_is_noticed_although_the_leader_changed_while_it_was_down() {
    let mut setup = Setup::start().await;
    let next = setup.cluster.id(&setup.client, setup.third).await.unwrap();
    setup.write(10).await;
    setup.cluster.wait_until_converged().await.unwrap();
    setup.kill_and_revert();
    setup
        .client
        .cluster()
        .transfer_leader(Some(next))
        .await
        .unwrap();
    setup.write(1).await;
    setup.cluster.run(setup.follower).unwrap();
    setup.assert_nothing_is_lost().await;
    setup.until_reported(Severity::Notice).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn after_a_fork_the_only_node_with_the_writes_serves_no_reads_and_can_be_backed_up() {
    let mut setup = Setup::start().await;
    let (keeper, third) = (setup.leader, setup.third);
    let id = setup.cluster.id(&setup.client, keeper).await.unwrap();
    let second_snapshot = setup.cluster.vm_snapshot(third).await.unwrap();
    // Only the next write stores that a write was committed, so the backup may lack the last one.
    setup.write(6).await;
    setup.cluster.wait_until_converged().await.unwrap();
    setup.cluster.kill(keeper);
    setup.cluster.kill(third);
    second_snapshot.revert().unwrap();
    setup.kill_and_revert();
    setup.cluster.run(setup.follower).unwrap();
    setup.cluster.run(third).unwrap();
    let client = setup.cluster.client_of(third).unwrap();
    for _ in 0..30 {
        client.put("other", "history").await.unwrap();
    }

    setup.cluster.run(keeper).unwrap();
    until_found_as(&client, "history-forked", Severity::Critical).await;
    // Meanwhile the node compares the hashes of the states, too.
    assert_eq!(setup.count(keeper, 6).await, None);
    let local = RangeOptions {
        consistency: Consistency::Local,
        ..RangeOptions::default()
    };
    let forked = setup
        .cluster
        .client_of(keeper)
        .unwrap()
        .with_timeout(Duration::from_secs(2));
    let refusal = forked.range(KeyRange::all(), local).await.unwrap_err();
    assert!(refusal.to_string().contains("other writes"), "{refusal}");
    let made = client.backups().create(Some(id)).await.unwrap();
    assert!(made.backup.keys >= 5, "{made:?}");

    setup.cluster.kill(keeper);
    let dir = setup.cluster.folder().join(setup.cluster.name(keeper));
    let refusal = NodeDir::open(&dir).err().unwrap();
    assert!(refusal.to_string().contains("--save"), "{refusal}");
    NodeDir::open_to_recover(&dir).unwrap();
}

/// The stopped founder of three nodes, with its folder from before the joins and the write of `later`.
async fn with_reverted_founder() -> Cluster {
    let mut cluster = Cluster::of(1).await.unwrap();
    let snapshot = cluster.vm_snapshot(0).await.unwrap();
    for _ in 0..2 {
        cluster.add_node().await.unwrap();
    }
    cluster
        .client()
        .await
        .unwrap()
        .put("later", 1)
        .await
        .unwrap();
    cluster.wait_until_converged().await.unwrap();
    cluster.kill(0);
    snapshot.revert().unwrap();
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_from_before_the_joins_is_repaired() {
    let mut cluster = with_reverted_founder().await;
    cluster.run(0).unwrap();
    let founder = cluster.client_of(0).unwrap();
    assert!(founder.get("later").await.unwrap().is_some());
    until_found_as(&founder, "node-reverted", Severity::Notice).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_founder_that_has_continued_alone_stops_when_it_meets_the_others() {
    let mut cluster = with_reverted_founder().await;
    let [founder, other] = [0, 1].map(|node| cluster.client_of(node).unwrap());
    (1..3).for_each(|node| cluster.freeze(node));
    cluster.run(0).unwrap();
    founder.put("alone", 1).await.unwrap();
    (1..3).for_each(|node| cluster.thaw(node));
    for client in [&founder, &other] {
        let finding = until_found_as(client, "node-failed", Severity::Critical).await;
        assert!(
            finding.description.contains("before other members joined"),
            "{finding:?}"
        );
    }
    let hasty = founder.with_timeout(Duration::from_secs(1));
    hasty.put("alone", 2).await.unwrap_err();
    assert!(other.get("later").await.unwrap().is_some());
}
