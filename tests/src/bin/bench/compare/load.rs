//! Throughput and latency of clients with their own connections, and of tasks that share some.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use etcd_client::{Client, Compare, CompareOp, GetOptions, Txn, TxnOp};
use futures::{StreamExt as _, TryStreamExt as _};
use hdrhistogram::Histogram;
use holdfast_tests::etcd::Endpoints;
use rand::RngExt as _;

use super::{
    pair::{Pair, Side},
    process::processor_time,
    report::Report,
    samples::Samples,
};

/// How a measurement is repeated.
#[derive(Clone, Copy)]
pub(crate) struct Turns {
    /// Number of rounds. Each measures both sides.
    pub(crate) rounds: usize,
    /// The length of a measurement in a round.
    pub(crate) length: Duration,
    /// Number of clients instead of the default ones.
    pub(crate) clients: Option<usize>,
    /// Only this side.
    pub(crate) only: Option<Side>,
}

/// Puts of 256 B to one of 10,000 keys.
pub(crate) async fn puts(report: &mut Report, pair: &mut Pair, turns: Turns) -> anyhow::Result<()> {
    report.title("Puts of 256 B");
    for senders in turns.of(&[1, 64, 256]) {
        let figures = compare(pair, turns, senders, Request::Put).await?;
        figures.add(report, "puts", senders);
    }
    Ok(())
}

/// Gets of 256 B.
pub(crate) async fn gets(report: &mut Report, pair: &mut Pair, turns: Turns) -> anyhow::Result<()> {
    for (serializable, subject) in [(false, "Linearizable gets"), (true, "Serializable gets")] {
        report.title(subject);
        for senders in turns.of(&[1, 64]) {
            let figures = compare(pair, turns, senders, Request::Get { serializable }).await?;
            figures.add(report, subject, senders);
        }
    }
    Ok(())
}

/// Transactions that read and replace a key if it exists.
pub(crate) async fn transactions(
    report: &mut Report,
    pair: &mut Pair,
    turns: Turns,
) -> anyhow::Result<()> {
    report.title("Transactions: compare, then get and put");
    let senders = Senders::Clients(turns.clients.unwrap_or(64));
    let figures = compare(pair, turns, senders, Request::Transaction).await?;
    figures.add(report, "transactions", senders);
    Ok(())
}

/// Writes `count` keys on both sides, in transactions of etcd's default maximum size.
pub(crate) async fn fill(pair: &Pair, keys: u64, bytes: usize) -> anyhow::Result<()> {
    for side in Side::in_round(0) {
        let client = pair.endpoints(side)?.client().await?;
        let batches = (0..keys).step_by(BATCH).map(|first| {
            let mut client = client.clone();
            async move {
                let numbers = first..keys.min(first + BATCH as u64);
                let puts = numbers.map(|number| TxnOp::put(key(number), value(bytes), None));
                client
                    .txn(Txn::new().and_then(puts.collect::<Vec<_>>()))
                    .await
            }
        });
        futures::stream::iter(batches)
            .buffer_unordered(BATCHES_AT_ONCE)
            .try_for_each(async |_| Ok(()))
            .await?;
    }
    Ok(())
}

/// The key of a number.
pub(crate) fn key(number: u64) -> Vec<u8> {
    format!("bench/{number:08}").into_bytes()
}

/// An incompressible value.
pub(crate) fn value(bytes: usize) -> Vec<u8> {
    let mut value = vec![0; bytes];
    rand::fill(&mut value[..]);
    value
}

/// What the clients send.
#[derive(Clone, Copy)]
enum Request {
    Put,
    Get { serializable: bool },
    Transaction,
}

/// The senders. Each sends one request after the other.
#[derive(Clone, Copy)]
enum Senders {
    /// Clients with their own connections.
    Clients(usize),
    /// 64 tasks that share 8 connections, which are spread over the members.
    Tasks,
}

/// The results of both sides.
#[derive(Default)]
struct Figures {
    rate: Samples,
    p50: Samples,
    p99: Samples,
    /// Processor time of all servers, in microseconds per request.
    servers: Samples,
}

impl Turns {
    fn of(self, clients: &[usize]) -> Vec<Senders> {
        let clients = clients.iter().copied().map(Senders::Clients);
        match self.clients {
            Some(only) => vec![Senders::Clients(only)],
            None => clients.chain([Senders::Tasks]).collect(),
        }
    }
}

impl Figures {
    fn add(self, report: &mut Report, subject: &'static str, senders: Senders) {
        let name = match senders {
            Senders::Clients(1) => return report.add(subject, "1 client: p50", "ms", self.p50),
            Senders::Clients(count) => format!("{count} clients"),
            Senders::Tasks => "64 tasks on 8 connections".to_owned(),
        };
        report.add(subject, format!("{name}: rate"), "/s", self.rate);
        report.add(subject, format!("{name}: p99"), "ms", self.p99);
        report.add(subject, format!("{name}: CPU time"), "µs", self.servers);
    }
}

