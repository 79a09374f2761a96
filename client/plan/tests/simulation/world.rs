//! The machines, the clock, and the loop that runs a history.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    time::Duration,
};

use holdfast_plan::{Effect, Event, Planner, Time, service, set};
use rand::{SeedableRng as _, rngs::SmallRng};

use crate::{
    actions, certificate,
    cluster::Cluster,
    drafts,
    files::{Content, Flaw, Manifest, Tree},
    guard::{self, Candidacy},
    innocent::{self, Mishap},
    process::{self, Database, Process},
    properties::{self, Oracle},
    setup::Setup,
    tasks::{self, Record},
};

pub(crate) const NAMES: [&str; 3] = ["n1", "n2", "n3"];

pub(crate) struct World {
    pub(crate) now: Time,
    pub(crate) random: SmallRng,
    pub(crate) setup: Setup,
    pub(crate) database: Database,
    /// Whether the outage of the database has yet to have its break, and the node for which that has begun.
    pub(crate) has_break: bool,
    pub(crate) break_for: Option<usize>,
    /// Each certificate with the revision that wrote it.
    pub(crate) certificates: Vec<(u64, Content)>,
    pub(crate) cluster: Cluster,
    pub(crate) nodes: [Node; 3],
    pub(crate) oracle: Oracle,
    seed: u64,
    /// By their times, and then in the order in which they were planned.
    future: BTreeMap<(Time, u64), Happening>,
    serial: u64,
    history: Vec<String>,
    is_verbose: bool,
    violation: Option<(&'static str, String)>,
}

type Happening = Box<dyn FnOnce(&mut World)>;

#[derive(Default)]
pub(crate) struct Node {
    pub(crate) disk: Tree,
    pub(crate) written_at: [Time; 3],
    pub(crate) record: Record,
    pub(crate) certificate: certificate::Record,
    pub(crate) certified_at: Time,
    pub(crate) fails_next_start: bool,
    pub(crate) copies: Vec<Content>,
    pub(crate) agent: Option<Agent>,
    pub(crate) processes: [Process; 2],
    pub(crate) candidacies: [Candidacy; 2],
    pub(crate) package: Package,
    /// When the package manager has ended its last run, or will end it.
    pub(crate) packaged_at: Time,
    pub(crate) is_off: bool,
    pub(crate) is_cut_off: bool,
    pub(crate) is_full: bool,
    pub(crate) has_slow_check: bool,
    /// The agent crashes before it gets to this many further effects.
    pub(crate) crashes_after: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Package {
    #[default]
    Installed,
    Upgraded,
    Purged,
}

/// What ends with the process of an agent.
pub(crate) struct Agent {
    /// What a full disk has kept it from saving.
    pub(crate) unsaved: Option<set::Memory>,
    pub(crate) planner: Planner,
    /// Differs for each process.
    id: u64,
    wake_at: Option<Time>,
    inbox: VecDeque<Event>,
    /// The number of the running task.
    pub(crate) task: u64,
    pub(crate) newest: Option<(set::Files, Manifest)>,
    /// The disk at the last inspection.
    pub(crate) inspected: Tree,
}

impl World {
    pub(crate) fn new(seed: u64, setup: Option<Setup>) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let setup = setup.unwrap_or_else(|| Setup::choose(&mut random));
        let content = |id| {
            Some(Content {
                id,
                flaw: Flaw::None,
            })
        };
        let first = [content(1), content(2), content(3)];
        Self {
            now: Time::default(),
            random,
            cluster: Cluster::new(&setup, first),
            setup,
            database: Database::Up,
            has_break: false,
            break_for: None,
            certificates: vec![(1, certificate::FIRST)],
            nodes: [(); 3].map(|()| Node {
                disk: first,
                ..Node::default()
            }),
            oracle: Oracle::default(),
            seed,
            future: BTreeMap::new(),
            serial: 10,
            history: Vec::new(),
            is_verbose: false,
            violation: None,
        }
    }

