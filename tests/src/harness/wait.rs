//! Waiting for conditions, with a deadline.

use std::{
    fmt,
    future::Future,
    time::{Duration, Instant},
};

/// Polls `condition` until it returns something. Fails after `at_most`.
pub async fn until<T, F: Future<Output = Option<T>>>(
    what: impl fmt::Display,
    at_most: Duration,
    mut condition: impl FnMut() -> F,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + at_most;
    loop {
        if let Some(found) = condition().await {
            return Ok(found);
        }
        anyhow::ensure!(
            Instant::now() < deadline,
            "timed out after {at_most:?} waiting for {what}"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Polls `condition` until it is true. Fails after `at_most`.
pub async fn until_true(
    what: impl fmt::Display,
    at_most: Duration,
    mut condition: impl FnMut() -> bool,
) -> anyhow::Result<()> {
    until(what, at_most, || {
        std::future::ready(condition().then_some(()))
    })
    .await
}

/// Waits until the leader of a new cluster has raised its version to that of this build.
pub async fn until_upgraded(cluster: &super::Cluster) -> anyhow::Result<()> {
    let client = cluster.client().await?;
    let is_upgraded = || async {
        (client.cluster().info().await.ok()?.version >= holdfast_core::COMMANDS_VERSION)
            .then_some(())
    };
    until("the cluster version", Duration::from_secs(60), is_upgraded).await
}

const POLL_INTERVAL: Duration = Duration::from_millis(10);
