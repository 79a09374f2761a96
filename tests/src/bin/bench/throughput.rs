//! Throughput and latency of clients with their own connections.

use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use holdfast_client::{Client, Consistency, ReadOptions};
use holdfast_tests::{figures, harness::Cluster};
use rand::RngExt as _;

use crate::{
    fill,
    report::{histogram, quantile_ms},
    schemas,
};

/// Starts a table for [`row`].
pub(crate) fn title(title: &str) {
    let columns = ["", "1 client: median", "p99", "64 clients: rate", "p99"];
    figures::table(title, &columns);
}

/// Measures and prints one kind of request.
pub(crate) async fn row(
    cluster: &Cluster,
    seconds: u64,
    name: &str,
    request: Request,
) -> anyhow::Result<()> {
    let one = run(cluster, 1, seconds, request).await?;
    let many = run(cluster, 64, seconds, request).await?;
    let rate = figures::rounded(many.rate, "/s");
    figures::row(&[
        name,
        &one.latency(0.5),
        &one.latency(0.99),
        &rate,
        &many.latency(0.99),
    ]);
    Ok(())
}

/// Puts and gets of 256 B.
pub(crate) async fn measure(seconds: u64) -> anyhow::Result<()> {
    title("Values of 256 B");
    let cluster = Cluster::start().await?;
    fill::fill(&cluster.client().await?, 0..KEYS, 256).await?;
    for (name, request) in [
        ("linearizable get", Request::Get(Consistency::Linearizable)),
        ("local get", Request::Get(Consistency::Local)),
        (
            "put",
            Request::Put {
                keys: KEYS,
                bytes: 256,
            },
        ),
    ] {
        row(&cluster, seconds, name, request).await?;
    }
    Ok(())
}

/// The result of a throughput measurement.
pub(crate) struct Figures {
    /// Requests per second.
    pub(crate) rate: f64,
    /// The latencies in microseconds.
    latencies: Histogram<u64>,
}

impl Figures {
    /// A quantile of the latencies, with its unit.
    pub(crate) fn latency(&self, quantile: f64) -> String {
        figures::rounded(quantile_ms(&self.latencies, quantile), "ms")
    }
}

/// What the clients send.
#[derive(Clone, Copy)]
pub(crate) enum Request {
    /// A put to one of `keys` keys.
    Put { keys: u64, bytes: usize },
    /// A put of a field whose service has a schema.
    PutField,
    /// A get of an existing key.
    Get(Consistency),
    /// A put of a secret.
    PutSecret,
    /// A reveal of an existing secret.
    Reveal,
}

impl Request {
    async fn send(self, client: &Client) -> bool {
        match self {
            Self::Put { keys, bytes } => {
                let key = fill::key(rand::rng().random_range(0..keys));
                client.put(key.as_str(), fill::value(bytes)).await.is_ok()
            }
            Self::PutField => {
                let field = rand::rng().random_range(0..schemas::FIELDS);
                let value = rand::rng().random_range(0..1_000_u32);
                client
                    .put(format!("checked/field{field}"), value)
                    .await
                    .is_ok()
            }
            Self::Get(consistency) => {
                let key = fill::key(rand::rng().random_range(0..KEYS));
                let options = ReadOptions {
                    consistency,
                    ..ReadOptions::default()
                };
                client
                    .get_with(key.as_str(), options)
                    .await
                    .is_ok_and(|found| found.is_some())
            }
            Self::PutSecret => {
                let key = fill::secret(rand::rng().random_range(0..KEYS));
                let secret = vec![0x5e; 64];
                client.secrets().put(key.as_str(), secret).await.is_ok()
            }
            Self::Reveal => {
                let key = fill::secret(rand::rng().random_range(0..KEYS));
                client.secrets().reveal(key.as_str()).await.is_ok()
            }
        }
    }
}

/// Sends the same request from each client repeatedly.
pub(crate) async fn run(
    cluster: &Cluster,
    clients: usize,
    seconds: u64,
    request: Request,
) -> anyhow::Result<Figures> {
    let mut connected = Vec::new();
    for _ in 0..clients {
        connected.push(cluster.client().await?);
    }
    let begin = Instant::now() + WARM_UP;
    let end = begin + Duration::from_secs(seconds);
    let tasks: Vec<_> = connected
        .into_iter()
        .map(|client| {
            tokio::spawn(async move {
                let (mut latencies, mut failed) = (histogram(), 0);
                loop {
                    let sent = Instant::now();
                    if sent >= end {
                        return (latencies, failed);
                    }
                    let is_ok = request.send(&client).await;
                    let now = Instant::now();
                    if now < begin || now >= end {
                        continue;
                    }
                    if is_ok {
                        let micros = u64::try_from((now - sent).as_micros()).unwrap_or(u64::MAX);
                        latencies.saturating_record(micros.max(1));
                    } else {
                        failed += 1;
                    }
                }
            })
        })
        .collect();
    let mut figures = Figures {
        rate: 0.0,
        latencies: histogram(),
    };
    for task in tasks {
        let (latencies, failed) = task.await?;
        figures.latencies.add(latencies)?;
        anyhow::ensure!(failed == 0, "{failed} requests of a client failed");
    }
    figures.rate = figures.latencies.len() as f64 / seconds as f64;
    Ok(figures)
}

/// Number of keys.
pub(crate) const KEYS: u64 = 1_000;
const WARM_UP: Duration = Duration::from_secs(1);
