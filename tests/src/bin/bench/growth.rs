//! Throughput and memory with a growing number of keys.

use holdfast_tests::{
    figures::{grouped, rounded, row, table},
    harness::Cluster,
};

use crate::{
    fill,
    report::megabytes,
    throughput::{Request, run},
};

/// Writes of 300 B to random keys by 64 clients, at 1k, 10k, 100k and 1M keys.
pub(crate) async fn measure(seconds: u64, most: u64) -> anyhow::Result<()> {
    let columns = [
        "keys",
        "puts of 300 B by 64 clients",
        "p99",
        "memory, with the history of these puts",
    ];
    table("Growth", &columns);
    let mut cluster = Cluster::start().await?;
    let client = cluster.client().await?;
    let mut there = 0;
    for keys in [1_000, 10_000, 100_000, 1_000_000]
        .into_iter()
        .filter(|keys| *keys <= most)
    {
        fill::fill(&client, there..keys, 300).await?;
        there = keys;
        let figures = run(&cluster, 64, seconds, Request::Put { keys, bytes: 300 }).await?;
        let mut memory = 0;
        for node in cluster.running() {
            memory = memory.max(cluster.process(node).resident_bytes()?);
        }
        let (rate, memory) = (
            rounded(figures.rate, "/s"),
            rounded(megabytes(memory), "MB"),
        );
        row(&[&grouped(keys), &rate, &figures.latency(0.99), &memory]);
    }
    Ok(())
}
