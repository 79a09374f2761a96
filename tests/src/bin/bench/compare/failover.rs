//! The time without acknowledged puts after the leader has failed.
//!
//! Puts are sent at a fixed rate, independently of earlier ones, so lost and delayed puts do not delay others. The gap
//! is the longest time between two acknowledgements from the failure until puts succeed again.

use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use etcd_client::Client;
use holdfast_tests::harness::wait;
use parking_lot::Mutex;
use rustix::process::Signal;
use tokio::{task::JoinSet, time::MissedTickBehavior};

use super::{
    load::{key, value},
    members::Members,
    pair::{MEMBERS, Match, Pair, Side},
    report::Report,
    samples::Samples,
};

/// Kills the leader of each side repeatedly.
pub(crate) async fn measure(
    report: &mut Report,
    with: Match<'_>,
    rounds: usize,
) -> anyhow::Result<()> {
    report.title("SIGKILL of the leader, until puts are acknowledged again");
    let mut pair = Pair::start(with).await?;
    let mut gaps = Samples::default();
    for round in 0..rounds {
        for side in Side::in_round(round) {
            let gap = fail_over(pair.side_mut(side), Failure::Killed, LAN_PACE).await?;
            pair.side(side).wait_until_converged().await?;
            gaps.push(side, gap.as_secs_f64() * 1e3);
        }
    }
    let worst = gaps.worst();
    report.add("failover", "gap: median", "ms", gaps);
    report.add("failover", "gap: worst", "ms", worst);
    Ok(())
}

/// How the leader fails.
#[derive(Clone, Copy)]
pub(crate) enum Failure {
    Killed,
    /// Killed and started again at once.
    Restarted,
    Frozen,
    /// Its syncs do not return.
    DiskHangs,
}

/// The gap of one failure, with a put at each `pace`. Repairs the member afterwards.
pub(crate) async fn fail_over(
    members: &mut Members,
    failure: Failure,
    pace: Duration,
) -> anyhow::Result<Duration> {
    members.wait_until_converged().await?;
    let writer = Writer::start(members.endpoints()?.client().await?, pace);
    writer.flow().await?;
    let leader = members.leader().await?;
    let failed = Instant::now();
    match failure {
        Failure::Killed => members.kill(leader),
        Failure::Restarted => {
            members.kill(leader);
            members.run(leader)?;
        }
        Failure::Frozen => members.process(leader).signal(Signal::STOP),
        Failure::DiskHangs => hang_until_replaced(members, leader).await?,
    }
    writer.flow().await?;
    // A fixed time, because delayed puts may cause a second gap.
    tokio::time::sleep(Duration::from_millis(300)).await;
    writer.flow().await?;
    let gap = writer.longest_gap_since(failed);
    match failure {
        Failure::Killed => members.run(leader)?,
        Failure::Restarted => {}
        Failure::Frozen => members.process(leader).signal(Signal::CONT),
        Failure::DiskHangs => members.syncs().heal(leader)?,
    }
    Ok(gap)
}

/// Followers can commit without the leader's disk, so acknowledged puts do not show that it was replaced.
async fn hang_until_replaced(members: &Members, leader: usize) -> anyhow::Result<()> {
    let mut follower = members
        .endpoints()?
        .client_of((leader + 1) % MEMBERS)
        .await?;
    let before = follower.status().await?.leader();
    members.syncs().hang(leader)?;
    wait::until("another leader", TIMEOUT, || async {
        let now = follower.clone().status().await.ok()?.leader();
        (now != 0 && now != before).then_some(())
    })
    .await
}

/// Sends puts at a fixed rate until it is dropped.
struct Writer {
    /// From the sending of each put to its acknowledgement.
    acknowledged: Arc<Mutex<Vec<Range<Instant>>>>,
    _pace: JoinSet<()>,
}

impl Writer {
    fn start(client: Client, interval: Duration) -> Self {
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let mut pace = JoinSet::new();
        pace.spawn(keep_pace(client, interval, acknowledged.clone()));
        Self {
            acknowledged,
            _pace: pace,
        }
    }

    /// Waits until some puts that are sent from now on are acknowledged.
    async fn flow(&self) -> anyhow::Result<()> {
        let now = Instant::now();
        let count = || {
            self.acknowledged
                .lock()
                .iter()
                .filter(|put| put.start > now)
                .count()
        };
        wait::until_true("puts to flow", TIMEOUT, || count() >= FLOWS).await
    }

    fn longest_gap_since(&self, failed: Instant) -> Duration {
        let acknowledged = self.acknowledged.lock();
        let first = acknowledged
            .partition_point(|put| put.end < failed)
            .saturating_sub(1);
        let pairs = acknowledged[first..].windows(2);
        pairs
            .map(|pair| pair[1].end - pair[0].end)
            .max()
            .unwrap_or_default()
    }
}

async fn keep_pace(
    client: Client,
    interval: Duration,
    acknowledged: Arc<Mutex<Vec<Range<Instant>>>>,
) {
    let mut pace = tokio::time::interval(interval);
    pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut puts = JoinSet::new();
    for number in 0..u64::MAX {
        pace.tick().await;
        let sent = Instant::now();
        while puts.try_join_next().is_some() {}
        let mut client = client.clone();
        let acknowledged = acknowledged.clone();
        puts.spawn(async move {
            // A failed put is not acknowledged. The next one is sent anyway.
            if client
                .put(key(number % 1_000), value(256), None)
                .await
                .is_ok()
            {
                // Under the lock, so that the list is ordered.
                let mut acknowledged = acknowledged.lock();
                acknowledged.push(sent..Instant::now());
            }
        });
    }
}

/// The interval of puts, and so the resolution of a gap, on a LAN.
pub(crate) const LAN_PACE: Duration = Duration::from_millis(5);
const FLOWS: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(20);
