//! The three machines of one history, from their first start to the final checks.

use std::{collections::BTreeSet, path::PathBuf, sync::mpsc, thread, time::SystemTime};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::{
    admin::{OpenForm, Upload},
    holders::Holders,
    instance::{Instance, Pending},
    leaks::{self, PASSWORD_MARK},
    model,
    oracle::{Oracle, Use},
    protocol::{Arguments, Event, Reply, Request, Running},
    rows::Rows,
    settings::Version,
    steps::Effect,
};
use crate::{
    folders::opens_alone,
    openssl,
    process::print_end_of_log,
    site::{RECOVERY_SECRET, SECRET, Site, free_address, until},
};

pub(super) const MACHINES: [usize; 3] = [0, 1, 2];

pub(super) struct World {
    pub(super) random: StdRng,
    pub(super) machines: [Machine; 3],
    pub(super) oracle: Oracle,
    pub(super) open_form: Option<OpenForm>,
    pub(super) uploads: Vec<Upload>,
    pub(super) rows: Rows,
    pub(super) effects: BTreeSet<Effect>,
    /// All settings that an instance has used.
    used: mpsc::Receiver<Use>,
    uses: mpsc::Sender<Use>,
    holders: Holders,
    /// Last, so that the processes end before their folders are deleted.
    pub(super) site: Site,
}

pub(super) struct Machine {
    pub(super) arguments: Arguments,
    pub(super) instance: Option<Instance>,
    /// The outcome of the last start, until a step has needed it.
    pub(super) start: Option<Pending>,
    /// See [`Use::era`].
    pub(super) era: usize,
    log: PathBuf,
}

impl World {
    pub(super) async fn begin(seed: u64) -> Self {
        let site = Site::new(MACHINES.len());
        let machines = MACHINES.map(|index| Machine {
            arguments: Arguments {
                dir: site.dir(index),
                address: site.addresses[index].clone(),
                replicas: site.addresses.clone(),
                https: free_address(),
                cluster_secret: SECRET.to_owned(),
                recovery_secret: RECOVERY_SECRET.to_owned(),
                has_passphrase: index == 0,
                runs_job: true,
                version: Version::Older,
                repair: None,
            },
            instance: None,
            start: None,
            era: 0,
            log: site.dir(index).with_extension("log"),
        });
        let (uses, used) = mpsc::channel();
        let mut world = Self {
            random: StdRng::seed_from_u64(seed),
            machines,
            oracle: Oracle::default(),
            open_form: None,
            uploads: Vec::new(),
            rows: Rows::default(),
            effects: BTreeSet::new(),
            used,
            uses,
            holders: Holders::default(),
            site,
        };
        world.run_all().await;
        for index in MACHINES {
            world.add_row(index).await;
        }
        world
    }

    /// Saves valid settings, and checks the whole history.
    pub(super) async fn end(mut self) -> BTreeSet<Effect> {
        println!("End");
        self.run_all().await;
        self.repair().await;
        let history = match self.ask(0, Request::History).await.reply().await {
            Reply::History(history) => history,
            other => panic!("no history: {other:?}"),
        };
        let states = self.oracle.replay(&history);
        for index in MACHINES {
            let running = self.catch_up(index).await;
            let expected = model::view(states.newest(), self.version(index));
            assert_eq!(running.settings, expected, "the settings of {index}");
            assert!(
                !running.rejects_newest && running.problems.is_empty(),
                "{index}: {running:?}"
            );
        }
        self.assert_one_certificate().await;
        for index in MACHINES {
            self.assert_rows_readable(index).await;
        }
        let now = SystemTime::now();
        until("the job", async || self.holders.has_work_since(now)).await;
        for index in MACHINES {
            self.kill(index).await;
        }
        states.check_uses(self.used.try_iter());
        self.holders.assert_no_overlap();
        if self.holders.count() > 1 {
            self.effects.insert(Effect::LockHadSeveralHolders);
        }
        MACHINES
            .into_iter()
            .for_each(|index| self.assert_no_leak(index));
        let stamp = states.newest()["stamp"].as_str().unwrap().to_owned();
        assert!(
            leaks::contains(&self.site.dir(0), &[stamp]),
            "the search finds nothing"
        );
        std::mem::take(&mut self.effects)
    }

