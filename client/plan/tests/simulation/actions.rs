//! What people do.

use std::time::Duration;

use holdfast_plan::{Time, set};
use rand::{RngExt as _, seq::IndexedRandom as _};

use crate::{
    certificate, cluster, faults,
    files::{Flaw, MAIN, Manifest, PATHS, SITE, STATE, differences},
    guard, process, properties, secrets,
    world::{NAMES, Node, Package, World, seconds},
};

pub(crate) type Action = fn(&mut World, usize);

/// Plans a few actions, with pauses from a moment to more than a trial. Returns when the history ends.
pub(crate) fn plan(world: &mut World) -> Time {
    let people: [Action; 15] = [
        renew,
        push_with_trial,
        good_push,
        push_beside_an_edit,
        bad_push,
        bad_push,
        bad_push,
        two_pushes,
        revert_beside_a_broken_edit,
        rollback,
        save,
        save,
        edit,
        push_or_discard,
        change_package,
    ];
    let mut time = seconds(60.0);
    let mut restored_at = time;
    if world.random.random_bool(0.1) {
        let delay = seconds(world.random.random_range(60.0..900.0));
        restored_at += delay;
        world.after(time, move |world| faults::back_up(world, delay));
    }
    for _ in 0..world.random.random_range(2..9) {
        let actions = if world.random.random_bool(0.6) {
            &people[..]
        } else {
            &faults::ALL[..]
        };
        let action = *actions.choose(&mut world.random).unwrap();
        schedule(world, time, action);
        let pause = *[0.02, 1.0, 8.0, 60.0, 200.0, 200.0, 650.0]
            .choose(&mut world.random)
            .unwrap();
        time += seconds(pause * world.random.random_range(1.0..1.2));
    }
    Time(time.max(restored_at) + faults::LONGEST + properties::TIME_TO_CALM + seconds(120.0))
}

pub(crate) fn schedule(world: &mut World, time: Duration, action: Action) {
    let node = world.random.random_range(0..3);
    world.after(time, move |world| {
        let node = preferably_active(world, node);
        let expectation = properties::expect_push(world);
        world.oracle.note_disturbance(world.now);
        world.oracle.before_push = expectation;
        action(world, node);
        world.oracle.before_push = None;
    });
}

/// Most things happen where the service runs.
fn preferably_active(world: &mut World, node: usize) -> usize {
    let active = world.cluster.services.first().and_then(|it| it.active());
    let active = NAMES.iter().position(|name| Some(*name) == active);
    active.filter(|_| world.random.random()).unwrap_or(node)
}

pub(crate) fn good_push(world: &mut World, _: usize) {
    push_one(world, Flaw::None);
}

pub(crate) fn bad_push(world: &mut World, _: usize) {
    let flaws = [Flaw::Typo, Flaw::Typo, Flaw::Late, Flaw::Hang, Flaw::Fatal];
    let flaw = *flaws.choose(&mut world.random).unwrap();
    push_one(world, flaw);
}

fn renew(world: &mut World, _: usize) {
    let flaw = *[Flaw::None, Flaw::None, Flaw::Fatal]
        .choose(&mut world.random)
        .unwrap();
    certificate::renew(world, flaw);
}

fn push_with_trial(world: &mut World, _: usize) {
    let flaw = *[Flaw::None, Flaw::Typo, Flaw::Late]
        .choose(&mut world.random)
        .unwrap();
    let (_, mut manifest) = world.cluster.newest();
    manifest.tree[SITE] = Some(world.content(flaw));
    begin_trial(world, manifest);
}

/// The files are published after a minute, unless a node reports a failure.
pub(crate) fn begin_trial(world: &mut World, mut manifest: Manifest) {
    manifest.captured_by[SITE] = None;
    cluster::stage(world, Some(manifest));
    for second in 1..=60 {
        world.after(Duration::from_secs(second), move |world| {
            if world.cluster.staged.is_none_or(|(_, it)| it != manifest) {
                return;
            }
            let has_failed = |it: set::Report| {
                it.problem.is_some() || matches!(it.health, Some(set::Health::Unhealthy(_)))
            };
            if world.nodes.iter().filter_map(Node::report).any(has_failed) {
                cluster::stage(world, None);
            } else if second == 60 {
                world.oracle.note_disturbance(world.now);
                push(world, "publishes the trial", manifest);
            }
        });
    }
}

fn push_beside_an_edit(world: &mut World, node: usize) {
    write_edit(world, node, Flaw::None);
    if let Some(before) = &mut world.oracle.before_push {
        before.disks[node] = world.nodes[node].disk;
    }
    good_push(world, node);
}

fn two_pushes(world: &mut World, node: usize) {
    world.oracle.before_push = None;
    bad_push(world, node);
    good_push(world, node);
}

/// As after a trial that has failed.
fn revert_beside_a_broken_edit(world: &mut World, node: usize) {
    if world.oracle.before_push.take().is_some() {
        properties::follow_revert(world, node);
    }
    write_edit(world, node, Flaw::Typo);
    push_one(world, Flaw::Typo);
    let delay = seconds(world.random.random_range(0.0..3.0));
    world.after(delay, move |world| rollback(world, node));
}

