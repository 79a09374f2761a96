//! The service itself: what it does with its files when it starts, reloads and stops.

use holdfast_plan::{Time, set};

use crate::{
    drafts, faults,
    files::{Content, Flaw, MAIN, STATE, Tree, has, show},
    guard, secrets,
    setup::{Reload, SERVICES},
    world::{NAMES, Node, Package, World, seconds},
};

#[derive(Default)]
pub(crate) struct Process {
    pub(crate) state: State,
    /// The settings in its memory.
    pub(crate) loaded: Tree,
    pub(crate) certificate: Option<Content>,
    /// Differs with each start.
    pub(crate) run: u64,
    pub(crate) started_at: Time,
    /// Differs with each start and reload.
    load: u64,
    /// For each set: an earlier run that has ended, and that systemd has restarted before the set saw it.
    pub(crate) unseen_end: [Option<u64>; 2],
    /// The restarts by systemd since the last other start.
    restarts: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Stopped,
    Starting,
    Serving,
    Stopping,
    Ended,
}

/// What the service depends on, besides its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Database {
    Up,
    /// The service runs, but fails its health check.
    Busy,
    /// It also ends at each start.
    Down,
}

impl Process {
    pub(crate) fn runs(&self) -> bool {
        matches!(self.state, State::Starting | State::Serving)
    }

    pub(crate) fn answers(&self) -> bool {
        self.state == State::Serving && !has(&self.loaded, Flaw::Hang)
    }
}

/// Whether the check accepts these files on a node.
pub(crate) fn is_valid(node: &Node, tree: &Tree) -> bool {
    let is_new = tree[MAIN].is_some_and(|main| main.flaw == Flaw::NewFormat);
    let fits = match node.package {
        Package::Installed => !is_new,
        Package::Upgraded => is_new,
        Package::Purged => false,
    };
    fits && tree[MAIN].is_some() && !has(tree, Flaw::Typo)
}

pub(crate) fn can_load(node: &Node, tree: &Tree) -> bool {
    is_valid(node, tree) && !has(tree, Flaw::Fatal)
}

/// Whether the service keeps answering with these files on a node.
pub(crate) fn is_good(node: &Node, tree: &Tree) -> bool {
    can_load(node, tree) && !has(tree, Flaw::Late) && !has(tree, Flaw::Hang)
}

pub(crate) fn start(world: &mut World, node: usize, service: usize) {
    let process = &mut world.nodes[node].processes[service];
    process.restarts = 0;
    process.unseen_end = [None; 2];
    launch(world, node, service);
}

fn launch(world: &mut World, node: usize, service: usize) {
    let machine = &world.nodes[node];
    if machine.is_off || machine.package == Package::Purged || machine.processes[service].runs() {
        return;
    }
    let is_alive =
        |it: &Node| it.processes[service].runs() || it.processes[service].state == State::Stopping;
    if world.setup.has_failover && world.nodes.iter().any(is_alive) {
        world.violate(
            "once",
            format!("{} starts a second {}", NAMES[node], SERVICES[service]),
        );
    }
    let run = world.unique();
    let now = world.now;
    let process = &mut world.nodes[node].processes[service];
    process.state = State::Starting;
    process.run = run;
    process.started_at = now;
    world.note(
        NAMES[node],
        format!(
            "{} starts with {}",
            SERVICES[service],
            show(&world.nodes[node].disk)
        ),
    );
    world.oracle.note_activity(now);
    faults::note_start(world, node);
    drafts::check_start(world, node);
    let is_unlucky = std::mem::take(&mut world.nodes[node].fails_next_start);
    if is_unlucky {
        world.oracle.note_disturbance(now);
        world.after(seconds(20.0), faults::start_units);
    }
    let machine = &world.nodes[node];
    world
        .oracle
        .starts
        .push((node, machine.disk, machine.certificate.content()));
    let can_start = accepts_disk(machine) && !is_unlucky && world.database != Database::Down;
    load(world, node, service, can_start);
    if can_start && world.setup.saves_when_it_starts {
        save(world, node, STATE);
    }
    world.after(world.setup.start_time, move |world| {
        let process = &mut world.nodes[node].processes[service];
        if process.run == run && process.state == State::Starting {
            process.state = State::Serving;
        }
    });
}

pub(crate) fn reload(world: &mut World, node: usize, service: usize) {
    let machine = &world.nodes[node];
    let is_loadable = accepts_disk(machine);
    let ignores = world.setup.reload == Reload::Lenient && !is_loadable;
    if machine.processes[service].runs() && !ignores {
        load(world, node, service, is_loadable);
    }
}

fn accepts_disk(node: &Node) -> bool {
    can_load(node, &node.disk) && node.certificate.content().flaw == Flaw::None
}

