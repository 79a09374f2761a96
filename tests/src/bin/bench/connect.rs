//! What a program costs that connects, reads or writes one key, and ends.

use std::{fs, process::Command, time::Instant};

use anyhow::Context as _;
use holdfast_tests::harness::{Cluster, binaries, cluster::succeed};

use crate::{fill, report};

pub(crate) async fn measure(rounds: usize) -> anyhow::Result<()> {
    let cluster = Cluster::start().await?;
    let client = cluster.client().await?;
    client.put(LONE_KEY, "hello").await?;
    gets(&cluster, rounds)?;
    fill::fill(&client, 0..NEIGHBOURS, 16).await?;
    puts(&cluster, rounds)
}

fn gets(cluster: &Cluster, rounds: usize) -> anyhow::Result<()> {
    let before = children_ms()?;
    for _ in 0..rounds {
        kvctl(cluster, &["get", LONE_KEY])?;
    }
    let average = (children_ms()? - before) / rounds as f64;
    report::add("CPU time of `kvctl get`", average, "ms");
    Ok(())
}

/// `put` looks for other spellings of a new key, which must not cost more in a large folder.
fn puts(cluster: &Cluster, rounds: usize) -> anyhow::Result<()> {
    let (mut empty, mut large) = (report::histogram(), report::histogram());
    for round in 0..rounds as u64 {
        let neighbour = fill::key(round * NEIGHBOURS / rounds as u64);
        for (times, key) in [
            (&mut empty, format!("folder{round:08}/new")),
            (&mut large, format!("{neighbour}/new")),
        ] {
            let began = Instant::now();
            kvctl(cluster, &["put", &key, "hello"])?;
            times.record(began.elapsed().as_micros().try_into()?)?;
        }
    }
    for (place, times) in [("in an empty folder", empty), ("among 100,000 keys", large)] {
        let name = format!("`kvctl put` of a new key {place}: median");
        report::add(name, report::quantile_ms(&times, 0.5), "ms");
    }
    Ok(())
}

fn kvctl(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(binaries::kvctl());
    command.env("HOLDFAST_CONTEXT", cluster.context_file());
    succeed(command.args(arguments))
}

/// CPU time of all child processes that have ended.
fn children_ms() -> anyhow::Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // The name in brackets may contain blanks. After it, `cutime` and `cstime` are the 14th and 15th fields.
    let fields = stat.rsplit_once(')').context("it has a name")?.1;
    let ticks = fields.split_whitespace().skip(13).take(2);
    let ticks = ticks.map(str::parse::<f64>).sum::<Result<f64, _>>()?;
    Ok(ticks * 1_000.0 / TICKS_PER_SECOND)
}

const LONE_KEY: &str = "shop/greeting";
const NEIGHBOURS: u64 = 100_000;
/// On all Linux systems that Rust supports.
const TICKS_PER_SECOND: f64 = 100.0;
