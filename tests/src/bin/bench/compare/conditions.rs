//! Availability with default settings on slow links, disks and machines, as a Markdown table.
//!
//! Each row has new clusters. Under its condition, a client sends 50 puts and 50 linearizable gets a second for 5 s,
//! without retries; a request fails after 5 s, as with etcdctl. Then the leader fails once. Timeouts determine these
//! results, so both sides run at the same time, except in the rows of a LAN.

use std::time::Duration;

use futures::future::join_all;
use holdfast_tests::{
    figures,
    harness::{ClusterOptions, fabric::Link, vm},
};
use tokio::time::{sleep, timeout};

use super::{
    failover::{Failure, LAN_PACE, fail_over},
    load::{key, value},
    members::Members,
    pair::{MEMBERS, Match, Pair},
    recovery,
};

/// Round trips, syncs and pauses are in milliseconds.
#[derive(Clone, Copy)]
enum Condition {
    AllLinks(u64),
    DistantVoter(u64),
    DistantWitness(u64),
    Syncs(u64),
    Pauses(u64),
    Busy,
}

/// Prints the table.
pub(crate) async fn measure([theirs, ours]: [&str; 2], with: Match<'_>) -> anyhow::Result<()> {
    figures::table("Slow links and disks", &["condition", ours, theirs]);
    for (condition, failure) in ROWS {
        let pair = Pair::start_with(with, &condition.options()).await?;
        let busy = match condition {
            Condition::Busy => vm::busy_processes()?,
            _ => Vec::new(),
        };
        let name = format!(
            "{}; then {}",
            condition.describe(busy.len()),
            describe(failure)
        );
        row(&name, pair, async |members| {
            endure(members, condition, failure).await
        })
        .await;
    }

    let pair = Pair::start_with(with, &Condition::Syncs(0).options()).await?;
    row(describe(Failure::DiskHangs), pair, async |members| {
        let gap = fail_over(members, Failure::DiskHangs, PACE).await?;
        Ok(format!("leader replaced; no write for {}", in_words(gap)))
    })
    .await;
    let name = "a follower returns from a VM snapshot, later the leader dies";
    row(name, Pair::start(with).await?, recovery::revert).await;
    let pair = Pair::start_with(with, &ClusterOptions::proxied()).await?;
    row(
        "a follower catches up 20 MB at 10 Mbit/s",
        pair,
        recovery::catch_up,
    )
    .await;

    for (failure, rank, rounds) in [(Failure::Frozen, 5, 5), (Failure::Killed, 19, 20)] {
        let mut pair = Pair::start(with).await?;
        let ours = repeat(&mut pair.ours, failure, rank, rounds).await;
        let theirs = repeat(&mut pair.theirs, failure, rank, rounds).await;
        println!(
            "| LAN; {} | {} | {} |",
            describe(failure),
            cell(ours),
            cell(theirs)
        );
    }
    Ok(())
}

impl Condition {
    fn options(self) -> ClusterOptions {
        match self {
            Self::AllLinks(_) | Self::DistantVoter(_) => ClusterOptions::proxied(),
            Self::DistantWitness(_) => ClusterOptions {
                nodes: MEMBERS - 1,
                witnesses: 1,
                ..ClusterOptions::proxied()
            },
            Self::Syncs(_) => ClusterOptions {
                slow_syncs: true,
                ..ClusterOptions::default()
            },
            Self::Pauses(_) | Self::Busy => ClusterOptions::default(),
        }
    }

    fn describe(self, busy_processes: usize) -> String {
        match self {
            Self::AllLinks(ms) => format!("round trip of {ms} ms"),
            Self::DistantVoter(ms) => format!("one voter {ms} ms away"),
            Self::DistantWitness(ms) => format!("witness (etcd: voter) {ms} ms away"),
            Self::Syncs(ms) => format!("syncs of {ms} ms"),
            Self::Pauses(ms) => format!("each node pauses for {ms} ms"),
            Self::Busy => format!("{busy_processes} busy processes"),
        }
    }