    pub(crate) fn verbose(self) -> Self {
        Self {
            is_verbose: true,
            ..self
        }
    }

    /// Runs the history of the seed.
    pub(crate) fn run(mut self) -> Result<(), String> {
        self.begin();
        let end = match self.seed % 10 {
            0 => innocent::plan(&mut self, Mishap::RareKills),
            1 => innocent::plan(&mut self, Mishap::Flap),
            2 if self.setup.has_failover && self.setup.is_app() => drafts::plan(&mut self),
            2 | 3 => innocent::plan(&mut self, Mishap::Single),
            _ => actions::plan(&mut self),
        };
        properties::watch(&mut self);
        self.run_until(end)?;
        properties::check_end(&mut self);
        innocent::check_end(&mut self);
        self.verdict()
    }

    pub(crate) fn begin(&mut self) {
        (0..3).for_each(|node| self.boot(node));
        guard::keep_leases(self);
    }

    pub(crate) fn run_until(&mut self, end: Time) -> Result<(), String> {
        while let Some(next) = self.future.first_entry()
            && next.key().0 < end
            && self.violation.is_none()
        {
            self.now = next.key().0;
            next.remove()(self);
        }
        self.now = end;
        self.verdict()
    }

    fn verdict(&self) -> Result<(), String> {
        let Some((property, why)) = &self.violation else {
            return Ok(());
        };
        let recent = &self.history[self.history.len().saturating_sub(SHOWN_LINES)..];
        let seed = self.seed;
        let setup = &self.setup;
        let history = recent.join("\n");
        Err(format!(
            "HOLDFAST_SEED={seed} violates \"{property}\": {why}\n{setup:?}\n{history}"
        ))
    }

    /// A number that nothing else in this history has.
    pub(crate) fn unique(&mut self) -> u64 {
        self.serial += 1;
        if self.serial > MAX_STEPS {
            self.violate("calm", "the agents act without a pause".to_owned());
        }
        self.serial
    }

    pub(crate) fn content(&mut self, flaw: Flaw) -> Content {
        let id = self.oracle.next_content();
        Content { id, flaw }
    }

    pub(crate) fn after(&mut self, delay: Duration, happen: impl FnOnce(&mut Self) + 'static) {
        let key = (self.now + delay, self.unique());
        self.future.insert(key, Box::new(happen));
    }

    /// The same, unless the present agent of the node has ended by then.
    pub(crate) fn after_on(
        &mut self,
        node: usize,
        delay: Duration,
        happen: impl FnOnce(&mut Self) + 'static,
    ) {
        let id = move |world: &Self| world.nodes[node].agent.as_ref().map(|agent| agent.id);
        let Some(present) = id(self) else {
            return;
        };
        self.after(delay, move |world| {
            if id(world) == Some(present) {
                happen(world);
            }
        });
    }

    pub(crate) fn note(&mut self, who: &str, what: impl fmt::Display) {
        let line = format!("{:9.3} {who:6} {what}", self.now.0.as_secs_f64());
        if self.is_verbose {
            println!("{line}");
        }
        self.history.push(line);
    }

    pub(crate) fn violate(&mut self, property: &'static str, why: String) {
        self.violation.get_or_insert((property, why));
    }

    pub(crate) fn write(&mut self, node: usize, path: usize, content: Option<Content>) {
        let machine = &mut self.nodes[node];
        machine.disk[path] = content;
        machine.written_at[path] = self.now;
        if self.setup.is_app() {
            self.tell_set(node, set::Event::Touched);
        }
    }

    pub(crate) fn boot(&mut self, node: usize) {
        self.nodes[node].is_off = false;
        self.start_agent(node);
        if !self.setup.has_failover {
            self.after(seconds(0.5), move |world| process::start(world, node, 0));
        }
    }