fn load(world: &mut World, node: usize, service: usize, is_loadable: bool) {
    let id = world.unique();
    secrets::note_load(world, node);
    let machine = &mut world.nodes[node];
    let tree = machine.disk;
    let process = &mut machine.processes[service];
    process.load = id;
    if is_loadable {
        process.loaded = tree;
        process.certificate = Some(machine.certificate.content());
    } else if process.state == State::Starting {
        process.state = State::Stopping;
    }
    if !is_loadable || has(&tree, Flaw::Late) {
        let delay = if is_loadable {
            seconds(45.0)
        } else {
            seconds(0.02)
        };
        world.after(delay, move |world| {
            let process = &world.nodes[node].processes[service];
            if process.load == id && !matches!(process.state, State::Stopped | State::Ended) {
                end(world, node, service);
            }
        });
    }
}

/// It ends by itself.
pub(crate) fn end(world: &mut World, node: usize, service: usize) {
    world.note(NAMES[node], format!("{} has ended", SERVICES[service]));
    world.oracle.note_activity(world.now);
    let process = &mut world.nodes[node].processes[service];
    process.state = State::Ended;
    let run = process.run;
    if world.setup.has_failover {
        return guard::report_end(world, node, service);
    }
    if world.setup.is_restarted && process.restarts < START_LIMIT {
        world.after(seconds(0.1), move |world| {
            let process = &mut world.nodes[node].processes[service];
            if process.run == run && process.state == State::Ended {
                process.restarts += 1;
                process.unseen_end = process.unseen_end.map(|it| it.or(Some(run)));
                launch(world, node, service);
            }
        });
    }
}

/// Ends it in an orderly way, and then calls `then`.
pub(crate) fn stop(
    world: &mut World,
    node: usize,
    service: usize,
    then: impl FnOnce(&mut World) + 'static,
) {
    let id = world.unique();
    let process = &mut world.nodes[node].processes[service];
    let was_serving = process.state == State::Serving;
    let run = process.run;
    let is_alive = process.runs() || process.state == State::Stopping;
    process.state = if is_alive {
        State::Stopping
    } else {
        State::Stopped
    };
    process.load = id;
    let delay = if is_alive {
        world.setup.stop_time
    } else {
        seconds(0.01)
    };
    world.after(delay, move |world| {
        let process = &mut world.nodes[node].processes[service];
        if process.run == run && process.state == State::Stopping {
            let loaded = process.loaded;
            process.state = State::Stopped;
            if was_serving && world.setup.saves_when_it_stops {
                save_all(world, node, loaded);
            }
        }
        then(world);
    });
}

pub(crate) fn kill(world: &mut World, node: usize, service: usize) {
    world.nodes[node].processes[service].state = State::Stopped;
}

/// Someone changes a setting in the running service.
pub(crate) fn save(world: &mut World, node: usize, path: usize) {
    let earlier = world.nodes[node].processes[0].loaded[path];
    // The setting is one line of the file.
    let content = world.content(earlier.map_or(Flaw::None, |it| it.flaw));
    world.oracle.origins.push((content, earlier));
    world.note(NAMES[node], format!("the service saves {content:?}"));
    world.nodes[node].processes[0].loaded[path] = Some(content);
    world
        .oracle
        .note_save(content, world.nodes[node].disk[path]);
    world.write(node, path, Some(content));
}

fn save_all(world: &mut World, node: usize, loaded: Tree) {
    for path in [MAIN, STATE] {
        if world.nodes[node].disk[path] != loaded[path] {
            world.note(
                NAMES[node],
                format!("the stop writes {:?}", loaded[path].unwrap()),
            );
            world
                .oracle
                .note_save_at_stop(loaded[path], world.nodes[node].disk[path]);
            world.write(node, path, loaded[path]);
        }
    }
}

/// What systemd and the health check say of a service without failover.
pub(crate) fn observe(world: &mut World, node: usize, set: usize) -> set::Observation {
    let machine = &mut world.nodes[node];
    let written_at = [
        *machine.written_at.iter().max().unwrap(),
        machine.certified_at,
    ][set];
    let process = &mut machine.processes[0];
    let ended = |run| set::Unit::Ended {
        run,
        why: "its unit has failed".to_owned(),
    };
    let unit = match (process.unseen_end[set].take(), process.state) {
        (_, State::Stopped) => set::Unit::Stopped,
        (Some(run), _) => ended(run),
        (_, State::Ended) => ended(process.run),
        (_, State::Stopping) => set::Unit::Changing,
        _ if process.started_at + seconds(1.0) > world.now => set::Unit::Changing,
        _ => set::Unit::Running {
            run: process.run,
            has_read_files: written_at <= process.started_at,
        },
    };
    set::Observation {
        unit: Some(unit),
        health: (set == 0).then(|| health(world, node, 0)),
    }
}

pub(crate) fn health(world: &World, node: usize, service: usize) -> Result<(), String> {
    (world.nodes[node].processes[service].answers() && world.database == Database::Up)
        .then_some(())
        .ok_or_else(|| "no answer".to_owned())
}

const START_LIMIT: u32 = 4;
