//! The executor of a set: each task takes some time, and then changes the disk or the store at once.

use std::time::Duration;

use holdfast_plan::set::{
    Built, Digest, Edit, EditKind, Effect, Event, Files, Inspection, Label, Load, Memory, Offer,
    Opened, Origin, Outcome, Packages, Publication, Purpose, SLOTS, Search, Slot, Source, Stored,
    Task, Written,
};

use crate::{
    cluster,
    files::{Content, Manifest, PATHS, Tree, differences, hash, show},
    innocent, process, properties, secrets,
    setup::{Check, Reload},
    world::{NAMES, World, seconds},
};

/// What an agent keeps on its disk.
#[derive(Default)]
pub(crate) struct Record {
    memory: Memory,
    pub(crate) installed: Option<(Files, Manifest)>,
    pub(crate) shelf: [Option<(Files, Manifest)>; SLOTS],
    /// The newest files that its cache has.
    cache: Option<(Files, Manifest)>,
    /// The paths that were changed since the service last accepted its files.
    changed: [bool; 3],
    /// The last request for a restart that the service has followed.
    restart: u32,
    aside: Edits,
    /// What a change has last replaced, with the files before that change.
    replaced: Option<(Digest, Edits)>,
}

type Edits = Vec<(usize, Option<Content>)>;

impl Record {
    pub(crate) fn opened(&self) -> Opened {
        Opened {
            memory: self.memory.clone(),
            installed: self.installed.map(|(files, _)| Files {
                since: files.revision,
                secret: None,
                is_staged: false,
                ..files
            }),
            asks_restart: self.manifest().restart != self.restart,
        }
    }

    pub(crate) fn manifest(&self) -> Manifest {
        self.installed
            .map(|(_, manifest)| manifest)
            .unwrap_or_default()
    }

    pub(crate) fn proven(&self) -> Option<Tree> {
        let mut kept = self.memory.kept.iter();
        let (slot, _) = kept.find(|(_, label)| *label == Label::Proven)?;
        Some(self.shelf[*slot]?.1.tree)
    }

    pub(crate) fn is_at_rest(&self) -> bool {
        matches!(self.memory.search, Search::Settled | Search::Rejected(..))
    }

    fn save(&mut self, memory: Memory) {
        let kind = &memory.edits.kind;
        self.aside.retain(|(path, _)| kind.returns(PATHS[*path]));
        if self.memory.edits.kind == EditKind::Drafts && *kind != EditKind::Drafts {
            self.replaced = None;
        }
        if let Load::Done(evidence) = memory.load {
            self.restart = self.manifest().restart;
            if evidence.is_acceptance() {
                self.changed = [false; 3];
            }
        }
        self.memory = memory;
    }
}

pub(crate) fn execute(world: &mut World, node: usize, effect: Effect) {
    match effect {
        Effect::Save(memory) => {
            world.nodes[node].agent.as_mut().unwrap().unsaved = Some(memory);
            save(world, node);
        }
        Effect::Run(task) => begin(world, node, task),
        Effect::Abort => {
            world.nodes[node].agent.as_mut().unwrap().task = 0;
            let aborted = Event::Done(Outcome::Aborted);
            world.after_on(node, seconds(0.001), move |world| {
                world.tell_set(node, aborted)
            });
        }
        Effect::Observe => world.after_on(node, seconds(0.01), move |world| {
            let observation = process::observe(world, node, 0);
            world.tell_set(node, Event::Observed(observation));
        }),
        Effect::Log(line) => world.note(NAMES[node], line),
    }
}

/// Writes the memory of an agent, unless its disk is full.
pub(crate) fn save(world: &mut World, node: usize) {
    let machine = &mut world.nodes[node];
    let agent = machine.agent.as_mut().filter(|_| !machine.is_full);
    if let Some(memory) = agent.and_then(|it| it.unsaved.take()) {
        let before = machine.record.proven();
        machine.record.save(memory);
        if let Some(proven) = machine.record.proven().filter(|it| before != Some(*it)) {
            world.note(NAMES[node], format!("takes {} as proven", show(&proven)));
            properties::check_proof(world, &proven, before.is_none());
        }
    }
}

fn begin(world: &mut World, node: usize, task: Task) {
    let number = world.unique();
    world.nodes[node].agent.as_mut().unwrap().task = number;
    let is_running = move |world: &World| {
        world.nodes[node]
            .agent
            .as_ref()
            .is_some_and(|it| it.task == number)
    };
    if task == Task::Stop {
        return process::stop(world, node, 0, move |world| {
            if is_running(world) {
                world.tell_set(node, Event::Done(Outcome::Succeeded));
            }
        });
    }
    world.after_on(node, duration(world, node, &task), move |world| {
        if is_running(world) {
            let outcome = complete(world, node, task);
            world.tell_set(node, Event::Done(outcome));
        }
    });
}

