//! Faults of links, disks and virtual machines under load. The seed chooses their order, nodes and sizes.

use std::time::Duration;

use holdfast_tests::{
    harness::{ClusterOptions, fabric::Link, wait},
    load::LoadOptions,
    scenario::{self, Scene},
};
use rand::{RngExt as _, seq::SliceRandom as _};

/// Slows a node down during an [`Incident`].
#[derive(Clone, Copy, Debug)]
enum Condition {
    RoundTripMs(u64),
    MegabitsPerSecond(u64),
    SyncMs(u64),
}

#[derive(Clone, Copy, Debug)]
enum Incident {
    PauseMs(u64),
    HangingDisk,
    Kill,
    Revert,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn slow_hanging_paused_and_reverted_nodes_break_no_guarantee() {
    let options = ClusterOptions {
        slow_syncs: true,
        ..ClusterOptions::proxied()
    };
    scenario::run(options, LoadOptions::default(), async |scene| {
        let random = &mut scene.random;
        let mut conditions = [
            Condition::RoundTripMs(random.random_range(20..=250)),
            Condition::MegabitsPerSecond(random.random_range(1..=10)),
            Condition::SyncMs(random.random_range(20..=300)),
        ];
        let pause = Incident::PauseMs(random.random_range(100..=1_500));
        let mut incidents = [
            pause,
            Incident::HangingDisk,
            Incident::Kill,
            Incident::Revert,
        ];
        conditions.shuffle(random);
        incidents.shuffle(random);
        for (condition, incident) in conditions.into_iter().cycle().zip(incidents) {
            impose(scene, condition)?;
            inject(scene, incident).await?;
            scene.load.progress(WRITES).await?;
            scene.fault("healed");
            scene.cluster.repair()?;
            until_repaired(scene).await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: sends two large snapshots"]
async fn faults_during_snapshots_and_changes_of_members_break_no_guarantee() {
    let options = ClusterOptions {
        slow_syncs: true,
        settings: vec![("archive_after_bytes", (64 << 10).to_string())],
        ..ClusterOptions::proxied()
    };
    scenario::run(options, LoadOptions::default(), async |scene| {
        let behind = scene.follower().await?;
        scene.kill_and_cut_log(behind).await?;
        // So that the snapshots are still on their way during the incidents.
        let slow = Link::megabits_per_second(scene.random.random_range(40..=100));
        scene.cluster.fabric().set_between(behind, 0..3, slow);
        scene.fault("it returns, and a fourth node joins");
        scene.cluster.run(behind)?;
        let fourth = scene.cluster.start_joining().await?;
        let pause = Incident::PauseMs(scene.random.random_range(100..=1_500));
        let mut incidents = [pause, Incident::HangingDisk, Incident::Kill];
        incidents.shuffle(&mut scene.random);
        for incident in incidents {
            inject(scene, incident).await?;
            scene.load.progress(WRITES).await?;
            scene.fault("healed");
            scene.cluster.repair()?;
        }
        scene.cluster.wait_until_caught_up(&scene.client).await?;
        scene.fault("the fourth node is removed");
        let id = scene.cluster.id(&scene.client, fourth).await?;
        scene.client.cluster().remove(id).await?;
        scene.cluster.forget_last_node();
        until_repaired(scene).await
    })
    .await;
}

fn impose(scene: &mut Scene, condition: Condition) -> anyhow::Result<()> {
    let node = scene.random.random_range(0..3);
    scene.fault(format!("{condition:?} at node {node}"));
    let link = match condition {
        Condition::RoundTripMs(length) => Link::round_trip_ms(length),
        Condition::MegabitsPerSecond(rate) => Link::megabits_per_second(rate),
        Condition::SyncMs(length) => {
            return scene
                .cluster
                .syncs()
                .delay(node, Duration::from_millis(length));
        }
    };
    scene.cluster.fabric().set_between(node, 0..3, link);
    Ok(())
}

async fn inject(scene: &mut Scene, incident: Incident) -> anyhow::Result<()> {
    // Raft survives a revert only while the leader lives to notice it.
    let first = usize::from(matches!(incident, Incident::Revert));
    let node = (scene.leader().await? + scene.random.random_range(first..3)) % 3;
    scene.fault(format!("{incident:?} at node {node}"));
    match incident {
        Incident::PauseMs(length) => {
            scene
                .cluster
                .pause(node, Duration::from_millis(length))
                .await
        }
        Incident::HangingDisk => scene.cluster.syncs().hang(node)?,
        Incident::Kill => scene.cluster.kill(node),
        Incident::Revert => {
            let snapshot = scene.cluster.vm_snapshot(node).await?;
            scene.load.progress(WRITES).await?;
            if scene.leader().await? != node {
                scene.cluster.kill(node);
                snapshot.revert()?;
                scene.cluster.run(node)?;
            }
        }
    }
    Ok(())
}

/// Waits until each node has all earlier writes and sees no problem.
async fn until_repaired(scene: &Scene) -> anyhow::Result<()> {
    for node in 0..3 {
        let client = scene.cluster.client_of(node)?;
        wait::until(format!("the repair of node {node}"), TIMEOUT, || async {
            client.get("any").await.ok()?;
            let status = client.cluster().status().await.ok()?;
            status.problems.is_empty().then_some(())
        })
        .await?;
    }
    Ok(())
}

const WRITES: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(30);
