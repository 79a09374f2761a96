//! Nodes that answer although their syncs do not return.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use holdfast_client::Severity;
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, cluster::succeed, outage::Verdict, program::kvctl, wait},
    load::LoadOptions,
    recovery, scenario,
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
#[ignore = "nightly: slow"]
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

/// A sync of a file without changes returns also while its file system is frozen.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root and a loop device"]
async fn an_idle_node_notices_a_frozen_file_system() {
    let options = ClusterOptions {
        nodes: 1,
        // That check writes, so the node would not be idle.
        checks_outages: false,
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    cluster.kill(0);
    let image = Image::over(cluster.dir(0), &cluster.folder().join("image"));
    cluster.run(0).unwrap();
    let client = cluster.client_waiting(TIMEOUT).await.unwrap();
    let is_quiet = || async {
        let last = async || Some(client.cluster().status().await.ok()?.log_last);
        let before = last().await?;
        // A fixed time, because nothing must happen in it.
        tokio::time::sleep(Duration::from_secs(5)).await;
        (last().await? == before).then_some(())
    };
    wait::until("an idle node", TIMEOUT, is_quiet)
        .await
        .unwrap();

    succeed(Command::new("fsfreeze").arg("--freeze").arg(&image.0)).unwrap();
    until_page_contains(cluster.http(0), "/readyz", "503 ").await;
}

/// A copy of a folder in a file system of its own, mounted over that folder until it is dropped.
struct Image(PathBuf);

impl Image {
    fn over(folder: impl Into<PathBuf>, file: &Path) -> Self {
        let folder = folder.into();
        let mut make = Command::new("mkfs.ext4");
        succeed(make.arg("-d").arg(&folder).arg(file).arg("400M")).unwrap();
        succeed(Command::new("mount").arg(file).arg(&folder)).unwrap();
        succeed(Command::new("chmod").arg("700").arg(&folder)).unwrap();
        Self(folder)
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        drop(succeed(
            Command::new("fsfreeze").arg("--unfreeze").arg(&self.0),
        ));
        drop(succeed(Command::new("umount").arg("--lazy").arg(&self.0)));
    }
}

const TIMEOUT: Duration = Duration::from_secs(30);