fn duration(world: &World, node: usize, task: &Task) -> Duration {
    seconds(match task {
        Task::Vet(_) | Task::Check { .. } if world.nodes[node].has_slow_check => 25.0,
        Task::Publish(_) | Task::Identify(..) if world.nodes[node].is_cut_off => 3.0,
        _ => 0.01,
    })
}

fn complete(world: &mut World, node: usize, task: Task) -> Outcome {
    let machine = &world.nodes[node];
    let writes = matches!(
        task,
        Task::Install(..) | Task::SetAside(_) | Task::BringBack
    );
    if machine.is_full && writes {
        return Outcome::Failed("the disk is full".to_owned());
    }
    let verdict = |is_valid: bool| {
        if is_valid {
            Outcome::Succeeded
        } else {
            Outcome::Refused("the check failed".to_owned())
        }
    };
    match task {
        Task::Build => Outcome::Built(build(world, node)),
        Task::Inspect => Outcome::Inspected(inspect(world, node)),
        Task::Check { .. }
            if world.setup.check == Check::NeedsService && !machine.processes[0].runs() =>
        {
            verdict(false)
        }
        Task::Vet(source) => verdict(
            files(world, node, source).is_some_and(|(_, it)| process::is_valid(machine, &it.tree)),
        ),
        Task::Check { .. } => verdict(process::is_valid(machine, &machine.disk)),
        Task::Install(source, purpose) => install(world, node, source, purpose),
        Task::Reload => reload(world, node),
        Task::Reinstall => reinstall(world, node),
        Task::Start => start(world, node),
        Task::Keep(slot, origin) => keep(world, node, slot, origin),
        Task::Discard(slot) => {
            world.nodes[node].record.shelf[slot] = None;
            report_shelf(world, node);
            Outcome::Succeeded
        }
        Task::Identify(..) | Task::Publish(_) if machine.is_cut_off => {
            Outcome::Failed("no server answers".to_owned())
        }
        Task::Identify(revision, _) => Outcome::Identified(world.cluster.at(revision).digest()),
        Task::Publish(publication) => publish(world, node, &publication),
        Task::SetAside(paths) => set_aside(world, node, &paths),
        Task::BringBack => bring_back(world, node),
        Task::Stop | Task::Remove | Task::Probe => unreachable!("{task:?}"),
    }
}

fn build(world: &mut World, node: usize) -> Offer {
    if world.nodes[node].agent.as_ref().unwrap().newest.is_none() {
        report_shelf(world, node);
    }
    let (since, manifest) = world.cluster.staged.unwrap_or(world.cluster.newest());
    let mut files = describe(world, &manifest, since, world.cluster.revision);
    let machine = &mut world.nodes[node];
    if !machine.is_cut_off {
        files.is_staged = world.cluster.staged.is_some();
        machine.record.cache = Some((files, manifest));
    }
    let (files, manifest) = machine.record.cache.unwrap();
    machine.agent.as_mut().unwrap().newest = Some((files, manifest));
    let installed = machine.record.manifest();
    let is_saved = |path: usize| manifest.captured_by[path].is_some();
    Offer::Files(Built {
        files,
        is_confirmed: !machine.is_cut_off,
        is_save: manifest.restart == installed.restart
            && differences(installed.tree, manifest.tree).all(is_saved),
        ..Built::default()
    })
}

fn inspect(world: &mut World, node: usize) -> Inspection {
    let machine = &mut world.nodes[node];
    machine.agent.as_mut().unwrap().inspected = machine.disk;
    let Some((_, installed)) = machine.record.installed else {
        return Inspection::default();
    };
    let mut paths = differences(installed.tree, machine.disk);
    if !world.setup.is_app() {
        let damage = paths
            .next()
            .map(|path| format!("{} was edited", PATHS[path]));
        return Inspection {
            damage,
            ..Inspection::default()
        };
    }
    let edit = |path: usize| Edit {
        path: PATHS[path].to_owned(),
        version: hash(machine.disk[path]),
        precedes_packages: machine.written_at[path] <= machine.packaged_at,
        doubt: None,
    };
    Inspection {
        damage: None,
        edits: paths.map(edit).collect(),
        packages: match machine.packaged_at {
            end if end > world.now => Packages::Running,
            end => Packages::Idle(hash(end.0)),
        },
    }
}

