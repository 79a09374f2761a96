//! The gap between acknowledged writes when the leader changes.
//!
//! Four clients send one put after the other. The gap is the longest time between two acknowledgements of any
//! client, from just before the fault until writes succeed again.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use holdfast_client::Client;
use holdfast_tests::harness::{Cluster, wait};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::{fill, report};

/// Kills the leader.
pub(crate) async fn killed(rounds: usize) -> anyhow::Result<()> {
    let mut cluster = Cluster::start().await?;
    let client = cluster.client().await?;
    let writers = Writers::start(&cluster).await?;
    let mut gaps = Vec::new();
    for _ in 0..rounds {
        writers.flow().await?;
        let leader = cluster.leader(&client).await?;
        let before = Instant::now();
        cluster.kill(leader);
        writers.flow().await?;
        gaps.push(writers.longest_gap_since(before));
        cluster.run(leader)?;
        cluster.wait_until_caught_up(&client).await?;
    }
    report::gaps("leader killed", &mut gaps);
    writers.finish("leader killed").await
}

/// Transfers leadership.
pub(crate) async fn handed_over(rounds: usize) -> anyhow::Result<()> {
    let cluster = Cluster::start().await?;
    let client = cluster.client().await?;
    let writers = Writers::start(&cluster).await?;
    let mut gaps = Vec::new();
    for _ in 0..rounds {
        writers.flow().await?;
        let before = Instant::now();
        client.cluster().transfer_leader(None).await?;
        writers.flow().await?;
        gaps.push(writers.longest_gap_since(before));
    }
    report::gaps("planned transfer", &mut gaps);
    writers.finish("planned transfer").await
}

struct Writers {
    acknowledged: Arc<Mutex<Vec<Instant>>>,
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<u64>>,
}

impl Writers {
    async fn start(cluster: &Cluster) -> anyhow::Result<Self> {
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = Vec::new();
        for number in 0..WRITERS {
            let client = cluster.client().await?;
            tasks.push(tokio::spawn(write(
                client,
                number,
                acknowledged.clone(),
                stop.clone(),
            )));
        }
        Ok(Self {
            acknowledged,
            stop,
            tasks,
        })
    }

    /// Waits for a hundred more acknowledged writes, and a moment longer.
    async fn flow(&self) -> anyhow::Result<()> {
        let count = || self.acknowledged.lock().len();
        let target = count() + 100;
        wait::until_true("writes to flow", Duration::from_secs(30), || {
            count() >= target
        })
        .await?;
        // A fixed time, because a transfer may cause its gap a little later.
        tokio::time::sleep(Duration::from_millis(300)).await;
        Ok(())
    }

    fn longest_gap_since(&self, before: Instant) -> Duration {
        let acknowledged = self.acknowledged.lock();
        let first = acknowledged
            .partition_point(|at| *at < before)
            .saturating_sub(1);
        let pairs = acknowledged[first..]
            .windows(2)
            .map(|pair| pair[1] - pair[0]);
        pairs.max().unwrap_or_default()
    }

    async fn finish(self, name: &str) -> anyhow::Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        let mut failed = 0;
        for task in self.tasks {
            failed += task.await?;
        }
        report::add(format!("{name}: failed requests"), failed as f64, "");
        Ok(())
    }
}

async fn write(
    client: Client,
    number: u64,
    acknowledged: Arc<Mutex<Vec<Instant>>>,
    stop: Arc<AtomicBool>,
) -> u64 {
    let mut failed = 0;
    while !stop.load(Ordering::Relaxed) {
        match client
            .put(fill::key(number).as_str(), fill::value(256))
            .await
        {
            Ok(_) => {
                // Under the lock, so that the list is ordered.
                let mut acknowledged = acknowledged.lock();
                acknowledged.push(Instant::now());
            }
            Err(_) => failed += 1,
        }
    }
    failed
}

const WRITERS: u64 = 4;