    /// All serve the last acknowledged upload, or one with an unknown outcome.
    async fn assert_one_certificate(&self) {
        let is_acknowledged = |upload: &&Upload| matches!(upload.reply, Reply::Written(_));
        let last = self.uploads.iter().rfind(is_acknowledged);
        let unknown = self
            .uploads
            .iter()
            .filter(|it| matches!(it.reply, Reply::Unknown));
        let possible: BTreeSet<_> = unknown.chain(last).map(|it| &it.fingerprint).collect();
        until("the last certificate on all instances", async || {
            let mut served = BTreeSet::new();
            for machine in &self.machines {
                served.insert(openssl::served_at(&machine.arguments.https, "-tls1_3").await);
            }
            served.len() == 1 && (last.is_none() || served.iter().all(|it| possible.contains(it)))
        })
        .await;
    }

    /// The instance must be down.
    pub(super) fn assert_no_leak(&self, index: usize) {
        let keys = self.uploads.iter().map(|upload| upload.part_of_key.clone());
        let secrets: Vec<_> = keys.chain([PASSWORD_MARK.to_owned()]).collect();
        for path in [&self.site.dir(index), &self.machines[index].log] {
            assert!(
                !leaks::contains(path, &secrets),
                "a file has a password or a private key"
            );
        }
        assert!(!opens_alone(&self.site.dir(index)), "a folder opens alone");
    }

    /// Starts the instance if it is down, and does not wait.
    pub(super) fn launch(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if machine.instance.is_none() {
            println!("  {index} starts as {:?}", machine.arguments.version);
            let arguments = machine.arguments.clone();
            let (uses, era, version) = (self.uses.clone(), machine.era, arguments.version);
            let holders = self.holders.clone();
            let on_event = move |event| match event {
                Event::Uses(settings) => drop(uses.send(Use {
                    machine: index,
                    era,
                    version,
                    settings,
                })),
                Event::Works(work) => holders.record(index, work),
            };
            let (instance, start) = Instance::launch(arguments, &[], &machine.log, on_event);
            (machine.instance, machine.start) = (Some(instance), Some(start));
        }
    }

    /// Waits until the program runs. Its replica may still be behind.
    pub(super) async fn run(&mut self, index: usize) -> &mut Instance {
        self.launch(index);
        if let Some(start) = self.machines[index].start.take() {
            self.note_start(index, start.reply().await);
        }
        let instance = self.machines[index].instance.as_mut().unwrap();
        assert!(!instance.has_ended(), "{index} has ended by itself");
        instance
    }

    pub(super) fn note_start(&mut self, index: usize, reply: Reply) {
        let Reply::Running(running) = reply else {
            panic!("{index} does not start: {reply:?}");
        };
        println!("  {index} has started with {}", running.settings["stamp"]);
        if running.rejects_newest {
            self.effects
                .insert(if self.machines[index].arguments.repair.is_some() {
                    Effect::ReplacedWithRejectedSettings
                } else {
                    Effect::RestartedWithRejectedSettings
                });
        }
    }

    pub(super) async fn run_all(&mut self) {
        MACHINES.into_iter().for_each(|index| self.launch(index));
        for index in MACHINES {
            self.run(index).await;
        }
    }

    /// The process may still be starting.
    pub(super) async fn kill(&mut self, index: usize) {
        let Some(mut instance) = self.machines[index].instance.take() else {
            return;
        };
        println!("  {index} is killed");
        self.machines[index].era += 1;
        let had_ended = instance.has_ended();
        drop(instance);
        if let Some(start) = self.machines[index].start.take() {
            match start.reply().await {
                Reply::Unknown => {}
                reply => self.note_start(index, reply),
            }
        }
        assert!(!had_ended, "{index} has ended by itself");
    }

    /// Sends a request to an instance, after starting it and as many others as a majority needs.
    pub(super) async fn ask(&mut self, index: usize, request: Request) -> Pending {
        let [next, last] = others(index);
        if self.machines[last].instance.is_none() {
            self.launch(next);
        }
        self.run(index).await.ask(request)
    }

    pub(super) async fn catch_up(&mut self, index: usize) -> Running {
        match self.ask(index, Request::CatchUp).await.reply().await {
            Reply::Running(running) => running,
            other => panic!("{index} does not catch up: {other:?}"),
        }
    }

    pub(super) fn any_machine(&mut self) -> usize {
        self.random.random_range(0..MACHINES.len())
    }

    pub(super) fn version(&self, index: usize) -> Version {
        self.machines[index].arguments.version
    }
}

impl Drop for World {
    fn drop(&mut self) {
        for machine in self.machines.iter().filter(|_| thread::panicking()) {
            print_end_of_log(&machine.log);
        }
    }
}

pub(super) fn others(index: usize) -> [usize; 2] {
    [(index + 1) % 3, (index + 2) % 3]
}
