//! What people do, and what goes wrong.

use std::time::Duration;

use holdfast_model::service::Event;
use holdfast_plan::{Time, set};
use rand::{RngExt as _, seq::IndexedRandom as _};

use crate::{
    cluster::{self, Cluster},
    files::{Flaw, MAIN, Manifest, PATHS, STATE, differences},
    guard, process, properties,
    setup::Reload,
    tasks,
    world::{NAMES, Package, World, seconds},
};

type Action = fn(&mut World, usize);

/// Plans a few actions, with pauses from a moment to more than a trial. Returns when the history ends.
pub(crate) fn plan(world: &mut World) -> Time {
    let people: [Action; 13] = [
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
    let faults: [Action; 9] = [
        move_service,
        pause,
        crash_agent,
        crash_agent,
        lose_power,
        partition,
        fill_disk,
        slow_check,
        kill_service,
    ];
    let mut time = seconds(40.0);
    let mut restored_at = time;
    if world.random.random_bool(0.1) {
        let delay = seconds(world.random.random_range(60.0..900.0));
        restored_at += delay;
        world.after(time, move |world| back_up(world, delay));
    }
    for _ in 0..world.random.random_range(2..9) {
        let actions = if world.random.random_bool(0.6) {
            &people[..]
        } else {
            &faults[..]
        };
        let action = *actions.choose(&mut world.random).unwrap();
        let node = world.random.random_range(0..3);
        world.after(time, move |world| {
            let node = preferably_active(world, node);
            let expectation = properties::expect_push(world);
            world.oracle.note_disturbance(world.now);
            world.oracle.before_push = expectation;
            action(world, node);
            world.oracle.before_push = None;
        });
        let pause = *[0.02, 1.0, 8.0, 60.0, 200.0, 200.0, 650.0]
            .choose(&mut world.random)
            .unwrap();
        time += seconds(pause * world.random.random_range(1.0..1.2));
    }
    keep_leases(world);
    Time(time.max(restored_at) + LONGEST_FAULT + properties::TIME_TO_CALM + seconds(120.0))
}

/// Most things happen where the service runs.
fn preferably_active(world: &mut World, node: usize) -> usize {
    let active = world.cluster.services.first().and_then(|it| it.active());
    let active = NAMES.iter().position(|name| Some(*name) == active);
    active.filter(|_| world.random.random()).unwrap_or(node)
}

fn good_push(world: &mut World, _: usize) {
    push_one(world, Flaw::None);
}

fn bad_push(world: &mut World, _: usize) {
    // A check that passes files which a reload silently ignores would prove them. No rule can know better.
    let is_deceptive = world.setup.has_check && world.setup.reload == Reload::Lenient;
    let flaws = [Flaw::Typo, Flaw::Typo, Flaw::Late, Flaw::Hang, Flaw::Fatal];
    let flaw = *flaws[..5 - usize::from(is_deceptive)]
        .choose(&mut world.random)
        .unwrap();
    push_one(world, flaw);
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

fn rollback(world: &mut World, _: usize) {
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

fn push(world: &mut World, what: &str, mut manifest: Manifest) {
    let (_, stored) = world.cluster.newest();
    let restart = if manifest.restart == stored.restart {
        ""
    } else {
        " with --restart"
    };
    world.note("person", format!("{what}{restart}"));
    for path in differences(stored.tree, manifest.tree) {
        manifest.captured_by[path] = None;
        world.oracle.note_overwritten(stored.tree[path]);
        world.oracle.note_decision(manifest.tree[path]);
    }
    cluster::publish(world, manifest);
}

fn save(world: &mut World, node: usize) {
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

fn move_service(world: &mut World, node: usize) {
    let to = Some(NAMES[(node + 1) % 3].to_owned());
    let reason = String::new();
    if let Some(service) = world.setup.guarded().last() {
        cluster::record(world, service, &Event::Move { to, reason });
    }
}

fn pause(world: &mut World, _: usize) {
    if world.setup.has_failover {
        cluster::record(world, 0, &Event::Pause(String::new()));
        until_repair(world, |world| {
            cluster::record(world, 0, &Event::Resume);
        });
    }
}

/// It crashes in the middle of whatever comes next.
fn crash_agent(world: &mut World, node: usize) {
    world.nodes[node].crashes_after = Some(world.random.random_range(0..20));
    world.after(seconds(120.0), move |world| {
        world.nodes[node].crashes_after = None
    });
    let next: [Action; 3] = [good_push, bad_push, save];
    world.oracle.before_push = None;
    next.choose(&mut world.random).unwrap()(world, node);
}

fn lose_power(world: &mut World, node: usize) {
    if world.nodes[node].is_off {
        return;
    }
    world.note(NAMES[node], "loses its power");
    world.nodes[node].is_off = true;
    world.nodes[node].agent = None;
    for service in 0..world.setup.services {
        process::kill(world, node, service);
        world.nodes[node].candidacies[service].guard = None;
    }
    until_repair(world, move |world| {
        world.note(NAMES[node], "boots");
        world.boot(node);
    });
}

fn partition(world: &mut World, node: usize) {
    world.note(NAMES[node], "is cut off");
    world.nodes[node].is_cut_off = true;
    until_repair(world, move |world| {
        world.note(NAMES[node], "is connected");
        world.nodes[node].is_cut_off = false;
        world.tell_set(node, set::Event::Changed);
        world
            .setup
            .guarded()
            .for_each(|service| guard::read(world, node, service));
    });
}

fn fill_disk(world: &mut World, node: usize) {
    world.note(NAMES[node], "has a full disk");
    world.nodes[node].is_full = true;
    until_repair(world, move |world| {
        world.nodes[node].is_full = false;
        tasks::save(world, node);
    });
}

fn slow_check(world: &mut World, node: usize) {
    world.note(NAMES[node], "has a slow check");
    world.nodes[node].has_slow_check = true;
    until_repair(world, move |world| world.nodes[node].has_slow_check = false);
}

/// For a reason that has nothing to do with its files.
fn kill_service(world: &mut World, node: usize) {
    let is_restarted = world.setup.has_failover || world.setup.is_restarted;
    if is_restarted && world.nodes[node].processes[0].runs() {
        process::end(world, node, 0);
    }
}

fn back_up(world: &mut World, restore_after: Duration) {
    let backup = world.cluster.clone();
    world.after(restore_after, |world| restore(world, backup));
}

/// The restored cluster knows no lease, and continues with higher revisions.
fn restore(world: &mut World, backup: Cluster) {
    world.note("person", "restores a backup");
    world.oracle.note_disturbance(world.now);
    let revision = world.cluster.revision;
    let (_, manifest) = backup.newest();
    world.cluster = Cluster { revision, ..backup };
    cluster::publish(world, manifest);
    for node in 0..3 {
        let history = &world.cluster.history;
        let shelf = &mut world.nodes[node].record.shelf;
        for slot in shelf {
            slot.take_if(|(_, kept)| history.iter().all(|(_, it)| it.tree != kept.tree));
        }
        tasks::report_shelf(world, node);
        for service in world.setup.guarded() {
            process::kill(world, node, service);
            world.nodes[node].candidacies[service].leases.clear();
        }
    }
    for service in world.setup.guarded() {
        cluster::update(world, service, |record| {
            record.holder = None;
            record.state.is_paused = false;
            record.nodes.values_mut().for_each(|agent| *agent = None);
        });
    }
}

fn until_repair(world: &mut World, repair: impl FnOnce(&mut World) + 'static) {
    world.oracle.faults += 1;
    let duration = *[seconds(2.0), seconds(30.0), LONGEST_FAULT]
        .choose(&mut world.random)
        .unwrap();
    world.after(duration, |world| {
        world.oracle.faults -= 1;
        world.oracle.note_disturbance(world.now);
        repair(world);
    });
}

/// Agents renew their leases twice a second.
fn keep_leases(world: &mut World) {
    for node in 0..3 {
        world
            .setup
            .guarded()
            .for_each(|service| guard::renew(world, node, service));
    }
    if world.setup.has_failover {
        world.after(seconds(0.5), keep_leases);
    }
}

const LONGEST_FAULT: Duration = Duration::from_secs(240);
