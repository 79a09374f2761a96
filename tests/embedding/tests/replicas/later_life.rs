//! Real replicas live through seeded moves, copies, repairs and losses of power. The argument of a repair stays in use.
//!
//! 1. No acknowledged write is lost, except by the first call of a repair.
//! 2. Replicas with one secret and list that reach each other never stay ready as two clusters.
//! 3. A copy never changes the original cluster.

use std::{
    collections::BTreeSet,
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_server::{Embedded, embedded::EmbeddedError, node::Node};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use tokio::task::JoinSet;

use crate::{
    releases::unpack,
    site::{
        OTHER_SECRET, RECOVERY_SECRET, Site, TIMEOUT, free_address, in_time, recover, start, until,
    },
};

#[tokio::test]
#[ignore = "nightly: many histories with real replicas"]
async fn moves_copies_and_repeated_repairs_leave_one_cluster_with_all_writes() {
    let chosen = std::env::var("HOLDFAST_SEED").map(|seed| seed.parse().unwrap());
    for seed in chosen.map_or(0..9, |seed| seed..seed + 1) {
        println!("HOLDFAST_SEED={seed}");
        let mut world = World::begin(seed).await;
        let mut events = EVENTS.to_vec();
        events.extend([0; 3].map(|_| EVENTS[world.random.random_range(0..EVENTS.len())]));
        events.shuffle(&mut world.random);
        for event in events {
            let index = world.random.random_range(0..3);
            println!("{event:?} of {index}, with {:?}", world.arguments);
            world.undergo(event, index).await;
            world.settle().await;
            world.lose_power(index).await;
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Event {
    MoveAll,
    MoveOthers,
    Replace,
    ReplaceElsewhere,
    Recover,
    Restore,
    Copy,
}

const EVENTS: [Event; 7] = [
    Event::MoveAll,
    Event::MoveOthers,
    Event::Replace,
    Event::ReplaceElsewhere,
    Event::Recover,
    Event::Restore,
    Event::Copy,
];

#[derive(Clone, Debug, Default)]
enum Argument {
    #[default]
    None,
    Replace,
    Recover,
    Restore(PathBuf),
}

struct World {
    random: StdRng,
    nodes: [Option<Node>; 3],
    arguments: [Argument; 3],
    /// The last copy keeps running.
    staging: Option<(Node, Site)>,
    /// The keys below this number were acknowledged.
    written: u64,
    site: Site,
}

impl World {
    /// With empty folders, with those of a release, or with images of one installation.
    async fn begin(seed: u64) -> Self {
        let released =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../releases/1fd2fc98/replicas.tar.gz");
        let mut world = Self {
            random: StdRng::seed_from_u64(seed),
            nodes: Default::default(),
            arguments: Default::default(),
            staging: None,
            written: 0,
            site: if seed % 3 == 1 {
                unpack(&released)
            } else {
                Site::new(3)
            },
        };
        match seed % 3 {
            0 => world.arguments.fill(Argument::Replace),
            1 => world.copy(0).await,
            _ => world.run_images().await,
        }
        world.settle().await;
        world
    }

    /// The first image is ready before it meets the others. The operator keeps that one.
    async fn run_images(&mut self) {
        let image = Site::new(1);
        start(image.replica(0)).await.shutdown().await;
        for index in 0..3 {
            self.site.copy_folder(index, &image.dir(0));
        }
        self.run(&[0]).await;
        let mut starts = JoinSet::from_iter([1, 2].map(|index| self.site.replica(index).start()));
        let is_split = |node: &Node| {
            node.health()
                .ready()
                .is_err_and(|why| why.contains("another cluster"))
        };
        until("the first image to stop", async || is_split(self.node(0))).await;
        assert!(
            starts.try_join_next().is_none(),
            "another image has started"
        );
        starts.shutdown().await;
        self.lose(1);
        self.lose(2);
    }

    async fn undergo(&mut self, event: Event, index: usize) {
        match event {
            Event::MoveAll => self.relocate(&[0, 1, 2]),
            Event::MoveOthers => self.relocate(&others(index)),
            Event::Replace | Event::ReplaceElsewhere => {
                if matches!(event, Event::ReplaceElsewhere) {
                    self.relocate(&[index]);
                }
                self.lose(index);
                self.arguments[index] = Argument::Replace;
                self.run(&others(index)).await;
                self.interrupt(index).await;
            }
            Event::Recover => self.recover(index).await,
            Event::Restore => {
                let node = self.node(index);
                let backups = node.client().with_timeout(TIMEOUT).backups();
                let made = backups.create(Some(node.replica().id())).await.unwrap();
                let backup = self.site.dir(0).with_file_name("backup");
                fs::copy(node.dir().backups().join(made.backup.name), &backup).unwrap();
                (0..3).for_each(|index| self.lose(index));
                self.arguments[index] = Argument::Restore(backup);
            }
            Event::Copy => self.copy(index).await,
        }
    }

    /// The others were only cut off. They come back with a majority of their own, perhaps at new addresses.
    async fn recover(&mut self, index: usize) {
        self.nodes = Default::default();
        self.arguments[index] = Argument::None;
        self.run(&[index]).await;
        self.nodes[index] = None;
        if self.random.random() {
            self.relocate(&[0, 1, 2]);
        }
        self.arguments[index] = Argument::Recover;
        recover(&self.site.replica(index)).await;
        self.run(&others(index)).await;
        self.run(&[index]).await;
        for other in others(index) {
            let stopped = in_time(self.node(other).wait()).await;
            assert!(stopped.why.contains("was recovered"), "{stopped}");
            self.lose(other);
        }
    }

    async fn copy(&mut self, index: usize) {
        self.nodes = Default::default();
        let traps = Vec::from_iter(
            self.site
                .addresses
                .iter()
                .map(|old| TcpListener::bind(old).unwrap()),
        );
        let site = Site::new(1);
        site.copy_folder(0, &self.site.dir(index));
        let replica = site.replica(0).cluster(OTHER_SECRET, &site.addresses);
        if self.random.random() {
            let refusal = in_time(replica.clone().start()).await.err();
            assert!(
                matches!(refusal, Some(EmbeddedError::Copy(_))),
                "{refusal:?}"
            );
        }
        let copy = in_time(program(replica.clone(), Argument::Recover)).await;
        copy.client()
            .secrets()
            .put("staging", "only")
            .await
            .unwrap();
        let id = cluster_id(&copy).to_owned();
        drop(copy);
        let copy = in_time(program(replica, Argument::Recover)).await;
        assert_eq!(cluster_id(&copy), id);
        self.assert_has_writes(&copy).await;
        for trap in traps {
            trap.set_nonblocking(true).unwrap();
            assert!(
                trap.accept().is_err(),
                "the copy has contacted an old address"
            );
        }
        self.staging = Some((copy, site));
    }

    /// One replica misses a write, and is the first to return.
    async fn lose_power(&mut self, index: usize) {
        self.nodes[index] = None;
        self.write(others(index)[0]).await;
        self.nodes = Default::default();
        self.run(&[index]).await;
        self.settle().await;
    }

    /// Starts all replicas, and checks that they are one cluster of the listed voters, with all writes.
    async fn settle(&mut self) {
        self.run(&[0, 1, 2]).await;
        let listed = BTreeSet::from_iter(self.site.addresses.clone());
        for node in self.nodes.iter().flatten() {
            node.ready_within(TIMEOUT).await.unwrap();
            until("the listed voters", async || {
                let now = node.replica().status();
                let addresses = BTreeSet::from_iter(now.nodes.into_iter().map(|it| it.address));
                !now.changing && now.voters.len() == 3 && addresses == listed
            })
            .await;
        }
        let writer = self.random.random_range(0..3);
        self.write(writer).await;
        for node in self.nodes.iter().flatten() {
            self.assert_has_writes(node).await;
            if let Some((copy, _)) = &self.staging {
                assert_ne!(cluster_id(node), cluster_id(copy));
                assert!(node.client().get("staging").await.unwrap().is_none());
            }
        }
    }

    /// Starts those of these replicas that are down.
    async fn run(&mut self, indexes: &[usize]) {
        let mut starts = JoinSet::new();
        for &index in indexes.iter().filter(|index| self.nodes[**index].is_none()) {
            let starting = program(self.site.replica(index), self.arguments[index].clone());
            starts.spawn(async move { (index, starting.await) });
        }
        for (index, node) in in_time(starts.join_all()).await {
            self.nodes[index] = Some(node);
        }
    }

    /// The power fails at some point of a start.
    async fn interrupt(&mut self, index: usize) {
        let time = Duration::from_millis(self.random.random_range(0..1_500));
        let starting = program(self.site.replica(index), self.arguments[index].clone());
        drop(tokio::time::timeout(time, starting).await);
    }

    /// Stops all replicas, because they need the new list.
    fn relocate(&mut self, indexes: &[usize]) {
        self.nodes = Default::default();
        for &index in indexes {
            self.site.addresses[index] = free_address();
        }
    }

    fn lose(&mut self, index: usize) {
        self.nodes[index] = None;
        self.arguments[index] = Argument::None;
        self.site.lose_folder(index);
    }

    async fn write(&mut self, index: usize) {
        let client = self.node(index).client().with_timeout(TIMEOUT);
        client
            .put(format!("write/{}", self.written), true)
            .await
            .unwrap();
        self.written += 1;
    }

    async fn assert_has_writes(&self, node: &Node) {
        let client = node.client().with_timeout(TIMEOUT);
        for number in 0..self.written {
            let found = client.get(format!("write/{number}")).await.unwrap();
            assert!(found.is_some(), "{} lacks write {number}", node.name());
        }
    }

    fn node(&self, index: usize) -> &Node {
        self.nodes[index].as_ref().unwrap()
    }
}

/// The program of the guide.
async fn program(replica: Embedded, argument: Argument) -> Node {
    let replica = replica.recovery_secret(RECOVERY_SECRET);
    match argument {
        Argument::None => {}
        Argument::Replace => replica.replace().await.unwrap(),
        Argument::Recover => recover(&replica).await,
        Argument::Restore(backup) => replica.restore(backup).await.unwrap(),
    }
    replica.start().await.unwrap()
}

fn others(index: usize) -> [usize; 2] {
    [(index + 1) % 3, (index + 2) % 3]
}

fn cluster_id(node: &Node) -> &str {
    &node.dir().configuration().cluster_id
}
