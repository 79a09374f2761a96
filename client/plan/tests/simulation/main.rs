//! Runs the planner on three nodes, with simulated executors, services and people, in virtual time.
//!
//! Each seed gives a `setup` and a history of `actions`. The `properties` are checked throughout. A failure prints its seed and its
//! history; `HOLDFAST_SEED=SEED` repeats it with every event and effect.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod actions;
mod cluster;
mod files;
mod guard;
mod process;
mod properties;
mod setup;
mod tasks;
mod world;

use std::{
    env,
    sync::atomic::{AtomicU64, Ordering},
    thread,
};

use self::world::{Sabotage, World};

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
        Some(_) => 200_000,
        None => 2_000,
    };
    if let Some(violation) = search(histories) {
        panic!("{violation}");
    }
}

#[test]
fn each_rule_is_missed_when_it_is_broken() {
    for sabotage in [
        Sabotage::FeignCheck,
        Sabotage::SkipPreviousFiles,
        Sabotage::SkipReinstallation,
        Sabotage::ReplaceAllFiles,
        Sabotage::HidePackageManager,
        Sabotage::ClaimReadiness,
    ] {
        let violation = (0..2_000).find_map(|seed| World::new(seed, Some(sabotage)).run().err());
        let violation = violation.unwrap_or_else(|| panic!("no history notices {sabotage:?}"));
        println!("{sabotage:?}: {violation}");
    }
}

/// A violation in one of so many histories.
fn search(histories: u64) -> Option<String> {
    let next = AtomicU64::new(0);
    let work = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let mut seeds = seeds.take_while(|seed| *seed < histories);
        let found = seeds.find_map(|seed| World::new(seed, None).run().err());
        next.store(histories, Ordering::Relaxed);
        found
    };
    thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let workers = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
        workers
            .into_iter()
            .find_map(|worker| worker.join().unwrap())
    })
}