/// A good push corrects a flawed file, if there is one.
fn push_one(world: &mut World, flaw: Flaw) {
    let (_, mut manifest) = world.cluster.newest();
    let is_flawed = |path: &usize| manifest.tree[*path].is_none_or(|it| it.flaw != Flaw::None);
    let flawed = (0..PATHS.len())
        .find(is_flawed)
        .filter(|_| flaw == Flaw::None && world.random.random());
    let path = flawed.unwrap_or_else(|| world.random.random_range(0..PATHS.len()));
    manifest.tree[path] = Some(world.content(flaw));
    if world.setup.is_app() && world.random.random_bool(0.2) {
        manifest.restart += 1;
    }
    push(world, "pushes", manifest);
    properties::follow_push(world, path, manifest.tree);
}

pub(crate) fn rollback(world: &mut World, _: usize) {
    let (_, stored) = world.cluster.newest();
    if let [.., (_, earlier), _] = world.cluster.history[..] {
        push(
            world,
            "rolls back",
            Manifest {
                tree: earlier.tree,
                ..stored
            },
        );
    }
}

pub(crate) fn push(world: &mut World, what: &str, mut manifest: Manifest) {
    let (_, stored) = world.cluster.newest();
    let restart = if manifest.restart == stored.restart {
        ""
    } else {
        " with --restart"
    };
    world.note("person", format!("{what}{restart}"));
    for path in differences(stored.tree, manifest.tree) {
        manifest.captured_by[path] = None;
        world.oracle.pushed[path] = manifest.tree[path];
        world.oracle.note_overwritten(stored.tree[path]);
        world.oracle.note_decision(manifest.tree[path]);
    }
    secrets::note_push(world);
    cluster::publish(world, manifest);
}

pub(crate) fn save(world: &mut World, node: usize) {
    if world.setup.captures() && world.nodes[node].processes[0].answers() {
        let path = *[MAIN, STATE, STATE].choose(&mut world.random).unwrap();
        process::save(world, node, path);
    }
}

fn edit(world: &mut World, node: usize) {
    let flaw = *[Flaw::None, Flaw::Typo].choose(&mut world.random).unwrap();
    write_edit(world, node, flaw);
}

/// With capture, an edit beside the service would count as its save.
fn write_edit(world: &mut World, node: usize, flaw: Flaw) {
    let is_captured = world.setup.captures()
        && (!world.setup.has_failover || world.nodes[node].processes[0].runs());
    if world.nodes[node].is_off || is_captured || !world.setup.is_app() {
        return;
    }
    let content = world.content(flaw);
    let path = world.random.random_range(1..PATHS.len());
    world.note("person", format!("writes {content:?} on {}", NAMES[node]));
    world
        .oracle
        .note_save(content, world.nodes[node].disk[path]);
    world.write(node, path, Some(content));
}

fn push_or_discard(world: &mut World, _: usize) {
    let has_edits =
        |node: &usize| world.nodes[*node].disk != world.nodes[*node].record.manifest().tree;
    let Some(node) = (0..3)
        .filter(|node| world.nodes[*node].is_connected())
        .find(has_edits)
    else {
        return;
    };
    let installed = world.nodes[node].record.manifest();
    let disk = world.nodes[node].disk;
    if world.random.random() {
        let (_, mut manifest) = world.cluster.newest();
        differences(installed.tree, disk).for_each(|path| manifest.tree[path] = disk[path]);
        return push(
            world,
            &format!("pushes the edits of {}", NAMES[node]),
            manifest,
        );
    }
    world.note("person", format!("discards the edits of {}", NAMES[node]));
    for path in differences(installed.tree, disk) {
        world.oracle.note_decision(disk[path]);
        world.write(node, path, installed.tree[path]);
    }
    if !world.setup.has_failover && !world.nodes[node].processes[0].runs() {
        process::start(world, node, 0);
    }
}

/// The package manager writes `main`, and restarts or stops the service.
fn change_package(world: &mut World, node: usize) {
    if world.nodes[node].is_off
        || !world.setup.is_app()
        || world.nodes[node].package != Package::Installed
    {
        return;
    }
    let package = *[Package::Upgraded, Package::Purged]
        .choose(&mut world.random)
        .unwrap();
    world.note("person", format!("{} is {package:?}", NAMES[node]));
    world.nodes[node].packaged_at = world.now + world.setup.stop_time + seconds(2.0);
    let main = (package == Package::Upgraded).then(|| world.content(Flaw::NewFormat));
    let was_running = world.nodes[node].processes[0].runs();
    process::stop(world, node, 0, move |world| {
        world.nodes[node].package = package;
        world.oracle.note_overwritten(world.nodes[node].disk[MAIN]);
        world.oracle.note_package(main);
        world.write(node, MAIN, main);
        if !world.setup.has_failover {
            return process::start(world, node, 0);
        }
        guard::report_setup(world, node, 0);
        if was_running {
            let why = "the package manager has stopped it".to_owned();
            let process = holdfast_plan::service::Process::Interrupted(why);
            world.tell_service(node, 0, holdfast_plan::service::Event::Process(process));
        }
    });
}
