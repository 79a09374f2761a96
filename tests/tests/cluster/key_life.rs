//! Histories of a named key or an encryption certificate, with a node, three services and a [sealer] in one process.
//!
//! Every ciphertext is kept. These properties are checked:
//! 1. After the advice of all findings was followed, every service with the right decrypts every ciphertext. Excepted are
//!    data that existed when its version was retired, and versions of which every copy is gone.
//! 2. While a running service has a needed version that the others cannot get, a finding says so. After the advice, the
//!    status becomes green.
//! 3. A service that knows that it has lost its right neither encrypts nor decrypts.
//! 4. A version begins to encrypt only when every known service with a cache has it, also for a start during an outage.
//! 5. After a restore, new data gets new versions, or a finding says that it does not.
//!
//! `HOLDFAST_SEED=SEED` repeats the steps of one history, but not their timing. Agents and `kvctl` are not covered.

mod advice;
mod checks;
mod child;
mod decryptor;
mod history;
mod marks;
mod model;
mod operator;
mod restarts;
mod scripts;
mod sealer;
mod server;
mod service;
mod version;
mod world;

use std::time::{Duration, Instant};

use self::history::History;

#[test]
#[ignore = "ci: needs libfaketime and openssl"]
fn generated_histories_of_keys_lose_no_data() {
    run_seeds(0..3);
}

#[test]
#[ignore = "nightly: slow"]
fn many_generated_histories_of_keys_lose_no_data() {
    let first = rand::random_range(0..1_000_000);
    run_seeds(first..first + number_in("HOLDFAST_KEY_HISTORIES").unwrap_or(12));
}

fn run_seeds(seeds: std::ops::Range<u64>) {
    match number_in("HOLDFAST_SEED") {
        Some(seed) => child::run_all([History::generate(seed)]),
        None => child::run_all(seeds.map(History::generate)),
    }
}

fn number_in(variable: &str) -> Option<u64> {
    Some(std::env::var(variable).ok()?.parse().expect(variable))
}

/// Repeats an attempt until it succeeds. At the deadline, it panics with the last error.
#[track_caller]
fn eventually<T>(mut attempt: impl FnMut() -> anyhow::Result<T>) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(start.elapsed() < TIMEOUT, "{error:#}"),
        }
        std::thread::sleep(POLL_INTERVAL + start.elapsed() / 10);
    }
}

/// Stands for a process: dropping it ends all tasks.
fn new_runtime() -> tokio::runtime::Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build().unwrap()
}

/// The name of the key or the certificate.
const NAME: &str = "data";
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// A service repeats an unchanged report only once a minute.
const TIMEOUT: Duration = Duration::from_secs(100);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
