//! One set without a cluster. A test says what the store offers and how tasks end, and reads which tasks have run.

use std::collections::VecDeque;

use holdfast_model::service::Service;
use holdfast_plan::{
    Effect, Event, Planner, Time, service,
    set::{
        self, Built, Edit, Files, Hook, Inspection, Kind, Load, Memory, Observation, Offer, Opened,
        Origin, Outcome, Report, Rules, SLOTS, Source, Stored, Task, Unit, UnitKind, Written,
    },
};
use holdfast_proto::Backoff;

use crate::{
    files::digest,
    seat::{self, Seat},
    world::seconds,
};

pub(crate) struct Rig {
    pub(crate) planner: Planner,
    pub(crate) inspection: Inspection,
    pub(crate) observation: Observation,
    pub(crate) written: Written,
    /// Replaces the success of a task. Its second argument is the installed revision.
    pub(crate) answer: fn(&Task, u64) -> Option<Outcome>,
    /// Such a task runs until it is aborted.
    pub(crate) hangs: fn(&Task) -> bool,
    pub(crate) shelf: [Stored; SLOTS],
    pub(crate) seat: Seat,
    /// How often the unit and the health were observed.
    pub(crate) observations: u32,
    rules: Rules,
    memory: Memory,
    offer: Offer,
    installed: Files,
    now: Time,
    log: Vec<String>,
}

/// A rendered set with a reload.
pub(crate) fn rules() -> Rules {
    Rules {
        name: "shop".to_owned(),
        kind: Kind::Rendered,
        has_check: false,
        hook: Hook::Reload,
        service: None,
        unit: None,
        health_interval: None,
        start_timeout: seconds(60.0),
        attempts: None,
        backoff: Backoff::from_millis(1_000, 60_000),
        settle: seconds(0.1),
        inspect: seconds(30.0),
    }
}

pub(crate) fn app() -> Rules {
    Rules {
        kind: Kind::App { captures: true },
        ..rules()
    }
}

pub(crate) fn certificate() -> Rules {
    Rules {
        kind: Kind::Certificate { has_probe: true },
        ..rules()
    }
}

pub(crate) fn edit(path: &str, version: u64) -> Edit {
    Edit {
        path: path.to_owned(),
        version,
        precedes_packages: false,
        doubt: None,
    }
}

pub(crate) fn running(run: u64) -> Unit {
    Unit::Running {
        run,
        has_read_files: true,
    }
}

pub(crate) fn refuse_reload_of_11(task: &Task, installed: u64) -> Option<Outcome> {
    (*task == Task::Reload && installed == 11).then(refusal)
}

pub(crate) fn restarted() -> Rules {
    Rules {
        hook: Hook::Restart,
        unit: Some(UnitKind::Local),
        ..rules()
    }
}

/// Each revision has other files.
pub(crate) fn built(revision: u64) -> Built {
    let files = Files {
        digest: digest(revision),
        since: revision,
        revision,
        ..Files::default()
    };
    Built {
        files,
        is_confirmed: true,
        ..Built::default()
    }
}

pub(crate) fn refusal() -> Outcome {
    Outcome::Refused("no".to_owned())
}

impl Rig {
    /// Revision 10 is installed.
    pub(crate) fn new(rules: Rules) -> Self {
        let mut this = Self {
            planner: planner(&rules),
            seat: Seat::new(),
            observations: 0,
            rules,
            memory: Memory::default(),
            inspection: Inspection::default(),
            observation: Observation::default(),
            written: Written::default(),
            answer: |_, _| None,
            hangs: |_| false,
            shelf: Default::default(),
            offer: Offer::Files(built(10)),
            installed: Files::default(),
            now: Time::default(),
            log: Vec::new(),
        };
        this.tell(set::Event::Opened(Opened::default())).wait(20.0);
        this
    }

    /// The agent is killed, and the next one opens what it has saved. No task hangs any longer.
    pub(crate) fn crash(&mut self) -> &mut Self {
        self.planner = planner(&self.rules);
        self.hangs = |_| false;
        self.tell(set::Event::Opened(Opened {
            memory: self.memory.clone(),
            installed: Some(self.installed),
            asks_restart: self.written.asks_restart,
        }))
    }

    pub(crate) fn tell_service(&mut self, event: service::Event) -> &mut Self {
        self.handle(Event::Service(0, event))
    }

    pub(crate) fn change_record(&mut self, change: impl FnOnce(&mut Service)) -> &mut Self {
        change(&mut self.seat.record);
        self.tell_service(self.seat.view(self.now))
    }

    pub(crate) fn offer(&mut self, offer: Offer) -> &mut Self {
        self.offer = offer;
        self.tell(set::Event::Changed)
    }

    pub(crate) fn push(&mut self, revision: u64) -> &mut Self {
        self.offer(Offer::Files(built(revision)))
    }

    pub(crate) fn tell(&mut self, event: set::Event) -> &mut Self {
        self.handle(Event::Set(0, event))
    }

