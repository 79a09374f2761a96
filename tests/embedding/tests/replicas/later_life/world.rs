//! The three machines of one history: how they begin, and what must be true after each event.

use std::{collections::BTreeSet, path::Path};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::{
    machine::Machine,
    network::Network,
    program::{Place, Repair, Request},
};
use crate::{
    releases::unpack,
    site::{SECRET, Site, free_address, start, until},
};

pub(super) const MACHINES: [usize; 3] = [0, 1, 2];

pub(super) struct World {
    pub(super) random: StdRng,
    pub(super) machines: [Machine; 3],
    pub(super) network: Network,
    /// The last copy keeps running.
    pub(super) staging: Option<(Machine, Site)>,
    /// The acknowledged writes that have reached all replicas, so that not even a recovery may lose them.
    pub(super) kept: BTreeSet<String>,
    /// Last, so that the processes end before their folders are deleted.
    pub(super) site: Site,
}

impl World {
    /// With empty folders, with those of a release, or with images of one installation.
    pub(super) async fn begin(seed: u64) -> Self {
        let released =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../releases/1fd2fc98/replicas.tar.gz");
        let site = if seed % 3 == 1 {
            unpack(&released)
        } else {
            Site::new(3)
        };
        let mut world = Self {
            random: StdRng::seed_from_u64(seed),
            machines: MACHINES.map(|index| Machine::new(place(&site, index))),
            network: Network::default(),
            staging: None,
            kept: BTreeSet::new(),
            site,
        };
        world.connect().await;
        match seed % 3 {
            0 => {
                for machine in &mut world.machines {
                    machine.repair = Some(Repair::Replace);
                }
            }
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
        for index in MACHINES {
            self.site.copy_folder(index, &image.dir(0));
        }
        let [first, second, third] = &mut self.machines;
        first.run().await;
        let stop = until("the first image to stop", async || {
            let ready = first.status().await.ready;
            ready.is_err_and(|why| why.contains("another cluster"))
        });
        tokio::select! {
            () = stop => {}
            started = second.start() => panic!("the second image has not waited: {started:?}"),
            started = third.start() => panic!("the third image has not waited: {started:?}"),
        }
        self.lose(1);
        self.lose(2);
    }

    /// Starts all replicas, and checks that they are one cluster of the listed voters, with all acknowledged writes.
    pub(super) async fn settle(&mut self) {
        self.run(&MACHINES).await;
        let listed = BTreeSet::from_iter(self.site.addresses.clone());
        for machine in &mut self.machines {
            until("a ready replica with the listed voters", async || {
                let now = machine.status().await;
                now.ready.is_ok() && now.voters == Some(3) && now.addresses == listed
            })
            .await;
        }
        let writer = self.any_machine();
        self.machines[writer].await_write().await;
        let acknowledged = self.machines.iter().flat_map(Machine::take_writes);
        self.kept.extend(acknowledged);
        let foreign = self.staging.iter().flat_map(|(copy, _)| copy.take_writes());
        let foreign = BTreeSet::from_iter(foreign);
        for machine in &mut self.machines {
            let keys = assert_has_writes(machine, &self.kept).await;
            assert!(keys.is_disjoint(&foreign), "it has writes of the copy");
            if let Some((copy, _)) = &mut self.staging {
                assert_ne!(
                    machine.status().await.cluster_id,
                    copy.status().await.cluster_id
                );
            }
        }
    }

    /// Starts those of these replicas that are down, at the same time.
    pub(super) async fn run(&mut self, indexes: &[usize]) {
        let run = async |index, machine: &mut Machine| {
            if indexes.contains(&index) {
                machine.run().await;
            }
        };
        let [first, second, third] = &mut self.machines;
        tokio::join!(run(0, first), run(1, second), run(2, third));
    }

    pub(super) fn kill_all(&mut self) {
        self.machines.iter_mut().for_each(Machine::kill);
    }

    /// Stops all replicas, because they need the new list.
    pub(super) async fn relocate(&mut self, indexes: &[usize]) {
        self.kill_all();
        for &index in indexes {
            self.site.addresses[index] = free_address();
            self.machines[index].place = place(&self.site, index);
        }
        self.connect().await;
    }

    /// Gives each machine the current list, and its listed address.
    pub(super) async fn connect(&mut self) {
        self.network.close().await;
        for (index, machine) in self.machines.iter_mut().enumerate() {
            machine.place.list.clone_from(&self.site.addresses);
            machine.place.list.rotate_left(index);
            self.network.connect(&machine.place).await;
        }
    }

    pub(super) fn lose(&mut self, index: usize) {
        self.machines[index].kill();
        self.machines[index].repair = None;
        self.site.lose_folder(index);
    }

    pub(super) fn any_machine(&mut self) -> usize {
        self.random.random_range(0..MACHINES.len())
    }
}

/// Returns all keys that it has.
pub(super) async fn assert_has_writes(
    machine: &mut Machine,
    writes: &BTreeSet<String>,
) -> BTreeSet<String> {
    let keys: BTreeSet<String> = machine.ask(Request::Keys).await;
    let lost = writes - &keys;
    assert!(lost.is_empty(), "{:?} lacks {lost:?}", machine.place);
    keys
}

/// Behind a proxy of the network.
fn place(site: &Site, index: usize) -> Place {
    Place {
        dir: site.dir(index),
        listen: free_address(),
        advertise: site.addresses[index].clone(),
        secret: SECRET.to_owned(),
        list: site.addresses.clone(),
    }
}

pub(super) fn others(index: usize) -> [usize; 2] {
    [(index + 1) % 3, (index + 2) % 3]
}
