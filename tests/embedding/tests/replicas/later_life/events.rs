//! What happens to the machines. Each event begins with a settled cluster, and may leave replicas down.

use std::{fs, path::PathBuf, time::Duration};

use rand::{
    RngExt as _, SeedableRng as _,
    rngs::StdRng,
    seq::{IndexedRandom as _, SliceRandom as _},
};

use super::{
    machine::Machine,
    network::bind,
    program::{Place, Repair, Request},
    world::{MACHINES, World, assert_has_writes, others},
};
use crate::site::{OTHER_SECRET, Site, until};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    MoveAll,
    MoveOthers,
    Isolate,
    IsolateLeader,
    Remove,
    Replace,
    ReplaceElsewhere,
    Recover,
    RecoverIsolated,
    RecoverInVain,
    Restore,
    Copy,
}

impl Event {
    pub(super) const ALL: [Self; 12] = [
        Self::MoveAll,
        Self::MoveOthers,
        Self::Isolate,
        Self::IsolateLeader,
        Self::Remove,
        Self::Replace,
        Self::ReplaceElsewhere,
        Self::Recover,
        Self::RecoverIsolated,
        Self::RecoverInVain,
        Self::Restore,
        Self::Copy,
    ];
}

/// All events, and some of them again.
pub(super) fn generate(seed: u64) -> Vec<Event> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut events = Event::ALL.to_vec();
    events.shuffle(&mut random);
    for _ in 0..3 {
        let again = *Event::ALL.choose(&mut random).unwrap();
        events.insert(random.random_range(0..=events.len()), again);
    }
    events
}

impl World {
    pub(super) async fn undergo(&mut self, event: Event, index: usize) {
        match event {
            Event::MoveAll => self.relocate(&MACHINES).await,
            Event::MoveOthers => self.relocate(&others(index)).await,
            Event::Isolate => self.isolate(index).await,
            Event::IsolateLeader => {
                let leader = self.leader().await;
                self.isolate(leader).await;
            }
            Event::Remove => self.remove(index).await,
            Event::Replace => self.replace(index).await,
            Event::ReplaceElsewhere => {
                self.relocate(&[index]).await;
                self.replace(index).await;
            }
            Event::Recover => self.recover(index).await,
            Event::RecoverIsolated => self.recover_isolated(index).await,
            Event::RecoverInVain => self.recover_in_vain(index).await,
            Event::Restore => self.restore(index).await,
            Event::Copy => self.copy(index).await,
        }
    }

    /// One replica misses a write, and is the first to return.
    pub(super) async fn lose_power(&mut self, index: usize) {
        self.machines[index].kill();
        self.machines[others(index)[0]].await_write().await;
        self.kill_all();
        self.run(&[index]).await;
    }

    /// The others go on, and the writer of the isolated replica keeps trying.
    async fn isolate(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        self.network.isolate(&machine.place, machine.process_id());
        until("the isolated replica to notice", async || {
            machine.status().await.ready.is_err()
        })
        .await;
        self.machines[others(index)[0]].await_write().await;
        self.network.heal();
    }

    async fn leader(&mut self) -> usize {
        let mut leader = None;
        until("a leader", async || {
            for index in MACHINES {
                if self.machines[index].status().await.is_leader {
                    leader = Some(index);
                }
            }
            leader.is_some()
        })
        .await;
        leader.unwrap()
    }

    /// The address stays in the list, and joins again without `replace`.
    async fn remove(&mut self, index: usize) {
        self.lose(index);
        let request = Request::Remove(self.site.addresses[index].clone());
        self.machines[others(index)[0]].ask::<()>(request).await;
    }

    /// The power fails at some point of the first start.
    async fn replace(&mut self, index: usize) {
        self.lose(index);
        self.run(&others(index)).await;
        let time = Duration::from_millis(self.random.random_range(0..1_500));
        let machine = &mut self.machines[index];
        machine.repair = Some(Repair::Replace);
        drop(tokio::time::timeout(time, machine.run()).await);
        machine.kill();
    }