    pub(crate) fn start_agent(&mut self, node: usize) {
        if self.nodes[node].is_off || self.nodes[node].agent.is_some() {
            return;
        }
        self.nodes[node].agent = Some(Agent {
            planner: self.setup.planner(node),
            id: self.unique(),
            wake_at: None,
            unsaved: None,
            inbox: VecDeque::new(),
            task: 0,
            newest: None,
            inspected: Tree::default(),
        });
        self.setup
            .guarded()
            .for_each(|service| guard::open(self, node, service));
        let opened = self.nodes[node].record.opened();
        self.tell_set(node, set::Event::Opened(opened));
        certificate::open(self, node);
    }

    pub(crate) fn crash_agent(&mut self, node: usize) {
        self.note(NAMES[node], "the agent crashes");
        self.nodes[node].agent = None;
        self.oracle.note_disturbance(self.now);
        self.after(seconds(1.0), move |world| world.start_agent(node));
    }

    pub(crate) fn tell_set(&mut self, node: usize, event: set::Event) {
        self.tell(node, Event::Set(0, event));
    }

    pub(crate) fn tell_service(&mut self, node: usize, service: usize, event: service::Event) {
        self.tell(node, Event::Service(service, event));
    }

    /// The planner gets its events one after the other, and in their order.
    pub(crate) fn tell(&mut self, node: usize, event: Event) {
        let Some(agent) = &mut self.nodes[node].agent else {
            return;
        };
        agent.inbox.push_back(event);
        if agent.inbox.len() == 1 {
            self.after_on(node, Duration::from_micros(50), move |world| {
                world.deliver(node)
            });
        }
    }

    fn deliver(&mut self, node: usize) {
        while let Some(event) = self.nodes[node]
            .agent
            .as_mut()
            .and_then(|it| it.inbox.pop_front())
        {
            self.handle(node, event);
            if self.violation.is_some() {
                return;
            }
        }
    }

    fn handle(&mut self, node: usize, event: Event) {
        let name = NAMES[node];
        if self.is_verbose
            && !matches!(
                event,
                Event::Service(_, service::Event::Viewed(_)) | Event::Time
            )
        {
            println!("{:9.3} {name:6}     < {event:?}", self.now.0.as_secs_f64());
        }
        let agent = self.nodes[node].agent.as_mut().unwrap();
        let effects = agent.planner.handle(self.now, event);
        let is_earlier = |time: &Time| agent.wake_at.is_none_or(|known| *time < known);
        if let Some(time) = agent.planner.wake_at().filter(is_earlier) {
            agent.wake_at = Some(time);
            self.after_on(node, time.0 - self.now.0, move |world| {
                let agent = world.nodes[node].agent.as_mut().unwrap();
                if agent.wake_at.take_if(|known| *known == time).is_some() {
                    world.handle(node, Event::Time);
                }
            });
        }
        for effect in effects {
            if self.is_verbose {
                let text = format!("{effect:?}");
                println!(
                    "{:9.3} {name:6}     > {text:.300}",
                    self.now.0.as_secs_f64()
                );
            }
            if self.nodes[node]
                .crashes_after
                .take_if(|left| *left == 0)
                .is_some()
            {
                return self.crash_agent(node);
            }
            if let Some(left) = &mut self.nodes[node].crashes_after {
                *left -= 1;
            }
            match effect {
                Effect::Set(0, effect) => tasks::execute(self, node, effect),
                Effect::Set(_, effect) => certificate::execute(self, node, effect),
                Effect::Service(service, effect) => guard::execute(self, node, service, effect),
            }
        }
        self.setup
            .guarded()
            .for_each(|service| guard::announce(self, node, service));
    }
}

impl Node {
    pub(crate) fn is_connected(&self) -> bool {
        self.agent.is_some() && !self.is_cut_off
    }

    pub(crate) fn report(&self) -> Option<set::Report> {
        Some(self.agent.as_ref()?.planner.set(0))
    }
}

pub(crate) fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

const MAX_STEPS: u64 = 200_000;
const SHOWN_LINES: usize = 40;