impl Senders {
    async fn connect(self, endpoints: &Endpoints) -> anyhow::Result<Vec<Client>> {
        match self {
            Self::Clients(count) => {
                let mut clients = Vec::with_capacity(count);
                for _ in 0..count {
                    clients.push(endpoints.client().await?);
                }
                Ok(clients)
            }
            Self::Tasks => {
                let connect = |number| endpoints.client_of(number % endpoints.urls.len());
                let clients = futures::future::try_join_all((0..8).map(connect)).await?;
                Ok(clients.into_iter().cycle().take(64).collect())
            }
        }
    }
}

/// Sends the same requests to both sides, round by round. The senders stay connected.
async fn compare(
    pair: &mut Pair,
    turns: Turns,
    senders: Senders,
    request: Request,
) -> anyhow::Result<Figures> {
    let keys: Arc<[Vec<u8>]> = (0..KEYS).map(key).collect();
    let mut sides = Vec::new();
    for side in Side::in_round(0) {
        let connected = senders.connect(&pair.endpoints(side)?).await?;
        // Connects and warms up. The results are ignored.
        run(&connected, &keys, CONNECT, request).await?;
        sides.push(connected);
    }
    let mut figures = Figures::default();
    for round in 0..turns.rounds {
        for side in Side::in_round(round) {
            if turns.only.is_some_and(|only| only != side) {
                continue;
            }
            let clients = &sides[side as usize];
            let servers = pair.pids(side);
            let before = processor_time(&servers)?;
            let began = Instant::now();
            let latencies = run(clients, &keys, turns.length, request).await?;
            let took = began.elapsed().as_secs_f64();
            let rate = latencies.len() as f64 / turns.length.as_secs_f64();
            figures.rate.push(side, rate);
            // Includes the warm-up and its requests.
            let each = |used: Duration| used.as_secs_f64() * 1e6 / (rate * took);
            let used = processor_time(&servers)? - before;
            figures.servers.push(side, each(used));
            let quantile = |quantile| latencies.value_at_quantile(quantile) as f64 / 1e3;
            figures.p50.push(side, quantile(0.5));
            figures.p99.push(side, quantile(0.99));
        }
    }
    Ok(figures)
}

/// Each sender repeats the same request. Returns latencies in microseconds.
async fn run(
    clients: &[Client],
    keys: &Arc<[Vec<u8>]>,
    length: Duration,
    request: Request,
) -> anyhow::Result<Histogram<u64>> {
    let begin = Instant::now() + WARM_UP;
    let end = begin + length;
    let tasks: Vec<_> = clients
        .iter()
        .map(|client| tokio::spawn(send(client.clone(), keys.clone(), begin..end, request)))
        .collect();
    let mut all = histogram();
    for task in tasks {
        all.add(task.await??)?;
    }
    Ok(all)
}

async fn send(
    mut client: Client,
    keys: Arc<[Vec<u8>]>,
    counted: std::ops::Range<Instant>,
    request: Request,
) -> anyhow::Result<Histogram<u64>> {
    let value = value(256);
    let mut latencies = histogram();
    let mut sent = Instant::now();
    while sent < counted.end {
        let key = keys[rand::rng().random_range(0..keys.len())].clone();
        match request {
            Request::Put => {
                client.put(key, value.clone(), None).await?;
            }
            Request::Get { serializable } => {
                let options = serializable.then(|| GetOptions::new().with_serializable());
                let found = client.get(key, options).await?;
                anyhow::ensure!(found.kvs().len() == 1, "a key is gone");
            }
            Request::Transaction => {
                let there = Compare::create_revision(key.clone(), CompareOp::Greater, 0);
                let then = [
                    TxnOp::get(key.clone(), None),
                    TxnOp::put(key, value.clone(), None),
                ];
                let transaction = Txn::new().when([there]).and_then(then);
                let answer = client.txn(transaction).await?;
                anyhow::ensure!(answer.succeeded(), "a key is gone");
            }
        }
        let now = Instant::now();
        if sent >= counted.start && now < counted.end {
            let micros = u64::try_from((now - sent).as_micros()).unwrap_or(u64::MAX);
            latencies.saturating_record(micros.max(1));
        }
        sent = now;
    }
    Ok(latencies)
}

/// From a microsecond to a minute, with three digits.
fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 60_000_000, 3).expect("the bounds are in order")
}

/// Number of keys.
pub(crate) const KEYS: u64 = 10_000;
const CONNECT: Duration = Duration::from_secs(1);
const WARM_UP: Duration = Duration::from_millis(300);
/// The default of etcd's `--max-txn-ops`.
const BATCH: usize = 128;
const BATCHES_AT_ONCE: usize = 4;