    /// The others were only switched off. They come back with a majority of their own, perhaps at new addresses.
    async fn recover(&mut self, index: usize) {
        self.prepare_recovery(index).await;
        self.kill_all();
        if self.random.random() {
            self.relocate(&MACHINES).await;
        }
        self.machines[index].launch();
        self.take_over(index).await;
        self.run(&others(index)).await;
        self.machines[index].start_replica().await.unwrap();
        self.discard_others(index).await;
    }

    /// Both sides of a partition accept writes. Those of the recovered replica survive.
    async fn recover_isolated(&mut self, index: usize) {
        self.prepare_recovery(index).await;
        let process = self.machines[index].launch();
        self.network.isolate(&self.machines[index].place, process);
        self.take_over(index).await;
        self.machines[index].start_replica().await.unwrap();
        for machine in &self.machines {
            machine.await_write().await;
        }
        self.network.heal();
        self.discard_others(index).await;
    }

    /// The majority answers. A service manager repeats the start when the others are down, and the call must not act then.
    async fn recover_in_vain(&mut self, index: usize) {
        self.prepare_recovery(index).await;
        self.machines[others(index)[0]].await_write().await;
        let refusal = self.machines[index].start().await.unwrap_err();
        assert!(refusal.contains("still has a quorum"), "{refusal}");
        self.kill_all();
        self.run(&[index]).await;
        until("the three voters from before", async || {
            self.machines[index].status().await.voters == Some(3)
        })
        .await;
    }

    /// Stops the replica, whose next call of `recover` is then no repetition.
    async fn prepare_recovery(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        machine.kill();
        if machine.repair == Some(Repair::Recover) {
            machine.repair = None;
            machine.run().await;
            machine.kill();
        }
        machine.repair = Some(Repair::Recover);
    }

    /// Its own last writes may have reached only the others.
    async fn take_over(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        assert_eq!(machine.call_repair().await, Ok(true));
        machine.take_writes();
    }

    /// They stop when they learn of the recovery. Their last writes may be lost.
    async fn discard_others(&mut self, index: usize) {
        for other in others(index) {
            let why: String = self.machines[other].ask(Request::Wait).await;
            assert!(why.contains("was recovered"), "{why}");
            self.lose(other);
            self.machines[other].take_writes();
        }
    }

    /// The writes since the cluster has settled may be newer than the backup.
    async fn restore(&mut self, index: usize) {
        let made: PathBuf = self.machines[index].ask(Request::Backup).await;
        let backup = self.site.dir(0).with_file_name("backup");
        fs::copy(made, &backup).unwrap();
        for lost in MACHINES {
            self.lose(lost);
            self.machines[lost].take_writes();
        }
        self.machines[index].repair = Some(Repair::Restore(backup));
    }

    pub(super) async fn copy(&mut self, index: usize) {
        self.kill_all();
        self.network.close().await;
        let mut traps = Vec::new();
        for old in &self.site.addresses {
            traps.push(bind(old).await.into_std().unwrap());
        }
        let site = Site::new(1);
        site.copy_folder(0, &self.site.dir(index));
        let mut copy = Machine::new(Place {
            dir: site.dir(0),
            listen: site.addresses[0].clone(),
            advertise: site.addresses[0].clone(),
            secret: OTHER_SECRET.to_owned(),
            list: site.addresses.clone(),
        });
        let is_repetition = self.machines[index].repair == Some(Repair::Recover);
        if is_repetition {
            assert_refused_as_copy(&mut copy, Some(Repair::Recover)).await;
        }
        if self.random.random() || is_repetition {
            assert_refused_as_copy(&mut copy, None).await;
        }
        copy.repair = Some(Repair::Recover);
        assert_eq!(copy.start().await, Ok(true));
        copy.await_write().await;
        let id = copy.status().await.cluster_id;
        copy.kill();
        copy.run().await;
        assert_eq!(copy.status().await.cluster_id, id);
        assert_has_writes(&mut copy, &self.kept).await;
        for trap in traps {
            let contact = trap.accept();
            assert!(contact.is_err(), "the copy has contacted an old address");
        }
        self.staging = Some((copy, site));
        self.connect().await;
    }
}

async fn assert_refused_as_copy(copy: &mut Machine, repair: Option<Repair>) {
    copy.repair = repair;
    let refusal = copy.start().await.unwrap_err();
    assert!(refusal.contains("is a copy"), "{refusal}");
    copy.kill();
}
