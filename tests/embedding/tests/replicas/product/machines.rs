//! What happens to the machines: kills, restarts, other versions and lost folders.

use std::time::Duration;

use rand::RngExt as _;

use super::{
    protocol::{Repair, Reply},
    settings::Version,
    steps::Effect,
    world::{MACHINES, World, others},
};

impl World {
    /// The instance stays down until a step needs it, or starts again while the next steps run.
    pub(super) async fn kill_any(&mut self) {
        let index = self.any_machine();
        self.kill(index).await;
        if self.random.random() {
            self.launch(index);
        }
    }

    pub(super) async fn kill_all(&mut self) {
        for index in MACHINES {
            self.kill(index).await;
        }
        let index = self.any_machine();
        self.run(index).await;
        self.effects.insert(Effect::StartedAlone);
        self.add_row(index).await;
    }

    pub(super) async fn restart(&mut self) {
        let index = self.any_machine();
        self.stop(index).await;
        self.launch(index);
    }

    /// The other version need not start with settings that it rejects. The operator then goes back, which must work.
    pub(super) async fn change_version(&mut self) {
        let index = self.any_machine();
        self.stop(index).await;
        let before = self.version(index);
        let version = match before {
            Version::Older => Version::Newer,
            Version::Newer => Version::Older,
        };
        self.machines[index].arguments.version = version;
        self.machines[index].era += 1;
        self.launch(index);
        match self.machines[index].start.take().unwrap().reply().await {
            Reply::Invalid(why) if self.oracle.may_have_been_invalid(version) => {
                println!("  {index} does not start: {why}");
                self.machines[index].instance = None;
                self.machines[index].arguments.version = before;
                self.launch(index);
            }
            reply => self.note_start(index, reply),
        }
    }

    /// The new replica gets the version of a running instance. Its first start may be killed.
    pub(super) async fn replace(&mut self) {
        let index = self.any_machine();
        self.kill(index).await;
        self.assert_no_leak(index);
        self.site.lose_folder(index);
        println!("  {index} has lost its folder");
        let survivors = others(index);
        survivors.into_iter().for_each(|other| self.launch(other));
        let witness = survivors[self.random.random_range(0..survivors.len())];
        self.catch_up(witness).await;

        self.machines[index].arguments.version = self.version(witness);
        self.machines[index].arguments.repair = Some(Repair::Replace);
        if self.random.random() {
            self.launch(index);
            let delay = Duration::from_millis(self.random.random_range(0..1_500));
            tokio::time::sleep(delay).await;
            self.kill(index).await;
        }
        self.run(index).await;
        self.machines[index].arguments.repair = None;
    }

    pub(super) async fn stop(&mut self, index: usize) {
        self.run(index).await;
        println!("  {index} stops");
        self.machines[index].instance.take().unwrap().stop().await;
    }
}
