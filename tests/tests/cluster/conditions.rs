//! With default settings, slow links, disks and machines cause no failed request, lost lease or election, and a
//! frozen leader is still replaced.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use holdfast_client::{LockOptions, Severity};
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, fabric::Link, vm},
    load::LoadOptions,
    nightly,
    scenario::{self, Scene},
};

use crate::findings::{find, until_found, until_found_as};

/// Calls `impose` repeatedly with the index of the leader, and then freezes the leader.
async fn endure(
    options: ClusterOptions,
    mut impose: impl AsyncFnMut(&mut Scene, usize) -> anyhow::Result<()>,
) {
    let load = LoadOptions {
        pause: Duration::from_millis(50),
        ..LoadOptions::default()
    };
    let history = scenario::run(options, load, async |scene| {
        let leader = scene.leader().await?;
        let before = term(scene).await?;
        let lock = scene
            .client
            .lock("locks/held", LockOptions::default())
            .await?;
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(nightly::or(5, 40)) {
            impose(scene, leader).await?;
            scene.load.progress(5).await?;
        }
        let terms = term(scene).await? - before;
        ensure!(terms == 0, "{terms} new terms without a failure");

        scene
            .freeze_and_thaw(leader, 20)
            .await
            .context("the failover")?;
        ensure!(lock.is_held(), "the lease was lost");
        lock.release().await?;
        scene.cluster.repair()
    })
    .await;
    history.assert_no_request_failed();
}

async fn term(scene: &Scene) -> anyhow::Result<u64> {
    let statuses = scene.cluster.statuses(&scene.client).await;
    let terms = statuses
        .into_iter()
        .filter_map(|(_, status)| Some(status?.term));
    terms.max().context("no node answers")
}

async fn all_links_slow(scene: &mut Scene, _leader: usize) -> anyhow::Result<()> {
    scene.cluster.fabric().set_all(3, Link::round_trip_ms(250));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn round_trips_of_250_ms_are_tolerated() {
    endure(ClusterOptions::proxied(), all_links_slow).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn the_timing_that_earlier_releases_wrote_means_the_defaults() {
    let timing = "{ heartbeat_ms = 50, election_min_ms = 60, election_max_ms = 240 }";
    let settings = vec![("timing", timing.to_owned())];
    endure(
        ClusterOptions {
            settings,
            ..ClusterOptions::proxied()
        },
        all_links_slow,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_distant_voter_is_tolerated_and_reported() {
    endure(ClusterOptions::proxied(), async |scene, leader| {
        let distant = scene.others(leader)[0];
        scene
            .cluster
            .fabric()
            .set_between(distant, 0..3, Link::round_trip_ms(250));
        let text = until_found(&scene.client, "link-slow").await.description;
        let mut numbers = text.split(' ').filter_map(|word| word.parse::<u32>().ok());
        ensure!(
            numbers.any(|milliseconds| milliseconds >= 100),
            "no round trip in: {text}"
        );
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_distant_witness_is_tolerated() {
    let options = ClusterOptions {
        nodes: 2,
        witnesses: 1,
        ..ClusterOptions::proxied()
    };
    endure(options, async |scene, _| {
        scene
            .cluster
            .fabric()
            .set_between(2, 0..2, Link::round_trip_ms(250));
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn syncs_of_300_ms_are_tolerated() {
    let options = ClusterOptions {
        slow_syncs: true,
        ..ClusterOptions::default()
    };
    endure(options, async |scene, _| {
        (0..3).try_for_each(|node| {
            scene
                .cluster
                .syncs()
                .delay(node, Duration::from_millis(300))
        })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn pauses_of_half_a_second_are_tolerated() {
    endure(ClusterOptions::default(), async |scene, _| {
        for node in 0..3 {
            scene.cluster.pause(node, Duration::from_millis(500)).await;
            scene.load.progress(20).await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: occupies all cores"]
async fn eight_busy_processes_per_core_are_tolerated() {
    let _busy = vm::busy_processes().unwrap();
    endure(ClusterOptions::default(), async |_, _| Ok(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_reaches_its_target_although_the_leader_is_frozen() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client_of(1).unwrap();
    let first = cluster.id(&client, 0).await.unwrap();
    // Not the winner of the election, which is the voter with the lowest id.
    let target = cluster.id(&client, 2).await.unwrap();
    client.cluster().transfer_leader(Some(first)).await.unwrap();
    cluster.wait_until_converged().await.unwrap();
    cluster.freeze(0);
    client
        .cluster()
        .transfer_leader(Some(target))
        .await
        .unwrap();
    client.put("key", "value").await.unwrap();
    assert_eq!(
        client.cluster().status().await.unwrap().leader,
        Some(target)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn slow_links_and_frequent_elections_are_reported() {
    let mut cluster = Cluster::start_with(ClusterOptions::proxied())
        .await
        .unwrap();
    let client = cluster.client().await.unwrap();
    for _ in 0..6 {
        client.cluster().transfer_leader(None).await.unwrap();
        cluster.wait_until_converged().await.unwrap();
    }
    assert_eq!(find(&client, "elections-frequent").await, None);

    // A frozen node may miss its election. Two of three nodes see each of these, so one sees at least five.
    for _ in 0..7 {
        let leader = cluster.leader(&client).await.unwrap();
        cluster.freeze(leader);
        let other = cluster.client_of((leader + 1) % 3).unwrap();
        other.put("key", "value").await.unwrap();
        cluster.thaw(leader);
        cluster.wait_until_converged().await.unwrap();
    }
    until_found(&client, "elections-frequent").await;

    cluster.fabric().set_all(3, Link::round_trip_ms(120));
    until_found_as(&client, "link-slow", Severity::Notice).await;
    cluster.fabric().set_all(3, Link::round_trip_ms(400));
    until_found_as(&client, "link-slow", Severity::Warning).await;
}
