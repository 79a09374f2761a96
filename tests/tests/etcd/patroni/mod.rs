//! Debian's Patroni manages two PostgreSQL servers through the etcd API.

mod member;
mod observer;

use holdfast_tests::harness::wait;

use self::{member::Member, observer::Observer};
use crate::application::{Store, TIMEOUT, Transport};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Patroni, and takes minutes"]
async fn patroni_keeps_one_primary_over_tls() {
    keeps_one_primary(Transport::Tls).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Patroni, and takes minutes"]
async fn patroni_keeps_one_primary_in_plaintext() {
    keeps_one_primary(Transport::Plaintext).await;
}

async fn keeps_one_primary(transport: Transport) {
    let mut scenario = Scenario::new(transport).await;
    scenario.start().await;
    scenario.switch_over().await;
    scenario.lose_the_holdfast_leader().await;
    scenario.lose_the_primary().await;
    scenario.force_two_primaries().await;
}

struct Scenario {
    observer: Observer,
    members: [Member; 2],
    // Dropped last: its folder contains the databases.
    store: Store,
}

impl Scenario {
    async fn new(transport: Transport) -> Self {
        let store = Store::start(transport).await;
        let password = hex::encode(rand::random::<[u8; 16]>());
        let members = [
            Member::new("pg1", &store, &password).await,
            Member::new("pg2", &store, &password).await,
        ];
        let observer = Observer::start(&members, &store.cluster.folder().join("observer.log"));
        Self {
            observer,
            members,
            store,
        }
    }

    async fn start(&mut self) {
        self.members[PG1].start();
        self.observer.wait_for_commit(PG1).await;
        self.members[PG2].start();
        self.expect_primaries(&[PG1]).await;
    }

    async fn switch_over(&self) {
        let switchover = ["switchover", "--candidate", "pg2", "--force"];
        let output = self.members[PG1].patronictl(&switchover).await.success();
        // It also exits with 0 if Patroni refuses.
        println!("{output}");
        self.expect_primaries(&[PG1, PG2]).await;
    }

    /// The worst case: the primary also loses its connection. The node stays down.
    async fn lose_the_holdfast_leader(&mut self) {
        let created = self.store.create_revision(LEADER_KEY).await.unwrap();
        let node = self.members[PG2].node(&self.store);
        self.store.kill_as_leader(node).await;
        self.members[PG2].wait_for_renewals(3).await;
        self.expect_primaries(&[PG1, PG2]).await;
        assert_eq!(self.store.create_revision(LEADER_KEY).await, Some(created));
    }

    async fn lose_the_primary(&mut self) {
        self.members[PG2].crash();
        self.observer.wait_for_commit(PG1).await;
        self.members[PG2].start();
        self.expect_primaries(&[PG1, PG2, PG1]).await;
    }

    /// Shows that the observer's check can fail.
    async fn force_two_primaries(&self) {
        let replica = &self.members[PG2];
        replica.patronictl(&["pause", "--wait"]).await.success();
        replica.sql("SELECT pg_promote()").await.success();
        let detected = || self.observer.saw_two_primaries();
        wait::until_true("two primaries", TIMEOUT, detected)
            .await
            .unwrap();
    }

    /// Waits until the last of `expected` is the primary and has a replica, then checks the whole history.
    async fn expect_primaries(&self, expected: &[usize]) {
        let primary = *expected.last().unwrap();
        let replica = &self.members[1 - primary];
        replica.wait_until_replica_of(&self.members[primary]).await;
        self.observer.wait_for_commit(primary).await;
        assert!(!self.observer.saw_two_primaries());
        assert_eq!(self.observer.primaries(), expected);
    }
}

const PG1: usize = 0;
const PG2: usize = 1;
const LEADER_KEY: &str = "/service/main/leader";
