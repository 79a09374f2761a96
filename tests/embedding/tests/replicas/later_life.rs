//! Three processes with replicas live through seeded moves, partitions, copies, repairs and losses of power. Each of them writes
//! all the time, and the argument of a repair stays in use.
//!
//! 1. No acknowledged write is lost, except by the first call of a recovery or a restore.
//! 2. Replicas with one secret and list that reach each other never stay ready as two clusters.
//! 3. A copy never changes the original cluster.
//! 4. A `recover` that the previous start has called too does not act, also if that call was refused, and also in a copy.
//!
//! | files | content |
//! |---|---|
//! | `program`, `machine` | the program of the guide, and its process |
//! | `network` | partitions |
//! | `events` | what happens to the machines |
//! | `world` | how a history begins, and what must be true after each event |

mod events;
mod machine;
mod network;
mod program;
mod world;

use std::ops::Range;

use self::world::World;

#[tokio::test]
#[ignore = "ci: slow"]
async fn faults_and_repeated_repairs_leave_one_cluster_with_all_writes() {
    run_histories(0..1, 4).await;
}

#[tokio::test]
#[ignore = "nightly: many histories with real replicas"]
async fn faults_and_repeated_repairs_leave_one_cluster_with_new_seeds() {
    let first = u64::from(rand::random::<u32>());
    run_histories(first..first + 12, usize::MAX).await;
}

async fn run_histories(seeds: Range<u64>, max_events: usize) {
    if let Ok(seed) = std::env::var("HOLDFAST_SEED") {
        run_history(seed.parse().unwrap(), usize::MAX).await;
        return;
    }
    for seed in seeds {
        run_history(seed, max_events).await;
    }
}

async fn run_history(seed: u64, max_events: usize) {
    println!("HOLDFAST_SEED={seed}");
    let mut world = World::begin(seed).await;
    for event in events::generate(seed).into_iter().take(max_events) {
        let index = world.any_machine();
        let repairs = world.machines.each_ref().map(|machine| &machine.repair);
        println!("{event:?} of {index}, with {repairs:?}");
        world.undergo(event, index).await;
        world.settle().await;
        world.lose_power(index).await;
        world.settle().await;
    }
    println!("{} writes have survived", world.kept.len());
}
