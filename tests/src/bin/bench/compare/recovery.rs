//! Followers that lack writes: after a VM snapshot, and behind a slow link.

use std::time::{Duration, Instant};

use etcd_client::{Client, GetOptions};
use holdfast_tests::harness::{fabric::Link, vm::VmSnapshot, wait};
use tokio::time::{sleep, timeout};

use super::{
    load::{key, value},
    members::Members,
    pair::MEMBERS,
};

/// Only the leader and one follower have some writes. That follower is reverted, and then the leader is away.
pub(crate) async fn revert(members: &mut Members) -> anyhow::Result<String> {
    const WRITES: u64 = 50;
    /// For the leader to notice the revert, and then for the others to elect a leader if they can.
    const PHASE: Duration = Duration::from_secs(5);
    let leader = members.leader().await?;
    let (follower, third) = ((leader + 1) % MEMBERS, (leader + 2) % MEMBERS);
    let dir = members.dir(follower).to_owned();
    let snapshot = VmSnapshot::take(members.process(follower), &dir).await?;
    members.kill(third);
    write(members, leader, WRITES, 256).await?;
    members.kill(follower);
    snapshot.revert()?;
    members.run(follower)?;
    sleep(PHASE).await;
    members.kill(leader);
    members.run(third)?;
    sleep(PHASE).await;
    members.run(leader)?;
    let client = members.endpoints()?.client_of(third).await?;
    let lost =
        WRITES - wait::until("a read", TIMEOUT, || count(&client, GetOptions::new())).await?;
    let fate = members
        .process(follower)
        .exited()
        .map_or("runs", |_| "has exited");
    Ok(format!(
        "{lost} of {WRITES} acknowledged writes lost; the follower {fate}"
    ))
}

/// The time from the start of a follower until it has the values that it missed.
pub(crate) async fn catch_up(members: &mut Members) -> anyhow::Result<String> {
    const VALUES: u64 = 200;
    const VALUE_BYTES: usize = 100_000;
    const MEGABITS_PER_SECOND: u64 = 10;
    let leader = members.leader().await?;
    let follower = (leader + 1) % MEMBERS;
    members.kill(follower);
    write(members, leader, VALUES, VALUE_BYTES).await?;
    members
        .fabric()
        .set_all(MEMBERS, Link::megabits_per_second(MEGABITS_PER_SECOND));
    let (began, before) = (Instant::now(), members.fabric().bytes_to(follower));
    members.run(follower)?;
    let client = members.endpoints()?.client_of(follower).await?;
    wait::until("it to catch up", TIMEOUT, || async {
        let local = GetOptions::new().with_serializable();
        count(&client, local).await.filter(|keys| *keys == VALUES)
    })
    .await?;
    let seconds = began.elapsed().as_secs_f64();
    let transfer = (VALUES * VALUE_BYTES as u64 * 8) as f64 / 1e6 / MEGABITS_PER_SECOND as f64;
    let sent = (members.fabric().bytes_to(follower) - before) as f64 / 1e6;
    Ok(format!(
        "{seconds:.1} s, {:.2} times the transfer time; {sent:.1} MB sent",
        seconds / transfer
    ))
}

async fn write(members: &Members, leader: usize, values: u64, bytes: usize) -> anyhow::Result<()> {
    let mut client = members.endpoints()?.client_of(leader).await?;
    for number in 0..values {
        client.put(key(number), value(bytes), None).await?;
    }
    Ok(())
}

async fn count(client: &Client, options: GetOptions) -> Option<u64> {
    let (mut client, options) = (
        client.kv_client(),
        options.with_from_key().with_count_only(),
    );
    let response = timeout(ATTEMPT_TIMEOUT, client.get(key(0), Some(options))).await;
    response.ok()?.ok()?.count().try_into().ok()
}

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(60);
