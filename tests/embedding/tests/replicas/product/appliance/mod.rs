//! Generated histories of the product as an appliance, with one replica or three. Nobody can type a command there.
//!
//! 1. A wrong clock needs no repair. Soon after it is right, the certificates are valid.
//! 2. A lack of space or descriptors refuses only saves, and only while it lasts.
//! 3. With a damaged file, the program starts with all acknowledged saves, or its error names the cause and a repair. After that
//!    repair it runs, and the damaged folder still exists.
//!
//! | files | content |
//! |---|---|
//! | `machine`, `clock`, `disk` | what a process runs on |
//! | `world` | the machines, what the customer has saved, and what must be true |
//! | `faults` | wrong clocks, full disks and a lack of descriptors |
//! | `full_disks` | the start of a replica with peers, on a full disk |
//! | `damage` | files that are emptied, cut or removed, and the repairs |

mod clock;
mod damage;
mod disk;
mod faults;
mod full_disks;
mod machine;
mod world;

use std::{sync::Mutex, thread};

use rand::{SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};

use self::{
    clock::WrongClock,
    damage::{Original, Past},
    faults::{Fault, Lack},
    world::World,
};

#[test]
#[ignore = "nightly: needs root and libfaketime, and takes a minute"]
fn one_replica_outlasts_wrong_clocks_and_shortages() {
    run_faults(1, seed_or(0));
}

#[test]
#[ignore = "nightly: needs root and libfaketime, and takes a minute"]
fn three_replicas_outlast_wrong_clocks_and_shortages() {
    run_faults(3, seed_or(0));
}

#[test]
#[ignore = "nightly: many histories with real replicas"]
fn replicas_outlast_wrong_clocks_and_shortages_with_new_seeds() {
    for _ in 0..NIGHTLY_SEEDS {
        let seed = seed_or(rand::random::<u32>().into());
        run_faults(1, seed);
        run_faults(3, seed);
    }
}

#[test]
#[ignore = "ci: needs root"]
fn one_replica_starts_or_names_the_repair_of_a_damaged_file() {
    run_damages(1, seed_or(0), 8);
}

#[test]
#[ignore = "nightly: needs root"]
fn three_replicas_start_or_name_the_repair_of_a_damaged_file() {
    run_damages(3, seed_or(0), 3);
}

#[test]
#[ignore = "nightly: hundreds of starts"]
fn one_replica_starts_or_names_the_repair_of_each_damaged_file() {
    run_damages(1, seed_or(rand::random::<u32>().into()), usize::MAX);
}

#[test]
#[ignore = "nightly: hundreds of starts"]
fn three_replicas_start_or_name_the_repair_of_each_damaged_file() {
    run_damages(3, seed_or(rand::random::<u32>().into()), usize::MAX);
}

/// Together, the histories have each lack, and each wrong clock at a first and at a later start.
fn run_faults(replicas: usize, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let (mut first_clocks, mut later_clocks) = (WrongClock::ALL, WrongClock::ALL);
    first_clocks.shuffle(&mut random);
    later_clocks.shuffle(&mut random);
    side_by_side(
        replicas,
        &mut random,
        Lack::ALL.len(),
        async |number, mut world| {
            let mut faults = [
                Fault::Clock(later_clocks[number]),
                Fault::Lack(Lack::ALL[number]),
            ];
            faults.shuffle(&mut world.random);
            world.begin_with(first_clocks[number]).await;
            for fault in faults {
                world.suffer(fault).await;
            }
            world.restart_all().await;
            world.assert_works().await;
        },
    );
}

/// Tries at most `count` damages for each past of a folder.
fn run_damages(replicas: usize, seed: u64, count: usize) {
    let mut random = StdRng::seed_from_u64(seed);
    side_by_side(
        replicas,
        &mut random,
        Past::ALL.len(),
        async |number, mut world| {
            let original = Original::make(&mut world, Past::ALL[number]).await;
            let mut damages = original.damages();
            damages.shuffle(&mut world.random);
            for damage in damages.iter().take(count) {
                original.try_damage(&mut world, damage).await;
            }
        },
    );
}

/// Runs histories at the same time, because they mostly wait. Each gets its number and new machines.
fn side_by_side(
    replicas: usize,
    random: &mut StdRng,
    count: usize,
    history: impl AsyncFn(usize, World) + Sync,
) {
    // Twice as many clusters lose their leaders on two cores. A poisoned lock still excludes the others.
    static CLUSTERS: Mutex<()> = Mutex::new(());
    let _only_these = (replicas > 1).then(|| CLUSTERS.lock());
    thread::scope(|scope| {
        for number in 0..count {
            let name = format!("history {number} of {replicas} replicas");
            let (random, history) = (StdRng::from_rng(random), &history);
            let thread = thread::Builder::new().name(name.clone());
            let run = move || {
                let mut builder = tokio::runtime::Builder::new_current_thread();
                let runtime = builder.enable_all().build().unwrap();
                runtime.block_on(history(number, World::new(name, replicas, random)));
            };
            thread.spawn_scoped(scope, run).unwrap();
        }
    });
}

fn seed_or(default: u64) -> u64 {
    let seed = std::env::var("HOLDFAST_SEED").map_or(default, |seed| seed.parse().unwrap());
    println!("HOLDFAST_SEED={seed}");
    seed
}

const NIGHTLY_SEEDS: usize = 5;
