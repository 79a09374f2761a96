//! What goes wrong, apart from bad files.

use std::time::Duration;

use holdfast_model::service::Event;
use holdfast_plan::set;
use rand::{RngExt as _, seq::IndexedRandom as _};

use crate::{
    actions::{Action, bad_push, good_push, save},
    certificate,
    cluster::{self, Cluster},
    guard,
    process::{self, Database},
    tasks,
    world::{NAMES, World, seconds},
};

pub(crate) const ALL: [Action; 13] = [
    move_service,
    force_move,
    pause,
    crash_agent,
    crash_agent,
    lose_power,
    partition,
    fill_disk,
    slow_check,
    kill_service,
    lose_database,
    boot_without_database,
    fail_one_start,
];

pub(crate) fn move_service(world: &mut World, node: usize) {
    let to = Some(NAMES[(node + 1) % 3].to_owned());
    let reason = String::new();
    if let Some(service) = world.setup.guarded().last() {
        cluster::record(world, service, &Event::Move { to, reason });
    }
}

/// The target keeps its edits.
pub(crate) fn force_move(world: &mut World, node: usize) {
    let to = Some(NAMES[(node + 1) % 3].to_owned());
    let reason = String::new();
    if world.setup.has_failover {
        cluster::record(
            world,
            0,
            &Event::Forced(Box::new(Event::Move { to, reason })),
        );
    }
}

pub(crate) fn lose_database(world: &mut World, _: usize) {
    world.database = outage(world);
    world.note("world", format!("the database is {:?}", world.database));
    until_repair(world, |world| {
        world.note("world", "the database is back");
        world.database = Database::Up;
        world.after(seconds(120.0), start_units);
    });
}

fn outage(world: &mut World) -> Database {
    let kinds = [Database::Busy, Database::Down];
    *kinds.choose(&mut world.random).unwrap()
}

/// An outage with one break, at the worst moment: when the service starts with earlier files.
pub(crate) fn flap_database(world: &mut World, node: usize) {
    world.database = outage(world);
    world.has_break = true;
    let note = format!("the database is {:?}, with a break", world.database);
    world.note("world", note);
    world.oracle.faults += 1;
    kill_service(world, node);
    world.after(LONGEST / 2, |world| world.has_break = false);
    world.after(LONGEST, |world| {
        world.note("world", "the database is back");
        world.oracle.faults -= 1;
        world.oracle.note_disturbance(world.now);
        world.database = Database::Up;
        world.after(seconds(120.0), start_units);
    });
}

/// The break lasts until the next start on that node.
pub(crate) fn note_start(world: &mut World, node: usize) {
    if world.break_for.take_if(|it| *it == node).is_some() && world.oracle.faults > 0 {
        world.note("world", "the break is over");
        world.database = outage(world);
    }
    let is_earlier = world.nodes[node].record.manifest().tree != world.cluster.newest().1.tree;
    if is_earlier && std::mem::take(&mut world.has_break) {
        world.note("world", "the database is back for a moment");
        world.database = Database::Up;
        world.break_for = Some(node);
    }
}

pub(crate) fn boot_without_database(world: &mut World, node: usize) {
    lose_database(world, node);
    lose_power(world, node);
}

pub(crate) fn fail_one_start(world: &mut World, node: usize) {
    world.nodes[node].fails_next_start = true;
}

/// An agent that has no doubt about its files leaves a failed unit to a person.
pub(crate) fn start_units(world: &mut World) {
    for node in 0..3 {
        let machine = &world.nodes[node];
        let has_ended = machine.processes[0].state == process::State::Ended;
        if has_ended && !world.setup.has_failover && machine.record.is_at_rest() {
            process::start(world, node, 0);
        }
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

pub(crate) fn lose_power(world: &mut World, node: usize) {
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
        certificate::tell(world, node, set::Event::Changed);
        world
            .setup
            .guarded()
            .for_each(|service| guard::read(world, node, service));
    });
}

pub(crate) fn fill_disk(world: &mut World, node: usize) {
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
pub(crate) fn kill_service(world: &mut World, node: usize) {
    if world.nodes[node].processes[0].runs() {
        world.note("person", "kills the service");
        world.after(seconds(20.0), start_units);
        process::end(world, node, 0);
    }
}

pub(crate) fn back_up(world: &mut World, restore_after: Duration) {
    let backup = world.cluster.clone();
    world.after(restore_after, |world| restore(world, backup));
}

/// The restored cluster knows no lease, and continues with higher revisions.
fn restore(world: &mut World, backup: Cluster) {
    world.note("person", "restores a backup");
    world.oracle.note_disturbance(world.now);
    // A restore loses the later saves that only the store has.
    for content in world.cluster.newest().1.tree {
        if world.nodes.iter().all(|it| !it.disk.contains(&content)) {
            world.oracle.note_overwritten(content);
        }
    }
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
    let duration = *[seconds(2.0), seconds(30.0), LONGEST]
        .choose(&mut world.random)
        .unwrap();
    world.after(duration, |world| {
        world.oracle.faults -= 1;
        world.oracle.note_disturbance(world.now);
        repair(world);
    });
}

pub(crate) const LONGEST: Duration = Duration::from_secs(240);