    /// Returns the tasks since the last call, apart from those that only read or concern the shelf.
    pub(crate) fn wait(&mut self, time: f64) -> String {
        let end = self.now + seconds(time);
        while let Some(next) = self.planner.wake_at().filter(|it| *it <= end) {
            assert!(next > self.now, "the planner wants to wake in the past");
            self.now = next;
            self.handle(Event::Time);
        }
        self.now = end;
        std::mem::take(&mut self.log).join(", ")
    }

    pub(crate) fn report(&self) -> Report {
        self.planner.set(0)
    }

    /// The revisions on the shelf, in their order.
    pub(crate) fn kept(&self) -> Vec<u64> {
        let mut kept = Vec::from_iter(self.shelf.iter().filter_map(|slot| match slot {
            Stored::Files(files) => Some(files.revision),
            Stored::Empty | Stored::Unusable => None,
        }));
        kept.sort_unstable();
        kept
    }

    pub(crate) fn handle(&mut self, event: Event) -> &mut Self {
        let mut events = VecDeque::from([event]);
        for _ in 0..1_000 {
            let Some(event) = events.pop_front() else {
                return self;
            };
            for effect in self.planner.handle(self.now, event) {
                match effect {
                    Effect::Set(_, effect) => {
                        events.extend(self.execute(effect).into_iter().map(|it| Event::Set(0, it)));
                    }
                    Effect::Service(_, effect) => {
                        self.log.extend(seat::describe(&effect));
                        let answer = self.seat.execute(self.now, &effect);
                        events.extend(answer.map(|it| Event::Service(0, it)));
                    }
                }
            }
        }
        panic!("the planner acts without a pause");
    }

    fn execute(&mut self, effect: set::Effect) -> Vec<set::Event> {
        match effect {
            set::Effect::Run(task) if !(self.hangs)(&task) => {
                let entry = self.describe(&task);
                self.log.extend(entry);
                let answer = (self.answer)(&task, self.installed.since);
                let outcome = answer.unwrap_or_else(|| self.succeed(&task));
                vec![
                    set::Event::Shelved(Box::new(self.shelf)),
                    set::Event::Done(outcome),
                ]
            }
            set::Effect::Abort => {
                self.log.push("Abort".to_owned());
                vec![set::Event::Done(Outcome::Aborted)]
            }
            set::Effect::Observe => {
                self.observations += 1;
                vec![set::Event::Observed(self.observation.clone())]
            }
            set::Effect::Save(memory) => {
                self.memory = memory;
                Vec::new()
            }
            set::Effect::Run(_) | set::Effect::Log(_) => Vec::new(),
        }
    }

    fn describe(&self, task: &Task) -> Option<String> {
        Some(match task {
            Task::Build
            | Task::Inspect
            | Task::Keep(..)
            | Task::Discard(_)
            | Task::Identify(..) => return None,
            Task::Install(source, purpose) => format!("{purpose:?} {}", self.files(*source).since),
            Task::Vet(source) => format!("Vet {}", self.files(*source).since),
            Task::Check { .. } => "Check".to_owned(),
            Task::Publish(it) => {
                let echoes = it.echoes.map(|count| format!(" as echo {count}"));
                let replaced = it
                    .instead_of
                    .map(|revision| format!(" instead of {revision}"));
                format!(
                    "Publish {}{}{}",
                    it.paths.join(" "),
                    replaced.unwrap_or_default(),
                    echoes.unwrap_or_default()
                )
            }
            task => format!("{task:?}"),
        })
    }

    fn succeed(&mut self, task: &Task) -> Outcome {
        match task {
            Task::Build => return Outcome::Built(self.offer.clone()),
            Task::Inspect => return Outcome::Inspected(self.inspection.clone()),
            Task::Identify(revision, _) => return Outcome::Identified(digest(revision)),
            Task::Install(source, _) => {
                self.installed = self.files(*source);
                self.inspection.damage = None;
                if self.memory.load != Load::Restarting {
                    self.memory.load = Load::Pending;
                }
                return Outcome::Installed(self.written);
            }
            Task::Keep(slot, Origin::Installed) => {
                self.shelf[*slot] = Stored::Files(self.installed)
            }
            Task::Keep(slot, Origin::History(revision, templates)) => {
                self.shelf[*slot] = Stored::Files(Files {
                    templates: *templates,
                    ..built(*revision).files
                })
            }
            Task::Discard(slot) => self.shelf[*slot] = Stored::Empty,
            Task::Publish(publication) => self
                .inspection
                .edits
                .retain(|it| !publication.paths.contains(&it.path)),
            _ => {}
        }
        Outcome::Succeeded
    }

    fn files(&self, source: Source) -> Files {
        match (source, &self.offer) {
            (Source::Newest, Offer::Files(built)) => built.files,
            (Source::Kept(slot), _) if let Stored::Files(files) = self.shelf[slot] => files,
            _ => panic!("{source:?} has no files"),
        }
    }
}

/// A set that names a service gets one with failover.
fn planner(rules: &Rules) -> Planner {
    let service = rules.service.map(|_| seat::rules());
    Planner::new(vec![rules.clone()], Vec::from_iter(service))
}
