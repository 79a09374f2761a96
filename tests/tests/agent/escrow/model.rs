//! Machines and their cluster suffer every mishap, in a random order. Once the cluster could know of it, the revealed key
//! opens the disk, or the report doubts the machine.

use std::{fs, path::Path, process::Command, time::Duration};

use holdfast_tests::{
    harness::{Agent, wait},
    nightly, scenario,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};

use super::{DISK, Subject, enrolling};
use crate::{TIMEOUT, reverted};

#[derive(Clone, Copy, Debug)]
enum Mishap {
    SlotGone,
    SlotGoneAndProgramFails,
    DiskReverted,
    StateLost,
    Crash(&'static str),
    KeyDestroyed,
    KeyAndMarkersDeleted,
    Cloned,
    Reimaged,
    ClusterRestored,
    ClusterReverted,
}

struct World {
    machines: Vec<Agent>,
    subject: Subject,
    random: StdRng,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn the_revealed_key_opens_the_disk_or_the_report_names_the_machine() {
    use Mishap::*;
    let seed = scenario::seed();
    println!("HOLDFAST_SEED={seed}");
    for round in 0..nightly::or(1, 20) {
        let mut world = World::new(seed + round).await;
        let mut mishaps = [
            SlotGone,
            SlotGoneAndProgramFails,
            DiskReverted,
            StateLost,
            Crash("escrow used"),
            Crash("escrow recorded"),
            KeyDestroyed,
            KeyAndMarkersDeleted,
            Cloned,
            Reimaged,
            ClusterRestored,
            ClusterReverted,
        ];
        mishaps.shuffle(&mut world.random);
        for (step, mishap) in mishaps.into_iter().enumerate() {
            let victim = step % MACHINES;
            println!("{}: {mishap:?}", name(victim));
            world.suffer(victim, mishap).await;
            for machine in 0..MACHINES {
                assert!(
                    world.opens(machine).await || world.is_doubted(machine).await,
                    "{}: {}",
                    name(machine),
                    world.subject.desk.ok("escrow find").await
                );
            }
            // Otherwise the doubt stays, and meets the mishaps of the cluster.
            if world.random.random() {
                world.repair(victim).await;
            }
        }
        for machine in 0..MACHINES {
            world.repair(machine).await;
        }
    }
}

impl World {
    async fn new(seed: u64) -> Self {
        let subject = Subject::new("").await;
        let token = subject.admin.token("--role machine --uses 100").await;
        let machines = (0..MACHINES).map(|machine| {
            let agent = enrolling(&subject.cluster, &name(machine), &token, "");
            agent.write_script("use", DISK).unwrap();
            agent
        });
        let mut world = Self {
            machines: machines.collect(),
            subject,
            random: StdRng::seed_from_u64(seed),
        };
        for machine in 0..MACHINES {
            world.repair(machine).await;
        }
        world
    }

    /// Leaves every machine switched off, and the cluster able to know what has happened.
    async fn suffer(&mut self, victim: usize, mishap: Mishap) {
        self.repair(victim).await;
        let (admin, folder) = (self.subject.admin.clone(), self.machines[victim].join(""));
        let id = self.machines[victim].read("id");
        let key = format!("escrow/{}/disk/{id}", name(victim));
        match mishap {
            Mishap::SlotGone | Mishap::SlotGoneAndProgramFails => {
                shell(&folder, "rm id password");
                if matches!(mishap, Mishap::SlotGoneAndProgramFails) {
                    shell(&folder, "touch broken");
                }
                self.boot_briefly(victim).await;
            }
            Mishap::DiskReverted => {
                shell(&folder, "tar -cf snapshot id password state/escrow");
                self.replace(victim).await;
                shell(&folder, "tar -xf snapshot");
                self.boot_briefly(victim).await;
            }
            Mishap::StateLost => {
                shell(&folder, "rm -r state");
                self.boot_briefly(victim).await;
            }
            Mishap::Crash(step) => {
                admin.ok(&format!("escrow rotate {id}")).await;
                let agent = self.machines[victim].start_with(&[("HOLDFAST_DIE_AT", step)]);
                tokio::task::block_in_place(|| agent.unwrap().wait(TIMEOUT)).unwrap();
            }
            Mishap::KeyDestroyed | Mishap::KeyAndMarkersDeleted => {
                self.replace(victim).await;
                let key = key.replace(&id, &self.machines[victim].read("id"));
                let line = match mishap {
                    Mishap::KeyDestroyed => format!("secret destroy {key} --yes"),
                    _ => format!("delete --prefix {key}*"),
                };
                admin.ok(&line).await;
            }
            Mishap::Cloned => {
                let mut clone =
                    Agent::on_node(&self.subject.cluster, "clone", "clone", "").unwrap();
                let copy = format!("cp -a {}/[a-z]* . && rm agent.log", folder.display());
                shell(&clone.join(""), &copy);
                let settings = "[[escrow]]\nname = \"disk\"\nexec = [\"@DIR@/use\"]";
                clone
                    .set(Path::new("identity/context.toml"), settings)
                    .unwrap();
                admin.ok(&format!("escrow rotate {id}")).await;
                // The name alone looks like a renamed machine, until the original is heard again.
                clone.start().unwrap();
                let has_key = || clone.log().contains("the new secret is in use");
                crate::until("the clone's key", has_key).await;
                self.boot_briefly(victim).await;
            }
            Mishap::Reimaged => {
                shell(&folder, "rm -r id password state identity");
                // A restore revokes all tokens.
                let token = admin.token("--role machine").await;
                if self.random.random() {
                    let uses_up = format!("enroll --token {token} --name other");
                    admin.create(&uses_up).await;
                }
                self.machines[victim].write("token", &token).unwrap();
                self.boot_briefly(victim).await;
            }
            Mishap::ClusterRestored => {
                let backup = self.subject.backup().await;
                self.replace(victim).await;
                self.subject.restore(&backup).await;
            }
            Mishap::ClusterReverted => {
                let witness = (victim + 1) % MACHINES;
                self.repair(witness).await;
                reverted::snapshot(&mut self.subject.cluster).await;
                self.replace(victim).await;
                self.repair(witness).await;
                reverted::revert(&mut self.subject.cluster).await;
                self.boot_briefly(witness).await;
            }
        }
    }