fn files(world: &World, node: usize, source: Source) -> Option<(Files, Manifest)> {
    let machine = &world.nodes[node];
    match source {
        Source::Newest => machine.agent.as_ref().unwrap().newest,
        Source::Kept(slot) => machine.record.shelf[slot],
    }
}

fn install(world: &mut World, node: usize, source: Source, purpose: Purpose) -> Outcome {
    let Some((files, next)) = files(world, node, source) else {
        return Outcome::Refused("they are gone".to_owned());
    };
    secrets::check_installation(world, node, source, &next.tree);
    let before = world.nodes[node].record.installed;
    let disk = world.nodes[node].disk;
    let base = before.map(|(_, manifest)| manifest);
    let keeps_edits = world.setup.is_app();
    let follows_store = matches!(purpose, Purpose::Change | Purpose::Follow);
    let mut was_in_place = world.setup.is_app() && follows_store;
    let mut changed = world.nodes[node].record.changed;
    let mut replaced = Edits::new();
    let is_push = base.is_some_and(|base| {
        differences(base.tree, next.tree).any(|path| next.captured_by[path].is_none())
    });
    for path in 0..PATHS.len() {
        let is_edited = base.is_some_and(|base| base.tree[path] != disk[path]);
        let is_changed = base.is_none_or(|base| base.tree[path] != next.tree[path]);
        let is_own = next.captured_by[path] == Some(node) && follows_store;
        changed[path] = if is_changed {
            !is_own || is_push
        } else {
            changed[path] && !is_edited
        };
        was_in_place &= !is_changed || base.is_none() || next.captured_by[path].is_some();
        if disk[path] == next.tree[path] || (is_edited && keeps_edits && (!is_changed || is_own)) {
            continue;
        }
        let saver = base.and_then(|base| base.captured_by[path]);
        let is_save = saver.is_some_and(|saver| saver == node || world.setup.has_failover);
        let is_stored = world
            .cluster
            .history
            .iter()
            .any(|(_, it)| it.tree[path] == disk[path]);
        if is_edited || !is_stored || (purpose == Purpose::Return && is_save) {
            world.nodes[node].copies.extend(disk[path]);
        }
        replaced.extend(is_edited.then_some((path, disk[path])));
        was_in_place = false;
        world.write(node, path, next.tree[path]);
    }
    if purpose == Purpose::Search {
        world.nodes[node].record.aside.extend(&replaced);
        innocent::check_step_back(world, node);
    }
    let earlier = &mut world.nodes[node].record.replaced;
    if matches!(purpose, Purpose::Change | Purpose::Advance) {
        earlier.take_if(|(digest, _)| base.is_some_and(|base| base.digest() == *digest));
        if world.setup.is_app() && !replaced.is_empty() {
            *earlier = base.map(|base| (base.digest(), replaced));
        }
    } else if purpose != Purpose::Retry
        && let Some((_, edits)) = earlier.take_if(|(digest, _)| *digest == next.digest())
    {
        restore(world, node, &next.tree, edits);
        differences(next.tree, world.nodes[node].disk).for_each(|path| changed[path] = false);
    }
    world.note(
        NAMES[node],
        format!("installs {} ({purpose:?})", show(&next.tree)),
    );
    world.oracle.note_activity(world.now);
    let machine = &mut world.nodes[node];
    let record = &mut machine.record;

    record.installed = Some((files, next));
    record.changed = changed;
    if record.memory.load != Load::Restarting {
        record.memory.load = Load::Pending;
    }
    Outcome::Installed(Written {
        was_in_place,
        leaves_edits: machine.disk != next.tree,
        asks_restart: record.restart != next.restart,
        echoes: 0,
    })
}

pub(crate) fn start(world: &mut World, node: usize) -> Outcome {
    process::kill(world, node, 0);
    process::start(world, node, 0);
    Outcome::Succeeded
}

pub(crate) fn reload(world: &mut World, node: usize) -> Outcome {
    let runs = world.nodes[node].processes[0].runs();
    if world.setup.services == 1 && (world.setup.reload == Reload::Impossible || !runs) {
        return Outcome::CannotReload;
    }
    world.note(NAMES[node], "reloads");
    (0..world.setup.services).for_each(|service| process::reload(world, node, service));
    Outcome::Succeeded
}

