//! Nodes that answer although their syncs do not return.

use std::time::Duration;

use holdfast_client::Severity;
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, outage::Verdict, program::kvctl, wait},
    load::LoadOptions,
    scenario,
};

use crate::{
    findings::{until_check, until_found_as, until_gone, until_metric},
    quorum::until_page_contains,
};

fn options() -> ClusterOptions {
    ClusterOptions {
        slow_syncs: true,
        ..ClusterOptions::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_leader_whose_disk_hangs_is_replaced_unready_and_reported() {
    let load = LoadOptions {
        pause: Duration::from_millis(50),
        ..LoadOptions::default()
    };
    scenario::run(options(), load, async |scene| {
        let leader = scene.leader().await?;
        scene.fault(format!("the disk of the leader, node {leader}, hangs"));
        scene.cluster.syncs().hang(leader)?;
        let replaced = || async { scene.leader().await.ok().filter(|now| *now != leader) };
        wait::until("another leader", TIMEOUT, replaced).await?;
        scene.load.progress(50).await?;
        until_page_contains(scene.cluster.http(leader), "/readyz", "503 ").await;
        for node in 0..3 {
            let client = scene.cluster.client_of(node)?;
            let finding = until_found_as(&client, "disk-stalled", Severity::Critical).await;
            assert_eq!(finding.subject, scene.cluster.name(leader));
            until_gone(&client, "no-leader").await;
        }

        scene.fault("healed");
        scene.cluster.repair()?;
        until_page_contains(scene.cluster.http(leader), "/readyz", "200 OK").await;
        until_gone(&scene.client, "disk-stalled").await;
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn an_outage_in_which_all_nodes_answer_is_reported_until_it_ends() {
    const METRIC: &str =
        r#"holdfast_finding{id="not-committing",severity="critical",subject="cluster"} 1"#;
    let mut cluster = Cluster::start_with(options()).await.unwrap();
    let (client, context) = (cluster.client().await.unwrap(), cluster.context_file());
    let healthy = async |timeout| {
        kvctl(
            &context,
            &["status", "--wait", "healthy", "--timeout", timeout],
        )
        .await
    };
    let leader = cluster.leader(&client).await.unwrap();
    for follower in (0..3).filter(|node| *node != leader) {
        cluster.syncs().hang(follower).unwrap();
    }
    let is_judged = || cluster.outage_verdict() != Verdict::NoOutage;
    wait::until_true("the outage", TIMEOUT, is_judged)
        .await
        .unwrap();
    assert_eq!(cluster.outage_verdict(), Verdict::Reported);

    for node in 0..3 {
        until_found_as(
            &cluster.client_of(node).unwrap(),
            "not-committing",
            Severity::Critical,
        )
        .await;
    }
    let status = kvctl(&context, &["-o", "json", "status"]).await;
    assert!(status.stdout.contains("not-committing"), "{status:?}");
    assert_eq!(status.code, Some(4));
    until_check(&context, 2, "HOLDFAST CRITICAL").await;
    assert_ne!(healthy("2s").await.code, Some(0));
    until_metric(&cluster, METRIC, true).await;

    cluster.repair().unwrap();
    healthy("30s").await.success();
    client.put("key", "value").await.unwrap();
    until_check(&context, 0, "HOLDFAST OK").await;
    until_metric(&cluster, METRIC, false).await;
}

/// Consensus answers heartbeats without the disk, so these followers could pass for successors.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: waits for hanging disks"]
async fn a_leader_does_not_hand_over_to_followers_whose_disks_hang_too() {
    let mut cluster = Cluster::start_with(options()).await.unwrap();
    let client = cluster.client().await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    (0..3).for_each(|node| cluster.syncs().hang(node).unwrap());
    let impatient = client.with_timeout(Duration::from_secs(4));
    impatient.put("key", "value").await.unwrap_err();
    until_found_as(&client, "disk-stalled", Severity::Critical).await;
    let log = std::fs::read_to_string(cluster.log(leader)).unwrap();
    assert!(!log.contains("gives up the leadership"), "{log}");
    cluster.repair().unwrap();
    client.put("key", "value").await.unwrap();
}

const TIMEOUT: Duration = Duration::from_secs(30);
