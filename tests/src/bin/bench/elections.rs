//! Unneeded elections: the term must not change while a snapshot is written or a thousand clients write.

use holdfast_client::Client;
use holdfast_tests::harness::Cluster;

use crate::{
    fill, report,
    throughput::{Request, run},
};

/// Counts the terms that passed in each case.
pub(crate) async fn measure(seconds: u64) -> anyhow::Result<()> {
    report::title("Elections without a cause");
    snapshots(seconds).await?;
    thousand_clients(seconds).await
}

async fn snapshots(seconds: u64) -> anyhow::Result<()> {
    let cluster = Cluster::start().await?;
    let client = cluster.client().await?;
    fill::fill(&client, 0..100_000, 300).await?;
    let first = client.cluster().status().await?;
    // A snapshot is written after 64 MiB of log, which values of 8 KiB reach soon.
    let mut snapshots = 0;
    let mut last = first.snapshot;
    for _ in 0..20 {
        run(
            &cluster,
            32,
            seconds.min(5),
            Request::Put {
                keys: 10_000,
                bytes: 8 << 10,
            },
        )
        .await?;
        let snapshot = client.cluster().status().await?.snapshot;
        snapshots += u32::from(snapshot != last);
        last = snapshot;
        if snapshots >= 2 {
            break;
        }
    }
    let elections = term(&client).await? - first.term;
    let name = format!("while {snapshots} snapshots of 100,000 keys are written under load");
    report::add(name, elections as f64, "");
    Ok(())
}

async fn thousand_clients(seconds: u64) -> anyhow::Result<()> {
    let cluster = Cluster::start().await?;
    let client = cluster.client().await?;
    let before = term(&client).await?;
    run(
        &cluster,
        1_000,
        seconds,
        Request::Put {
            keys: 10_000,
            bytes: 1024,
        },
    )
    .await?;
    let elections = term(&client).await? - before;
    let name = "while 1,000 clients write 1 KiB";
    report::add(name, elections as f64, "");
    Ok(())
}

/// The term, from a node that is up to date.
async fn term(client: &Client) -> anyhow::Result<u64> {
    Ok(client.cluster().status().await?.term)
}