fn reinstall(world: &mut World, node: usize) -> Outcome {
    let installed = world.nodes[node].record.manifest();
    let changed = world.nodes[node].record.changed;
    for path in differences(installed.tree, world.nodes[node].disk) {
        if changed[path] {
            world.note(NAMES[node], format!("installs {} again", PATHS[path]));
            let machine = &mut world.nodes[node];
            machine.copies.extend(machine.disk[path]);
            world.write(node, path, installed.tree[path]);
        }
    }
    Outcome::Succeeded
}

fn keep(world: &mut World, node: usize, slot: Slot, origin: Origin) -> Outcome {
    let machine = &world.nodes[node];
    let kept = match origin {
        Origin::Installed => machine.record.installed,
        Origin::History(..) if machine.is_cut_off => None,
        Origin::History(revision, _) => {
            let manifest = world.cluster.at(revision);
            Some((describe(world, &manifest, revision, revision), manifest))
        }
    };
    let Some((mut files, manifest)) = kept else {
        return Outcome::Failed("they are not available".to_owned());
    };
    let newest = machine.agent.as_ref().unwrap().newest;
    if let (Origin::Installed, Some((newest, _))) =
        (origin, newest.filter(|(it, _)| it.digest == files.digest))
    {
        files = newest;
    }
    world.nodes[node].record.shelf[slot] = Some((files, manifest));
    report_shelf(world, node);
    Outcome::Succeeded
}

pub(crate) fn report_shelf(world: &mut World, node: usize) {
    let stored = |slot: Option<(Files, Manifest)>| {
        slot.map_or(Stored::Empty, |(files, _)| Stored::Files(files))
    };
    world.tell_set(
        node,
        Event::Shelved(Box::new(world.nodes[node].record.shelf.map(stored))),
    );
}

fn publish(world: &mut World, node: usize, publication: &Publication) -> Outcome {
    let holder = world
        .cluster
        .services
        .first()
        .and_then(|it| it.holder.as_ref());
    if publication.fence.as_ref().map(|(_, token)| *token) != holder.map(|it| it.token) {
        return Outcome::Failed("another node holds the service".to_owned());
    }
    if world.cluster.staged.is_some() && !publication.is_last {
        return Outcome::Failed("another change is being tried".to_owned());
    }
    let (written, stored) = world.cluster.newest();
    let machine = &world.nodes[node];
    let base = machine.record.manifest();
    let found = machine.agent.as_ref().unwrap().inspected;
    let mut next = match publication.instead_of {
        Some(rejected) if written <= rejected => base,
        _ => stored,
    };
    let mut outcome = Outcome::Succeeded;
    for path in publication.paths.iter().map(|path| position(path)) {
        if next.tree[path] == base.tree[path] || next.captured_by[path] == Some(node) {
            next.tree[path] = found[path];
            next.captured_by[path] = Some(node);
            properties::check_capture(world, node, found[path]);
        } else if next.tree[path] != found[path] {
            outcome = Outcome::Refused("someone else has changed it".to_owned());
        }
    }
    if next.digest() != stored.digest() {
        world.note(
            NAMES[node],
            format!("captures {}", publication.paths.join(", ")),
        );
        world.oracle.note_activity(world.now);
        innocent::check_capture(world, &next.tree);
        cluster::publish(world, next);
    }
    outcome
}

fn set_aside(world: &mut World, node: usize, paths: &[String]) -> Outcome {
    world.note(NAMES[node], format!("sets aside {}", paths.join(", ")));
    world.oracle.note_activity(world.now);
    for path in paths.iter().map(|path| position(path)) {
        let machine = &mut world.nodes[node];
        machine.copies.extend(machine.disk[path]);
        machine.record.aside.push((path, machine.disk[path]));
        let installed = machine.record.manifest().tree[path];
        world.write(node, path, installed);
    }
    Outcome::Succeeded
}

fn bring_back(world: &mut World, node: usize) -> Outcome {
    world.note(NAMES[node], "brings back its edits");
    let record = &mut world.nodes[node].record;
    let (installed, edits) = (record.manifest().tree, std::mem::take(&mut record.aside));
    restore(world, node, &installed, edits);
    Outcome::Succeeded
}

fn restore(world: &mut World, node: usize, installed: &Tree, edits: Edits) {
    for (path, content) in edits {
        if world.nodes[node].disk[path] == installed[path] {
            world.nodes[node].record.changed[path] = false;
            world.write(node, path, content);
        }
    }
}

fn describe(world: &World, manifest: &Manifest, since: u64, revision: u64) -> Files {
    Files {
        digest: manifest.digest(),
        since,
        revision,
        secret: secrets::revision(world, since),
        ..Files::default()
    }
}

fn position(path: &str) -> usize {
    PATHS.iter().position(|it| *it == path).unwrap()
}
