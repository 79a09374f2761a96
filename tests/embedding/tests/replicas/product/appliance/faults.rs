//! Faults that pass: wrong clocks, full disks and a lack of descriptors. None may need a repair.

use rand::RngExt as _;

use super::{
    clock::WrongClock,
    disk::files_in,
    world::{Acknowledged, World, eventually},
};
use crate::product::protocol::Reply;

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// From a restart on.
    Clock(WrongClock),
    Lack(Lack),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Lack {
    Space,
    Descriptors,
    DescriptorsAtNewSegment,
}

impl Lack {
    pub(super) const ALL: [Self; 3] = [
        Self::Space,
        Self::Descriptors,
        Self::DescriptorsAtNewSegment,
    ];
}

impl World {
    /// The first start comes before the clock of one machine, or of all, is right.
    pub(super) async fn begin_with(&mut self, clock: WrongClock) {
        let victims = self.one_or_all();
        self.say(format!("the first start, with {clock:?} on {victims:?}"));
        self.set_clocks(clock, &victims);
        self.start(&self.all()).await;
        let index = self.any_machine();
        self.save(index).await;
        self.add_row(index).await;
        self.correct_clocks(&victims).await;
        self.assert_works().await;
    }

    /// The fault hits one machine or all, and ends.
    pub(super) async fn suffer(&mut self, fault: Fault) {
        let victims = self.one_or_all();
        self.say(format!("{fault:?} on {victims:?}"));
        match fault {
            Fault::Clock(clock) => self.restart_with(clock, &victims).await,
            Fault::Lack(Lack::Space) => self.lack_space(&victims).await,
            Fault::Lack(Lack::Descriptors) => self.lack_descriptors(&victims).await,
            Fault::Lack(Lack::DescriptorsAtNewSegment) => {
                self.lack_descriptors_at_new_segment(&victims).await
            }
        }
        self.say("  the fault has ended");
        self.assert_works().await;
    }

    fn one_or_all(&mut self) -> Vec<usize> {
        if self.random.random() {
            self.all()
        } else {
            vec![self.any_machine()]
        }
    }

    async fn restart_with(&mut self, clock: WrongClock, victims: &[usize]) {
        self.stop_or_kill(victims).await;
        self.set_clocks(clock, victims);
        self.start(victims).await;
        let before = self.acknowledged.clone();
        for index in victims {
            self.assert_has(*index, &before).await;
        }
        // One wrong clock among three harms nobody.
        let right = self.all().into_iter().find(|it| !victims.contains(it));
        self.save(right.unwrap_or(victims[0])).await;
        self.correct_clocks(victims).await;
    }

    fn set_clocks(&self, clock: WrongClock, victims: &[usize]) {
        for index in victims {
            self.machines[*index].clock.set(clock);
        }
    }

    /// While the programs run, or between two starts.
    async fn correct_clocks(&mut self, victims: &[usize]) {
        let restarts = self.random.random();
        if restarts {
            self.stop_or_kill(victims).await;
        }
        self.say("  the clocks are right");
        for index in victims {
            self.machines[*index].clock.correct();
        }
        if restarts {
            self.start(victims).await;
        }
    }

    async fn lack_space(&mut self, victims: &[usize]) {
        let before = self.acknowledged.clone();
        self.fill_disks(victims);
        self.assert_only_saves_fail(victims, &before).await;
        for _ in 0..RESTARTS_ON_A_FULL_DISK {
            self.stop_or_kill(victims).await;
            self.fill_disks(victims);
            self.start(victims).await;
            self.fill_disks(victims);
            self.assert_only_saves_fail(victims, &before).await;
        }
        for index in victims {
            self.machines[*index].disk.free();
        }
    }

    fn fill_disks(&self, victims: &[usize]) {
        for index in victims {
            self.machines[*index].disk.fill();
        }
    }

    /// The lack ends while the programs run. A second one ends with a restart.
    async fn lack_descriptors(&mut self, victims: &[usize]) {
        let before = self.acknowledged.clone();
        self.limit_descriptors(victims, NO_DESCRIPTORS);
        self.assert_only_saves_fail(victims, &before).await;
        self.limit_descriptors(victims, ENOUGH_DESCRIPTORS);
        self.assert_works().await;

        let before = self.acknowledged.clone();
        self.limit_descriptors(victims, NO_DESCRIPTORS);
        self.assert_only_saves_fail(victims, &before).await;
        self.stop_or_kill(victims).await;
        self.start(victims).await;
    }

    async fn lack_descriptors_at_new_segment(&mut self, victims: &[usize]) {
        let (before, index) = (self.acknowledged.clone(), victims[0]);
        let log = self.machines[index].dir().join("data/log");
        let newest_segment = || {
            files_in(&log)
                .into_iter()
                .rfind(|it| it.extension().is_some_and(|it| it == "wal"))
        };
        let first = newest_segment();
        self.limit_descriptors(victims, NO_DESCRIPTORS);
        for _ in 0..=SEGMENT_BYTES / BALLAST_BYTES {
            let reply = self.put_ballast(index, BALLAST_BYTES).await;
            if !matches!(reply, Reply::Written(_)) {
                self.say(format!("  the log takes no more: {reply:?}"));
                break;
            }
        }
        self.assert_only_saves_fail(victims, &before).await;
        self.limit_descriptors(victims, ENOUGH_DESCRIPTORS);
        eventually(async || {
            let reply = self.put_ballast(index, BALLAST_BYTES).await;
            if newest_segment() > first {
                return Ok(());
            }
            Err(format!("the log begins no segment: {reply:?}"))
        })
        .await;
    }

    fn limit_descriptors(&self, victims: &[usize], limit: u32) {
        for index in victims {
            self.machines[*index].limit_descriptors(limit);
        }
    }

    /// A victim need not get what its peers acknowledge meanwhile, so it is only asked for what it had `before`.
    async fn assert_only_saves_fail(&mut self, victims: &[usize], before: &Acknowledged) {
        for index in victims {
            self.assert_has(*index, before).await;
            self.add_row(*index).await;
        }
        let index = victims[self.random.random_range(0..victims.len())];
        eventually(async || {
            match self.try_save(index).await {
                Ok(reply) => self.say(format!("  a save on {index}: {reply:?}")),
                // A form shows the newest values, and a full disk may have left the replica behind.
                Err(why) if self.has_peers() && self.machines[index].disk.is_filled() => {
                    self.say(why)
                }
                Err(why) => return Err(why),
            }
            Ok(())
        })
        .await;
    }
}

const RESTARTS_ON_A_FULL_DISK: usize = 3;
/// Only the standard streams lie below it.
const NO_DESCRIPTORS: u32 = 3;
const ENOUGH_DESCRIPTORS: u32 = 1024;
const SEGMENT_BYTES: usize = 16 << 20;
const BALLAST_BYTES: usize = 512 << 10;
