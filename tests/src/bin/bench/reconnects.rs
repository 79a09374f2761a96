//! Thousands of clients with default settings and a mirror each, and a running service, when a node fails.

use std::time::{Duration, Instant};

use anyhow::ensure;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use holdfast_client::{Client, Mirror};
use holdfast_tests::{
    figures,
    harness::{ClusterOptions, failover::Site, wait},
};
use tokio::time::sleep;

use crate::simulation::allow_many_files;

pub(crate) async fn measure(watchers: usize) -> anyhow::Result<()> {
    let files = 3 * watchers as u64 + 1_000;
    ensure!(
        allow_many_files()? >= files,
        "raise `ulimit -Hn` to {files}"
    );
    let mut site = Site::create(ClusterOptions::default(), 2, "").await?;
    site.start_all().await?;
    let client = site.cluster.client_waiting(TIMEOUT).await?;
    client.put(KEY, "first").await?;
    let started = (0..watchers)
        .map(|_| async { anyhow::Ok(site.cluster.client().await?.mirror("app/").await?) });
    let mirrors: Vec<_> = stream::iter(started)
        .buffer_unordered(AT_ONCE)
        .try_collect()
        .await?;
    figures::table(
        &format!("{watchers} watching clients"),
        &[
            "fault",
            "all are back after",
            "elections",
            "restarts of the service",
        ],
    );
    for (fault, is_leader, is_frozen) in [
        ("a follower is killed", false, false),
        ("the leader is killed", true, false),
        ("the leader freezes", true, true),
    ] {
        all_current(&client, &mirrors).await?;
        let (term, starts) = (client.cluster().status().await?.term, site.starts()?.len());
        let node = if is_leader {
            site.cluster.leader(&client).await?
        } else {
            site.cluster.follower(&client).await?
        };
        let began = Instant::now();
        if is_frozen {
            site.cluster.freeze(node)
        } else {
            site.cluster.kill(node)
        }
        all_current(&client, &mirrors).await?;
        let took = began.elapsed();
        // All clients connect to the node when it returns, which must not cost the lease either.
        if is_frozen {
            site.cluster.thaw(node)
        } else {
            site.cluster.run(node)?
        }
        sleep(AFTERMATH).await;
        site.cluster.wait_until_caught_up(&client).await?;
        site.settled().await?;
        figures::row(&[
            fault,
            &figures::rounded(took.as_secs_f64(), "s"),
            &(client.cluster().status().await?.term - term).to_string(),
            &(site.starts()?.len() - starts).to_string(),
        ]);
    }
    Ok(())
}

/// Writes a value, and waits until each mirror has it and a quorum has confirmed that mirror again.
async fn all_current(client: &Client, mirrors: &[Mirror]) -> anyhow::Result<()> {
    let began = Instant::now();
    let revision = client.put(KEY, "next").await?.revision.get();
    let is_current =
        |mirror: &Mirror| mirror.revision() >= revision && mirror.age() < began.elapsed();
    wait::until("all mirrors", TIMEOUT, || async {
        mirrors.iter().all(is_current).then_some(())
    })
    .await
}

const KEY: &str = "app/value";
const AT_ONCE: usize = 32;
/// Longer than the lease of the service.
const AFTERMATH: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(300);
