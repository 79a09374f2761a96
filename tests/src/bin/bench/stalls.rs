//! The longest small write while another client makes one of the largest requests that are permitted.

use std::time::{Duration, Instant};

use holdfast_client::{Client, DeleteOptions, KeyRange};
use holdfast_proto::limits::DELETED_KEYS;
use holdfast_tests::{harness::Cluster, operator::Operator};
use tokio::time::sleep;

use crate::{fill, report};

pub(crate) async fn measure(keys: u64) -> anyhow::Result<()> {
    let cluster = Cluster::start().await?;
    let client = cluster.client_waiting(TIMEOUT).await?;
    let other = cluster.client_waiting(TIMEOUT).await?;
    let delete =
        async |range: KeyRange| Ok(client.delete_range(range, DeleteOptions::default()).await?);
    report::title("Longest write beside a large request");

    let megabytes = keys / KEYS_PER_MEGABYTE;
    for number in 0..megabytes {
        client
            .put(format!("large/{number}"), fill::value(1_000_000))
            .await?;
    }
    beside(&other, "no request", async { Ok(()) }).await?;
    beside(
        &other,
        &format!("deleting {megabytes} MB"),
        delete(KeyRange::prefix("large/")),
    )
    .await?;

    fill::fill(&client, 0..keys, 100).await?;
    let most = (keys / 2).min(DELETED_KEYS as u64);
    let range = KeyRange::between(fill::key(0), Some(fill::key(most).into()));
    beside(
        &other,
        &format!("deleting {most} keys in one revision"),
        delete(range),
    )
    .await?;
    let operator = Operator::of(&cluster);
    let deletion = async { Ok(operator.ok("delete --prefix bench/").await) };
    beside(
        &other,
        &format!("`kvctl delete` of {} keys", keys - most),
        deletion,
    )
    .await?;
    let newest = client.put("small", "x").await?.revision;
    beside(&other, "compacting their history", async {
        Ok(client.compact(newest).await?)
    })
    .await
}

async fn beside<T>(
    client: &Client,
    what: &str,
    request: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<()> {
    let ended = std::cell::OnceCell::new();
    let requesting = async {
        request.await?;
        anyhow::Ok(ended.get_or_init(Instant::now))
    };
    let writing = async {
        let mut longest = Duration::ZERO;
        while ended.get().is_none_or(|at| at.elapsed() < AFTERMATH) {
            let began = Instant::now();
            client.put("small", "x").await?;
            longest = longest.max(began.elapsed());
            sleep(PAUSE).await;
        }
        Ok(longest)
    };
    let (_, longest) = tokio::try_join!(requesting, writing)?;
    report::add(what, longest.as_secs_f64() * 1e3, "ms");
    Ok(())
}

/// Makes 250 MB of the default number of keys.
const KEYS_PER_MEGABYTE: u64 = 4_000;
/// Deleted values are written to the version history after the response.
const AFTERMATH: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(120);