    async fn impose(self, members: &mut Members, leader: usize) -> anyhow::Result<()> {
        match self {
            Self::AllLinks(ms) => members.fabric().set_all(MEMBERS, Link::round_trip_ms(ms)),
            Self::DistantVoter(ms) | Self::DistantWitness(ms) => {
                // A witness is the last member.
                let distant = if leader == MEMBERS - 1 {
                    0
                } else {
                    MEMBERS - 1
                };
                members
                    .fabric()
                    .set_between(distant, 0..MEMBERS, Link::round_trip_ms(ms));
            }
            Self::Syncs(ms) => {
                for member in 0..MEMBERS {
                    members.syncs().delay(member, Duration::from_millis(ms))?;
                }
            }
            Self::Pauses(ms) => {
                for member in 0..MEMBERS {
                    sleep(Duration::from_secs(1)).await;
                    vm::pause(members.process(member), Duration::from_millis(ms)).await;
                }
            }
            Self::Busy => {}
        }
        Ok(())
    }
}

async fn endure(
    members: &mut Members,
    condition: Condition,
    failure: Failure,
) -> anyhow::Result<String> {
    let client = members.endpoints()?.client().await?;
    let (leader, before) = (members.leader().await?, term(members).await?);
    let request = async |number: u32| {
        sleep(PACE / 2 * number).await;
        let (mut client, key) = (client.kv_client(), key(number.into()));
        let succeeds = async {
            match number % 2 {
                0 => client.put(key, value(256), None).await.is_ok(),
                _ => client.get(key, None).await.is_ok(),
            }
        };
        timeout(REQUEST_TIMEOUT, succeeds).await == Ok(true)
    };
    let (imposed, outcomes) = tokio::join!(
        condition.impose(members, leader),
        join_all((0..REQUESTS).map(request))
    );
    imposed?;
    let failed = outcomes.iter().filter(|succeeded| !**succeeded).count();
    let terms = term(members).await? - before;
    let failover = cell(fail_over(members, failure, PACE).await.map(in_words));
    Ok(format!(
        "{failed} of {REQUESTS} requests failed, {terms} new terms; failover {failover}"
    ))
}

/// The median of several failovers, and the one at `rank`, counted from the fastest.
async fn repeat(
    members: &mut Members,
    failure: Failure,
    rank: usize,
    rounds: usize,
) -> anyhow::Result<String> {
    let mut gaps = Vec::new();
    for _ in 0..rounds {
        gaps.push(fail_over(members, failure, LAN_PACE).await?);
    }
    gaps.sort();
    let (median, ranked) = (in_words(gaps[rounds / 2]), in_words(gaps[rank - 1]));
    Ok(format!(
        "median {median}; {rank} of {rounds} within {ranked}"
    ))
}

/// The highest term of the members that serve clients.
async fn term(members: &Members) -> anyhow::Result<u64> {
    let endpoints = members.endpoints()?;
    let mut term = 0;
    for member in 0..endpoints.urls.len() {
        let status = endpoints.client_of(member).await?.status().await?;
        term = term.max(status.raft_term());
    }
    Ok(term)
}

async fn row(
    name: &str,
    mut pair: Pair,
    measure: impl AsyncFn(&mut Members) -> anyhow::Result<String>,
) {
    let (ours, theirs) = tokio::join!(measure(&mut pair.ours), measure(&mut pair.theirs));
    println!("| {name} | {} | {} |", cell(ours), cell(theirs));
}

/// That a cluster does not recover is a result, too.
fn cell(result: anyhow::Result<String>) -> String {
    result.unwrap_or_else(|error| format!("**{error}**"))
}

fn describe(failure: Failure) -> &'static str {
    match failure {
        Failure::Killed => "leader killed",
        Failure::Restarted => "leader restarted",
        Failure::Frozen => "leader frozen",
        Failure::DiskHangs => "the leader's disk hangs",
    }
}

fn in_words(time: Duration) -> String {
    match time.as_millis() {
        milliseconds @ ..1_000 => format!("{milliseconds} ms"),
        _ => format!("{:.1} s", time.as_secs_f64()),
    }
}

const ROWS: [(Condition, Failure); 10] = [
    (Condition::AllLinks(52), Failure::Frozen),
    (Condition::AllLinks(60), Failure::Frozen),
    (Condition::AllLinks(120), Failure::Frozen),
    (Condition::AllLinks(250), Failure::Frozen),
    (Condition::DistantVoter(120), Failure::Frozen),
    (Condition::DistantWitness(80), Failure::Killed),
    (Condition::Syncs(70), Failure::Restarted),
    (Condition::Syncs(300), Failure::Frozen),
    (Condition::Pauses(500), Failure::Frozen),
    (Condition::Busy, Failure::Frozen),
];
const PACE: Duration = Duration::from_millis(20);
const REQUESTS: u32 = 500;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
