//! Histories in which all files are good, and the service fails for one other reason.
//!
//! | property | meaning |
//! |---|---|
//! | innocent | the files end up installed on every node, and no capture takes a push out of the store |
//! | patient | kills that are more than ten minutes apart never make a node go back |

use holdfast_plan::Time;
use rand::{RngExt as _, seq::IndexedRandom as _};

use crate::{
    actions::{self, Action},
    certificate, faults,
    files::{Flaw, Tree},
    properties::TIME_TO_CALM,
    setup::Check,
    world::{NAMES, World, seconds},
};

/// The only thing that goes wrong.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mishap {
    /// An outage of the database, perhaps with a boot. Or one failed start, or a kill at any moment.
    Single,
    /// An outage of the database with a short break.
    Flap,
    /// Kills of a service that has long been healthy, or has just got a change.
    RareKills,
}

/// Returns when the history ends.
pub(crate) fn plan(world: &mut World, mishap: Mishap) -> Time {
    world.oracle.mishap = Some(mishap);
    let renew: Action = |world, _| certificate::renew(world, Flaw::None);
    let changes = [actions::good_push, actions::good_push, actions::save, renew];
    let mishaps: [Action; 4] = [
        faults::lose_database,
        faults::boot_without_database,
        faults::fail_one_start,
        faults::kill_service,
    ];
    let mut steps: Vec<(Action, f64)> = Vec::new();
    for _ in 0..world.random.random_range(2..10) {
        let pause = *[0.5, 8.0, 30.0, 100.0].choose(&mut world.random).unwrap();
        steps.push((*changes.choose(&mut world.random).unwrap(), pause));
    }
    if mishap == Mishap::RareKills {
        steps.push((actions::good_push, 100.0));
        steps.extend([(faults::kill_service as Action, 700.0); 2]);
    } else if mishap == Mishap::Flap {
        steps.push((faults::flap_database, 30.0));
    } else {
        let position = world.random.random_range(1..=steps.len());
        steps.insert(
            position,
            (*mishaps.choose(&mut world.random).unwrap(), 30.0),
        );
    }
    let mut time = seconds(60.0);
    for (action, pause) in steps {
        actions::schedule(world, time, action);
        time += seconds(pause * world.random.random_range(1.0..1.2));
    }
    Time(time + faults::LONGEST + TIME_TO_CALM)
}

/// Each file that a capture leaves in the store must stem from its last push.
pub(crate) fn check_capture(world: &mut World, next: &Tree) {
    let oracle = &world.oracle;
    let is_undone =
        |path: &usize| oracle.pushed[*path].is_some_and(|it| !oracle.stems_from(next[*path], it));
    if oracle.mishap.is_some() && (0..next.len()).any(|path| is_undone(&path)) {
        world.violate("innocent", "a capture undoes a push".to_owned());
    }
}

pub(crate) fn check_step_back(world: &mut World, node: usize) {
    // Such a check fails while a renewal restarts the service, and a failed check begins a search.
    let may_fail_check = world.setup.check == Check::NeedsService && world.setup.has_certificate;
    if world.oracle.mishap == Some(Mishap::RareKills) && !may_fail_check {
        world.violate("patient", format!("{} goes back", NAMES[node]));
    }
}

pub(crate) fn check_end(world: &mut World) {
    let newest = (
        world.cluster.newest().1.tree,
        world.certificates.last().unwrap().1,
    );
    for (node, name) in NAMES.into_iter().enumerate() {
        let machine = &world.nodes[node];
        let installed = (
            machine.record.manifest().tree,
            machine.certificate.content(),
        );
        let has_problem = machine.report().is_some_and(|it| it.problem.is_some());
        if world.oracle.mishap.is_some() && (installed != newest || has_problem) {
            world.violate("innocent", format!("{name} lacks the newest files"));
        }
    }
}