    /// Switches a machine off at a random moment after the cluster has heard of it.
    async fn boot_briefly(&mut self, machine: usize) {
        let before = self.subject.news_of(&name(machine)).await;
        self.machines[machine].start().unwrap();
        let has_news =
            || async { (self.subject.news_of(&name(machine)).await != before).then_some(()) };
        wait::until("a sign of life", TIMEOUT, has_news)
            .await
            .unwrap();
        tokio::time::sleep(Duration::from_millis(self.random.random_range(0..50))).await;
        self.switch_off(machine).await;
    }

    async fn switch_off(&mut self, machine: usize) {
        let agent = &mut self.machines[machine];
        agent.kill();
        crate::until("its program to end", || !agent.has_programs()).await;
    }

    async fn replace(&mut self, machine: usize) {
        let line = format!("escrow rotate {}", name(machine));
        self.subject.admin.ok(&line).await;
        self.repair(machine).await;
    }

    /// Does what the report advises, until the machine has checked in with a key that works.
    async fn repair(&mut self, machine: usize) {
        let (name, agent) = (name(machine), &mut self.machines[machine]);
        drop(fs::remove_file(agent.join("broken")));
        if !agent.join("identity/context.toml").exists() {
            // A restore may have revoked the token with which it waits.
            let token = self.subject.admin.token("--role machine").await;
            agent.write("token", &token).unwrap();
        }
        let before = agent.read("state/escrow/disk.json");
        agent.start().unwrap();
        let (agent, subject) = (&self.machines[machine], &self.subject);
        let repaired = wait::until("the repair", TIMEOUT, || async {
            let is_heard = agent.read("state/escrow/disk.json") != before;
            let mut problems = subject.problems_of(&name).await;
            problems.retain(|kind| kind != "revealed");
            let advice = match problems.first().map(String::as_str) {
                None => return is_heard.then_some(()),
                Some("waiting") => format!("identity admit {name}"),
                Some("cloned") if is_heard => format!("escrow accept {}", agent.read("id")),
                Some(_) => return None,
            };
            subject.admin.run(&advice).await;
            None
        });
        let repaired = repaired.await;
        let report = subject.desk.ok("escrow report").await;
        repaired.unwrap_or_else(|error| panic!("{error}: {report}{}", agent.log()));
        self.switch_off(machine).await;
        assert!(self.opens(machine).await, "{name}");
    }

    async fn opens(&self, machine: usize) -> bool {
        let line = format!("escrow reveal {} --reason test", name(machine));
        let revealed = self.subject.desk.run(&line).await.stdout;
        !revealed.is_empty() && revealed == self.machines[machine].read("password")
    }

    /// The reveals of this test do not count.
    async fn is_doubted(&self, machine: usize) -> bool {
        let problems = self.subject.problems_of(&name(machine)).await;
        let is_doubt = |kind: &String| !["revealed", "requested"].contains(&&kind[..]);
        problems.iter().any(is_doubt)
    }
}

impl Subject {
    /// Changes whenever the cluster learns something about a machine.
    async fn news_of(&self, machine: &str) -> (String, Vec<String>) {
        let record = format!("get holdfast/escrow/{machine}");
        let mut problems = self.problems_of(machine).await;
        problems.retain(|kind| kind == "waiting");
        (self.admin.run(&record).await.stdout, problems)
    }
}

fn name(machine: usize) -> String {
    format!("pc-{machine}")
}

fn shell(folder: &Path, line: &str) {
    let mut command = Command::new("sh");
    let status = command.args(["-c", line]).current_dir(folder).status();
    assert!(status.unwrap().success(), "{line}");
}

const MACHINES: usize = 4;
