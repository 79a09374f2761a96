//! A second set of the service: a certificate with a probe, and its executor.

use holdfast_plan::set::{
    Built, Effect, Event, Files, Inspection, Load, Memory, Offer, Opened, Origin, Outcome, SLOTS,
    Source, Stored, Task, Written,
};

use crate::{
    files::{Content, Flaw, digest},
    process, tasks,
    world::{NAMES, World, seconds},
};

/// What an agent keeps on its disk.
#[derive(Default)]
pub(crate) struct Record {
    memory: Memory,
    installed: Option<Version>,
    cache: Option<Version>,
    shelf: [Option<Version>; SLOTS],
    /// The number of the running task.
    task: u64,
}

type Version = (Files, Content);

impl Record {
    pub(crate) fn content(&self) -> Content {
        self.installed.map_or(FIRST, |(_, content)| content)
    }

    fn shelved(&self) -> Event {
        let stored = |it: Option<Version>| it.map_or(Stored::Empty, |it| Stored::Files(it.0));
        Event::Shelved(Box::new(self.shelf.map(stored)))
    }
}

pub(crate) fn renew(world: &mut World, flaw: Flaw) {
    if world.setup.has_certificate {
        let content = world.content(flaw);
        world.note("store", format!("has the certificate {content:?}"));
        world.cluster.revision += 1;
        world.certificates.push((world.cluster.revision, content));
        (0..3).for_each(|node| tell(world, node, Event::Changed));
    }
}

pub(crate) fn open(world: &mut World, node: usize) {
    let record = &world.nodes[node].certificate;
    let shelved = record.shelved();
    let opened = Opened {
        memory: record.memory.clone(),
        installed: record.installed.map(|(files, _)| files),
        asks_restart: false,
    };
    tell(world, node, Event::Opened(opened));
    tell(world, node, shelved);
}

pub(crate) fn tell(world: &mut World, node: usize, event: Event) {
    if world.setup.has_certificate {
        world.tell(node, holdfast_plan::Event::Set(1, event));
    }
}

pub(crate) fn execute(world: &mut World, node: usize, effect: Effect) {
    match effect {
        Effect::Save(memory) => world.nodes[node].certificate.memory = memory,
        Effect::Run(task) => begin(world, node, task),
        Effect::Abort => {
            world.nodes[node].certificate.task = 0;
            tell(world, node, Event::Done(Outcome::Aborted));
        }
        Effect::Observe => world.after_on(node, seconds(0.01), move |world| {
            let observation = process::observe(world, node, 1);
            tell(world, node, Event::Observed(observation));
        }),
        Effect::Log(line) => world.note(NAMES[node], line),
    }
}

fn begin(world: &mut World, node: usize, task: Task) {
    let number = world.unique();
    world.nodes[node].certificate.task = number;
    let is_stop = task == Task::Stop;
    let finish = move |world: &mut World| {
        let machine = &world.nodes[node];
        if machine.certificate.task == number && machine.agent.is_some() {
            let outcome = complete(world, node, &task);
            tell(world, node, Event::Done(outcome));
        }
    };
    if is_stop {
        process::stop(world, node, 0, finish);
    } else {
        world.after_on(node, seconds(0.01), finish);
    }
}

fn complete(world: &mut World, node: usize, task: &Task) -> Outcome {
    let at = |revision: u64| {
        let mut versions = world.certificates.iter().rev();
        let (since, content) = *versions.find(|(since, _)| *since <= revision).unwrap();
        let files = Files {
            digest: digest(content),
            since,
            revision,
            ..Files::default()
        };
        (files, content)
    };
    let machine = &mut world.nodes[node];
    let record = &mut machine.certificate;
    match *task {
        Task::Build => {
            if !machine.is_cut_off {
                record.cache = Some(at(world.cluster.revision));
            }
            return Outcome::Built(Offer::Files(Built {
                files: record.cache.unwrap().0,
                is_confirmed: !machine.is_cut_off,
                ..Built::default()
            }));
        }
        Task::Inspect => return Outcome::Inspected(Inspection::default()),
        Task::Install(source, _) => return install(world, node, source),
        Task::Reload => return tasks::reload(world, node),
        Task::Start => return tasks::start(world, node),
        Task::Probe if machine.processes[0].certificate != Some(record.content()) => {
            return Outcome::Refused("it has another".to_owned());
        }
        Task::Identify(..) | Task::Keep(_, Origin::History(..)) if machine.is_cut_off => {
            return Outcome::Failed("no server answers".to_owned());
        }
        Task::Identify(revision, _) => return Outcome::Identified(at(revision).0.digest),
        Task::Keep(slot, Origin::Installed) => record.shelf[slot] = record.installed,
        Task::Keep(slot, Origin::History(revision, _)) => record.shelf[slot] = Some(at(revision)),
        Task::Discard(slot) => record.shelf[slot] = None,
        Task::Stop | Task::Probe => return Outcome::Succeeded,
        _ => unreachable!("{task:?}"),
    }
    let shelved = record.shelved();
    tell(world, node, shelved);
    Outcome::Succeeded
}

fn install(world: &mut World, node: usize, source: Source) -> Outcome {
    let record = &mut world.nodes[node].certificate;
    record.installed = match source {
        Source::Newest => record.cache,
        Source::Kept(slot) => record.shelf[slot],
    };
    if record.memory.load != Load::Restarting {
        record.memory.load = Load::Pending;
    }
    let line = format!("installs the certificate {:?}", record.content());
    world.nodes[node].certified_at = world.now;
    world.note(NAMES[node], line);
    Outcome::Installed(Written::default())
}

pub(crate) const FIRST: Content = Content {
    id: 0,
    flaw: Flaw::None,
};
