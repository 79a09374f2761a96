//! CPU time of a program that connects, reads one key and ends.

use std::{fs, process::Command};

use anyhow::Context as _;
use holdfast_tests::harness::{Cluster, binaries};

use crate::report;

/// The average of many runs of `kvctl get`.
pub(crate) async fn measure(rounds: usize) -> anyhow::Result<()> {
    let cluster = Cluster::start().await?;
    cluster
        .client()
        .await?
        .put("shop/greeting", "hello")
        .await?;
    let before = children_ms()?;
    for _ in 0..rounds {
        let mut command = Command::new(binaries::kvctl());
        command.args(["get", "shop/greeting"]);
        let output = command
            .env("HOLDFAST_CONTEXT", cluster.context_file())
            .output()?;
        anyhow::ensure!(output.status.success(), "kvctl failed: {output:?}");
    }
    let average = (children_ms()? - before) / rounds as f64;
    let name = "CPU time of `kvctl get`";
    report::add(name, average, "ms");
    Ok(())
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

/// On all Linux systems that Rust supports.
const TICKS_PER_SECOND: f64 = 100.0;
