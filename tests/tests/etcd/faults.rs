//! The faults of `cluster/faults.rs`, with load through the etcd API.

use std::time::Duration;

use holdfast_tests::{
    harness::{Cluster, ClusterOptions, Network},
    load::LoadOptions,
    nightly,
    scenario::{self, Scene},
};

async fn run(network: Network, act: impl AsyncFnMut(&mut Scene) -> anyhow::Result<()>) {
    let options = ClusterOptions {
        etcd: true,
        network,
        ..ClusterOptions::default()
    };
    // Clients of etcd have no other way to give up on a frozen node.
    let load = LoadOptions {
        request_timeout: Duration::from_secs(3),
        ..LoadOptions::default()
    };
    scenario::run(options, load, act).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_killed_leader_is_replaced_and_rejoins() {
    run(Network::Loopback, async |scene| {
        let leader = scene.leader().await?;
        scene.kill_and_run(leader, 200).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_frozen_leader_is_replaced_and_steps_down_when_resumed() {
    run(Network::Loopback, async |scene| {
        let leader = scene.leader().await?;
        scene.freeze_and_thaw(leader, 200).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn an_isolated_leader_acknowledges_no_lost_write() {
    run(Network::Fabric, async |scene| {
        let leader = scene.leader().await?;
        scene.cut_off_and_heal(leader, 120).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn all_nodes_killed_at_once_lose_nothing() {
    run(Network::Loopback, async |scene| {
        scene.kill_and_run_all(50).await
    })
    .await;
}

/// Some clients set `hasleader` by default, which refuses requests while there is no leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn requests_that_require_a_leader_succeed_during_transfers() {
    let options = ClusterOptions {
        etcd: true,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    let endpoints = cluster.etcd().unwrap();
    let options = endpoints.options().with_require_leader(true);
    let urls = &endpoints.urls;
    let tasks: Vec<_> = (0..8)
        .map(|number| {
            let (urls, options) = (urls.clone(), options.clone());
            tokio::spawn(async move {
                let url = &urls[number % urls.len()];
                let mut etcd = etcd_client::Client::connect([url], Some(options)).await?;
                for round in 0..nightly::or(100, 400) {
                    etcd.put(format!("led/{number}"), round.to_string(), None)
                        .await?;
                }
                Ok::<_, etcd_client::Error>(())
            })
        })
        .collect();
    while !tasks.iter().all(tokio::task::JoinHandle::is_finished) {
        client.cluster().transfer_leader(None).await.unwrap();
    }
    for task in tasks {
        task.await.unwrap().unwrap();
    }
}
