//! Histories in which people leave drafts on both spares, and the holder is lost during an outage of the database. The agent that
//! takes over may crash at any step.
//!
//! | property | meaning |
//! |---|---|
//! | drafts | the service never starts with a draft that nobody has pushed |

use holdfast_plan::Time;
use rand::{RngExt as _, seq::IndexedRandom as _};

use crate::{
    actions::{self, Action},
    faults,
    files::{Flaw, PATHS},
    properties::TIME_TO_CALM,
    world::{NAMES, World, seconds},
};

/// Returns when the history ends.
pub(crate) fn plan(world: &mut World) -> Time {
    let changes: [Action; 3] = [actions::good_push, actions::bad_push, actions::save];
    let outages: [Action; 3] = [faults::lose_database, faults::flap_database, |_, _| {}];
    let mut steps: Vec<Action> = vec![write_drafts];
    for _ in 0..world.random.random_range(0..3) {
        steps.push(*changes.choose(&mut world.random).unwrap());
    }
    steps.extend([*outages.choose(&mut world.random).unwrap(), lose_holder]);
    let mut time = seconds(60.0);
    for action in steps {
        actions::schedule(world, time, action);
        time += seconds(*[1.0, 8.0].choose(&mut world.random).unwrap());
    }
    Time(time + faults::LONGEST + TIME_TO_CALM + seconds(120.0))
}

pub(crate) fn check_start(world: &mut World, node: usize) {
    let mut contents = world.nodes[node].disk.into_iter().flatten();
    if let Some(draft) = contents.find(|it| world.oracle.drafts.contains(it)) {
        world.violate("drafts", format!("{} starts with {draft:?}", NAMES[node]));
    }
}

fn write_drafts(world: &mut World, _: usize) {
    for node in (0..3)
        .filter(|node| Some(*node) != holder(world))
        .collect::<Vec<_>>()
    {
        let draft = world.content(Flaw::None);
        let path = world.random.random_range(0..PATHS.len());
        world.note("person", format!("writes {draft:?} on {}", NAMES[node]));
        world.oracle.note_save(draft, None);
        world.oracle.drafts.push(draft);
        world.write(node, path, Some(draft));
    }
}

fn lose_holder(world: &mut World, _: usize) {
    if let Some(node) = holder(world) {
        faults::lose_power(world, node);
        for spare in [1, 2].map(|it| (node + it) % 3) {
            world.nodes[spare].crashes_after = Some(world.random.random_range(0..40));
        }
    }
}

fn holder(world: &World) -> Option<usize> {
    let active = world.cluster.services[0].active();
    NAMES.iter().position(|name| Some(*name) == active)
}
