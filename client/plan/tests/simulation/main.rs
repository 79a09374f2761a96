//! Runs the planner on three nodes, with simulated executors, services and people, in virtual time.
//!
//! Each seed gives a `setup` and a history of `actions`. The `properties` are checked throughout. A failure prints its seed and its
//! history; `HOLDFAST_SEED=SEED` repeats it with every event and effect.
//!
//! `examples` and `holder` are histories that are written by hand. `one_set`, `one_service`, `edits`, `passive` and
//! `crashes` drive one node without a cluster, on the `rig`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod actions;
mod certificate;
mod cluster;
mod crashes;
mod drafts;
mod edits;
mod examples;
mod faults;
mod files;
mod guard;
mod holder;
mod innocent;
mod one_service;
mod one_set;
mod passive;
mod process;
mod properties;
mod rig;
mod seat;
mod secrets;
mod setup;
mod story;
mod tasks;
mod world;

use std::{
    env,
    sync::atomic::{AtomicU64, Ordering},
    thread,
};

use self::world::World;

#[test]
fn the_properties_hold_in_every_history() {
    if let Some(seed) = env::var("HOLDFAST_SEED")
        .ok()
        .and_then(|it| it.parse().ok())
    {
        let result = World::new(seed, None).verbose().run();
        return result.unwrap_or_else(|violation| panic!("{violation}"));
    }
    let histories = match env::var_os("HOLDFAST_NIGHTLY") {
        Some(_) => 100_000,
        None => 1_000,
    };
    let violations = search(histories);
    assert!(violations.is_empty(), "{}", violations.join("\n\n"));
}

/// Each has shown a fault of the planner. Other choices of the simulation make these seeds meaningless.
#[test]
fn rare_histories_that_have_failed_pass() {
    for seed in [
        3_896, 4_265, 4_574, 7_496, 11_026, 18_799, 20_227, 22_375, 55_136, 65_067,
    ] {
        let result = World::new(seed, None).run();
        result.unwrap_or_else(|violation| panic!("{violation}"));
    }
}

/// The first violations in so many histories.
fn search(histories: u64) -> Vec<String> {
    let next = AtomicU64::new(0);
    let work = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let seeds = seeds.take_while(|seed| *seed < histories);
        let violations = seeds.filter_map(|seed| World::new(seed, None).run().err());
        Vec::from_iter(violations.take(MAX_VIOLATIONS))
    };
    thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let workers = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap())
            .collect()
    })
}

/// For each thread.
const MAX_VIOLATIONS: usize = 5;
