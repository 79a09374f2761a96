//! Writing and revealing secrets, and rewrapping them in a rotation.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _};
use holdfast_client::Client;
use holdfast_tests::{
    figures,
    harness::{Cluster, wait},
    recovery,
};

use crate::{
    fill,
    throughput::{KEYS, Request, row, title},
};

/// Secrets of 64 B, the length of a long password.
pub(crate) async fn measure(seconds: u64) -> anyhow::Result<()> {
    title("Secrets of 64 B");
    let cluster = Cluster::start().await?;
    let client = cluster.client().await?;
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares")).await?;
    put_secrets(&client, 0..KEYS).await?;
    row(
        &cluster,
        seconds,
        "reveal, recorded on disk first",
        Request::Reveal,
    )
    .await?;
    row(&cluster, seconds, "put", Request::PutSecret).await?;
    rotate(&client).await
}

/// Writes a secret for each number, several at a time.
async fn put_secrets(client: &Client, numbers: std::ops::Range<u64>) -> anyhow::Result<()> {
    let puts = numbers.map(|number| async move {
        let secret = vec![0x5e; SECRET_BYTES];
        client
            .secrets()
            .put(fill::secret(number).as_str(), secret)
            .await
    });
    futures::stream::iter(puts)
        .buffer_unordered(64)
        .try_for_each(|_| std::future::ready(Ok(())))
        .await?;
    Ok(())
}

/// The time from the new epoch until no data key uses an older one.
async fn rotate(client: &Client) -> anyhow::Result<()> {
    let began = Instant::now();
    client.keyring().rotate("a measurement").await?;
    let status = wait::until("the rotation to end", ROTATION, || async {
        let status = client.keyring().status().await.ok()?;
        (!status.is_rotating()).then_some(status)
    })
    .await?;
    let (count, took) = (status.secrets as f64, began.elapsed().as_secs_f64());
    let [count, rate] = [count, count / took].map(|value| figures::rounded(value, ""));
    println!("\nA rotation rewrapped {count} data keys, {rate} per second.");
    Ok(())
}

const SECRET_BYTES: usize = 64;
const ROTATION: Duration = Duration::from_secs(600);
