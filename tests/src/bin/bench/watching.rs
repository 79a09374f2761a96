//! The time until 100 watchers have a change.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use holdfast_client::{KeyRange, WatchItem, WatchOptions};
use holdfast_tests::harness::Cluster;
use tokio::sync::mpsc;

use crate::{fill, report};

/// Delivery to the last of 100 clients, from the response to the put.
pub(crate) async fn measure(puts: usize) -> anyhow::Result<()> {
    let cluster = Cluster::start().await?;
    let writer = cluster.client().await?;
    let (seen, mut sightings) = mpsc::unbounded_channel();
    let mut tasks = Vec::new();
    for _ in 0..WATCHERS {
        let client = cluster.client().await?;
        let mut watch = client.watch(KeyRange::prefix("bench/"), WatchOptions::default());
        watch.established().await?;
        let seen = seen.clone();
        tasks.push(tokio::spawn(async move {
            while let Ok(item) = watch.next().await {
                let at = Instant::now();
                if let WatchItem::Events { revision, .. } = item
                    && seen.send((revision, at)).is_err()
                {
                    break;
                }
            }
        }));
    }
    let mut last = Vec::new();
    for number in 0..puts as u64 {
        let written = writer
            .put(fill::key(number).as_str(), fill::value(256))
            .await?;
        let returned = Instant::now();
        let mut slowest: f64 = 0.0;
        for _ in 0..WATCHERS {
            let next = tokio::time::timeout(Duration::from_secs(10), sightings.recv());
            let (revision, at) = next
                .await
                .context("a watcher was not told")?
                .context("watchers")?;
            anyhow::ensure!(
                revision == written.revision.get(),
                "a watcher was told twice"
            );
            // A watcher may get the change before the writer gets its response.
            let after = at.saturating_duration_since(returned).as_secs_f64() * 1e3;
            slowest = slowest.max(after);
        }
        last.push(slowest);
    }
    for task in tasks {
        task.abort();
    }
    last.sort_unstable_by(f64::total_cmp);
    let name = "from a put's answer to the last of 100 watching clients";
    report::add(name, last[last.len() / 2], "ms");
    Ok(())
}

const WATCHERS: usize = 100;
