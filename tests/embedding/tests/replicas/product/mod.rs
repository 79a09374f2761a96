//! Generated histories of a whole product: three processes with embedded replicas, managed only through their admin pages.
//! No step waits until the replicas agree.
//!
//! 1. An instance starts again with its folder and its type. A new replica starts too, once a running instance of its type has
//!    reported the rejection.
//! 2. In the end all instances have the same settings and certificate, and an acknowledged save is never lost or mixed. An orderly
//!    restart never goes back to older settings.
//! 3. No file in any folder, no log and no form contains a password. No folder opens without a secret, or with one that
//!    was replaced.
//! 4. The holders of the job's lock never overlap, no save or undo changes a key of that lock, and the job runs in the end.
//! 5. A row whose rewrap has succeeded after the rotation stays readable, and so does a row that was added after the retirement.
//!    Old versions of the key can be retired while all instances run, also after a replacement.
//!
//! | files | content |
//! |---|---|
//! | `program`, `settings` | the product, in an older and a newer version |
//! | `instance`, `protocol` | its processes, and how the test talks to them |
//! | `steps`, `admin`, `edits`, `rows`, `machines`, `secrets`, `world` | what people do, and what happens to the machines |
//! | `oracle`, `model`, `leaks`, `holders` | what must be true |
//! | `appliance` | separate histories, with wrong clocks, full disks and damaged files |

mod admin;
mod appliance;
mod edits;
mod holders;
mod instance;
mod leaks;
mod machines;
mod model;
mod oracle;
mod program;
mod protocol;
mod rows;
mod secrets;
mod settings;
mod steps;
mod world;

use std::collections::BTreeSet;

use self::{steps::Effect, world::World};

#[tokio::test]
#[ignore = "ci: needs openssl"]
async fn a_product_restarts_and_keeps_its_saves() {
    let seed = std::env::var("HOLDFAST_SEED").map_or(0, |seed| seed.parse().unwrap());
    run_history(seed).await;
}

/// Some effects depend on a race, so further histories follow until each effect has occurred.
#[tokio::test]
#[ignore = "nightly: many histories with real replicas"]
async fn a_product_restarts_and_keeps_its_saves_with_new_seeds() {
    let first_seed = u64::from(rand::random::<u32>());
    let mut missing = BTreeSet::from(Effect::ALL);
    for number in 0..NIGHTLY_HISTORIES + MAX_FURTHER_HISTORIES {
        missing = &missing - &run_history(first_seed + number).await;
        if number + 1 >= NIGHTLY_HISTORIES && missing.is_empty() {
            return;
        }
    }
    panic!("no history had {missing:?}");
}

async fn run_history(seed: u64) -> BTreeSet<Effect> {
    println!("HOLDFAST_SEED={seed}");
    let mut world = World::begin(seed).await;
    for (step, seed) in steps::generate(seed) {
        println!("{step:?}");
        world.take(step, seed).await;
    }
    let effects = world.end().await;
    println!("effects: {effects:?}");
    effects
}

const NIGHTLY_HISTORIES: u64 = 60;
const MAX_FURTHER_HISTORIES: u64 = 12;
