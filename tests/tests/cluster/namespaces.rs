//! Partitions in the kernel: each node has a network namespace. `partitions.rs` covers the same faults without root.

use holdfast_tests::{
    harness::{ClusterOptions, Network},
    load::LoadOptions,
    scenario::{self, Scene},
};

async fn run(act: impl AsyncFnMut(&mut Scene) -> anyhow::Result<()>) {
    let options = ClusterOptions {
        network: Network::Namespaces,
        ..ClusterOptions::default()
    };
    scenario::run(options, LoadOptions::default(), act).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root and iproute2"]
async fn a_leader_whose_packets_do_not_leave_is_replaced() {
    run(async |scene| {
        let leader = scene.cluster.leader(&scene.client).await?;
        scene.fault(format!("packets of the leader, node {leader}, are lost"));
        for other in (0..scene.cluster.len()).filter(|other| *other != leader) {
            scene.cluster.namespaces().cut(leader, other)?;
        }
        scene.load.progress(120).await?;
        scene.fault("healed");
        scene.cluster.namespaces().heal()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root and iproute2"]
async fn an_isolated_leader_is_replaced() {
    run(async |scene| {
        let leader = scene.cluster.leader(&scene.client).await?;
        scene.fault(format!(
            "no packets between the leader, node {leader}, and its peers"
        ));
        for other in (0..scene.cluster.len()).filter(|other| *other != leader) {
            scene.cluster.namespaces().cut(leader, other)?;
            scene.cluster.namespaces().cut(other, leader)?;
        }
        scene.load.progress(120).await?;
        scene.fault("healed");
        scene.cluster.namespaces().heal()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "manual: needs root and a kernel with netem"]
async fn random_packet_loss_breaks_no_guarantee() {
    run(async |scene| {
        scene.cluster.namespaces().degrade(5, 2)?;
        scene.fault("5 % of the packets lost, 2 ms late");
        scene.load.progress(120).await
    })
    .await;
}
