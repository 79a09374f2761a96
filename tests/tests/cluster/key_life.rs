//! Histories of a named key or an encryption certificate, with a node, five services and a [sealer] in one process. Two of
//! the services embed a [replica].
//!
//! Every ciphertext is kept. These properties are checked:
//! 1. After the advice of all findings was followed, every service with the right decrypts every ciphertext. Excepted are
//!    versions of which every copy is gone, and data that existed when its version was retired, unless a rewrap has written it
//!    after the rotation.
//! 2. While a running service has a needed version that the others cannot get, a finding says so. After the advice, the
//!    status becomes green.
//! 3. A service that knows that it has lost its right neither encrypts nor decrypts.
//! 4. A version begins to encrypt only when every known service with a cache has it, also for a start during an outage.
//! 5. After a restore, new data gets new versions, or a finding says that it does not.
//! 6. A retirement is refused while a known service cannot know of the active version.
//! 7. Neither a new version nor a retirement waits for a service that keeps up, or for a replica that is no longer a member.
//!
//! A generated step does not wait for the services, unless it says so. `HOLDFAST_SEED=SEED` repeats the steps of one history, but
//! not their timing. Agents and `kvctl` are not covered.

mod advice;
mod checks;
mod child;
mod coverage;
mod decryptor;
mod generator;
mod history;
mod marks;
mod model;
mod operator;
mod replica;
mod restarts;
mod retirement;
mod scripts;
mod sealer;
mod server;
mod service;
mod steps;
mod version;
mod world;

use std::time::{Duration, Instant};

use self::generator::{ROUND, generate};

#[test]
#[ignore = "ci: needs libfaketime and openssl"]
fn generated_histories_of_keys_lose_no_data() {
    if let Some(seed) = number_in("HOLDFAST_SEED") {
        child::run_all([generate(seed)]);
        return;
    }
    let coverage = child::run_all((0..ROUND).map(generate));
    println!("{coverage:?}");
    let missing = coverage.missing();
    assert!(missing.is_empty(), "no history has had {missing:?}");
}

#[test]
#[ignore = "nightly: slow"]
fn many_generated_histories_of_keys_lose_no_data() {
    let first = ROUND * rand::random_range(0..250_000);
    let seeds = match number_in("HOLDFAST_SEED") {
        Some(seed) => seed..seed + 1,
        None => first..first + number_in("HOLDFAST_KEY_HISTORIES").unwrap_or(12),
    };
    println!("{:?}", child::run_all(seeds.map(generate)));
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
