//! Resources of the servers: memory and processor time while idle, memory and disk with 100,000 keys, and the time
//! of a restart after all members were killed.

use std::time::{Duration, Instant};

use etcd_client::Client;
use holdfast_tests::harness::wait;

use super::{
    load,
    pair::{MEMBERS, Match, Pair, Side},
    process::{disk_megabytes, processor_time, resident_megabytes},
    report::Report,
    samples::Samples,
};

/// Measures all of these. Where members differ, the largest counts.
pub(crate) async fn measure(
    report: &mut Report,
    with: Match<'_>,
    rounds: usize,
) -> anyhow::Result<()> {
    report.title("Footprint of a member");
    let starts = rounds.clamp(1, STARTS);
    let (mut memory, mut processor) = (Samples::default(), Samples::default());
    let mut pair = Pair::start(with).await?;
    for start in 0..starts {
        if start > 0 {
            drop(pair);
            pair = Pair::start(with).await?;
        }
        idle(&mut pair, &mut memory, &mut processor).await?;
    }
    report.add("footprint", "memory, idle", "MB", memory);
    report.add("footprint", "processor, idle", "%", processor);

    load::fill(&pair, KEYS, 256).await?;
    let (mut memory, mut disk) = (Samples::default(), Samples::default());
    for side in Side::in_round(0) {
        pair.side(side).wait_until_converged().await?;
        memory.push(side, resident_megabytes(&pair.pids(side))?);
        let mut most: f64 = 0.0;
        for dir in pair.dirs(side) {
            most = most.max(disk_megabytes(dir)?);
        }
        disk.push(side, most);
    }
    report.add("footprint", "memory, 100,000 keys of 256 B", "MB", memory);
    report.add("footprint", "disk, 100,000 keys of 256 B", "MB", disk);

    let mut restart = Samples::default();
    for round in 0..rounds.clamp(1, RESTARTS) {
        for side in Side::in_round(round) {
            restart.push(side, serves_again(&mut pair, side).await?);
        }
    }
    report.add(
        "footprint",
        "all killed and started: first put",
        "s",
        restart,
    );

    let mut program = Samples::default();
    for side in Side::in_round(0) {
        let bytes = std::fs::metadata(pair.side(side).program()?)?.len();
        program.push(side, bytes as f64 / 1e6);
    }
    report.add("footprint", "program file", "MB", program);
    Ok(())
}

async fn idle(
    pair: &mut Pair,
    memory: &mut Samples,
    processor: &mut Samples,
) -> anyhow::Result<()> {
    let mut before = Vec::new();
    for side in Side::in_round(0) {
        before.push(processor_time(&pair.pids(side))?);
    }
    let began = Instant::now();
    // A fixed time, because the consumption of an idle member is measured over it.
    tokio::time::sleep(IDLE).await;
    for side in Side::in_round(0) {
        let pids = pair.pids(side);
        let ran = processor_time(&pids)? - before[side as usize];
        let share = ran.as_secs_f64() / began.elapsed().as_secs_f64() / MEMBERS as f64;
        processor.push(side, share * 100.0);
        memory.push(side, resident_megabytes(&pids)?);
    }
    Ok(())
}

/// Seconds from starting all members until a put is acknowledged.
async fn serves_again(pair: &mut Pair, side: Side) -> anyhow::Result<f64> {
    let client = pair.endpoints(side)?.client().await?;
    pair.side_mut(side).kill_all();
    let began = Instant::now();
    for member in 0..MEMBERS {
        pair.side_mut(side).run(member)?;
    }
    let put = || attempt(client.clone());
    wait::until("a put", Duration::from_secs(60), put).await?;
    let seconds = began.elapsed().as_secs_f64();
    pair.side(side).wait_until_converged().await?;
    Ok(seconds)
}

/// Sends a put. None if it fails or there is no leader yet.
async fn attempt(mut client: Client) -> Option<()> {
    let put = client.put(load::key(0), load::value(256), None);
    let answered = tokio::time::timeout(ATTEMPT, put).await.ok()?;
    answered.is_ok().then_some(())
}

const KEYS: u64 = 100_000;
const IDLE: Duration = Duration::from_secs(5);
const ATTEMPT: Duration = Duration::from_millis(500);
/// Maximum number of new clusters and restarts.
const STARTS: usize = 3;
const RESTARTS: usize = 5;
