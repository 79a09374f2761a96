//! Partitions, latency and packet loss under load, simulated by proxies. `namespaces.rs` does the same in the
//! kernel.

use std::time::Duration;

use holdfast_tests::{
    harness::{
        ClusterOptions, Network,
        fabric::{End, Link},
    },
    load::LoadOptions,
    scenario::{self, Scene},
};

async fn run(act: impl AsyncFnMut(&mut Scene) -> anyhow::Result<()>) {
    let options = ClusterOptions {
        network: Network::Fabric,
        ..ClusterOptions::default()
    };
    scenario::run(options, LoadOptions::default(), act).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn an_isolated_leader_acknowledges_no_lost_write() {
    run(async |scene| {
        let leader = scene.leader().await?;
        scene.cut_off_and_heal(leader, 120).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn an_isolated_follower_blocks_no_writes_and_disrupts_nothing_on_return() {
    run(async |scene| {
        let follower = scene.follower().await?;
        scene.cut_off_and_heal(follower, 120).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_leader_whose_messages_are_lost_is_replaced() {
    run(async |scene| {
        let leader = scene.cluster.leader(&scene.client).await?;
        scene.fault(format!("what the leader, node {leader}, sends is lost"));
        for other in scene.others(leader) {
            scene.cluster.fabric().cut(leader, other);
        }
        scene.load.progress(120).await?;
        scene.fault("healed");
        scene.cluster.fabric().heal();
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_leader_that_receives_nothing_steps_down() {
    run(async |scene| {
        let leader = scene.cluster.leader(&scene.client).await?;
        scene.fault(format!(
            "what is sent to the leader, node {leader}, is lost"
        ));
        for other in scene.others(leader) {
            scene.cluster.fabric().cut(other, leader);
        }
        scene.load.progress(120).await?;
        scene.fault("healed");
        scene.cluster.fabric().heal();
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn one_broken_link_to_the_leader_blocks_nothing() {
    run(async |scene| {
        let leader = scene.cluster.leader(&scene.client).await?;
        let follower = scene.others(leader)[0];
        scene.fault(format!("no link between the nodes {leader} and {follower}"));
        scene.cluster.fabric().isolate(leader, [follower]);
        scene.load.progress(120).await?;
        scene.fault("healed");
        scene.cluster.fabric().heal();
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_fully_partitioned_cluster_acknowledges_nothing_and_recovers() {
    run(async |scene| {
        scene.fault("every node by itself");
        for node in 0..scene.cluster.len() {
            scene.cluster.fabric().isolate(node, scene.others(node));
        }
        // Nothing may be acknowledged now, and calls fail at their deadline.
        let hasty = scene.cluster.client_waiting(Duration::from_secs(2)).await?;
        let put = hasty.put("apart", "?").await;
        anyhow::ensure!(put.is_err(), "acknowledged without a majority: {put:?}");
        let get = hasty.get("apart").await;
        anyhow::ensure!(get.is_err(), "read without a majority: {get:?}");
        scene.fault("healed");
        scene.cluster.fabric().heal();
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_slow_and_lossy_network_breaks_no_guarantee() {
    run(async |scene| {
        scene.fault("5 ms each way, and 1 % lost");
        let delay = Duration::from_millis(5);
        let link = Link {
            delay,
            loss_per_mille: 10,
            ..Link::default()
        };
        let nodes = 0..scene.cluster.len();
        for (from, to) in nodes
            .clone()
            .flat_map(|from| nodes.clone().map(move |to| (from, to)))
        {
            scene
                .cluster
                .fabric()
                .set(End::Node(from), End::Node(to), link);
        }
        for node in nodes {
            scene
                .cluster
                .fabric()
                .set(End::Outside, End::Node(node), link);
            scene
                .cluster
                .fabric()
                .set(End::Node(node), End::Outside, link);
        }
        scene.load.progress(120).await?;
        scene.fault("healed");
        scene.cluster.fabric().heal();
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn repeated_connection_resets_break_no_guarantee() {
    run(async |scene| {
        for _ in 0..5 {
            scene.fault("every connection reset");
            scene.cluster.fabric().reset();
            scene.load.progress(40).await?;
        }
        Ok(())
    })
    .await;
}
