//! Tests of the SDK with simulated nodes, for failures that are rare in a real cluster.

#![allow(clippy::unwrap_used, reason = "tests may panic")]

mod fake;

mod budget;
mod cache;
mod circuit;
mod config;
mod election;
mod failover;
mod figment;
mod fleet;
mod kept_mirror;
mod local;
mod lock;
mod mapping;
mod mirror;
mod overrides;
mod root_paths;
mod secret;
mod slow;
mod takeover;
mod tls;
mod trust;
mod unreachable;
mod watch;

use std::time::{Duration, Instant};

/// Waits for a condition, with a limit that also suits a busy machine.
async fn wait_until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !holds().await {
        assert!(
            started.elapsed() < TIMEOUT,
            "timed out waiting until {what}"
        );
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

const TIMEOUT: Duration = Duration::from_secs(20);
