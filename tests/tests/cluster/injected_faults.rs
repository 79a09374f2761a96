//! The checks detect a defective store. Each injected fault has occurred in real systems.

use std::time::Duration;

use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions, Network,
        program::{kvctl, kvd},
        wait,
    },
    history::History,
    load::LoadOptions,
    scenario::{self, Scene},
};

/// Repeats a scenario with an injected fault until the checks fail, and returns their report.
async fn caught(
    what: &str,
    network: Network,
    mut act: impl AsyncFnMut(&mut Scene) -> anyhow::Result<()>,
) -> String {
    for attempt in 1..=ATTEMPTS {
        let environment = vec![("HOLDFAST_BREAK", what.to_owned())];
        let options = ClusterOptions {
            network,
            environment,
            ..ClusterOptions::default()
        };
        let outcome: anyhow::Result<History> =
            scenario::attempt(options, LoadOptions::default(), async |scene| {
                scene.is_repeatable = false;
                act(scene).await
            })
            .await;
        if let Err(error) = outcome {
            let said = format!("{error:?}");
            println!("{what}, attempt {attempt}: {said}");
            if said.contains("guarantees violated") {
                return said;
            }
        }
    }
    panic!("nothing noticed {what} in {ATTEMPTS} attempts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn acknowledgements_before_the_sync_are_caught_as_lost_writes() {
    let folder = tempfile::tempdir().unwrap();
    let switch = folder.path().join("switch");
    let fault = format!("ack-before-sync:{}", switch.display());
    let said = caught(&fault, Network::Loopback, async |scene| {
        std::fs::write(&switch, "")?;
        scene.load.progress(40).await?;
        scene.fault("SIGKILL of all nodes");
        scene.cluster.kill_all();
        std::fs::remove_file(&switch)?;
        for node in 0..scene.cluster.len() {
            scene.cluster.run(node)?;
        }
        Ok(())
    })
    .await;
    assert!(said.contains("no acknowledged write lost"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn local_instead_of_linearizable_reads_are_caught_as_stale() {
    let said = caught("local-read", Network::Fabric, async |scene| {
        let leader = scene.cluster.leader(&scene.client).await?;
        scene.fault(format!("the leader, node {leader}, cut off from its peers"));
        let others = (0..scene.cluster.len()).filter(|other| *other != leader);
        scene.cluster.fabric().isolate(leader, others);
        scene.load.progress(200).await?;
        scene.cluster.fabric().heal();
        Ok(())
    })
    .await;
    assert!(said.contains("no stale read"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn repeated_requests_applied_twice_are_caught() {
    let said = caught("no-dedupe", Network::Fabric, async |scene| {
        for _ in 0..20 {
            scene.cluster.fabric().reset();
            scene.load.progress(20).await?;
        }
        Ok(())
    })
    .await;
    assert!(said.contains("applied at most once"), "{said}");
}

/// A node applies one command differently. It detects that by comparing its state hash with those of its peers.
async fn differs(leads: bool) {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let odd = cluster.follower(&client).await.unwrap();
    let name = cluster.name(odd).to_owned();
    cluster.stop(odd).unwrap();
    cluster.set_environment(odd, "HOLDFAST_BREAK", "misapply");
    cluster.run(odd).unwrap();
    cluster.wait_until_converged().await.unwrap();
    if leads {
        let id = cluster.id(&client, odd).await.unwrap();
        client.cluster().transfer_leader(Some(id)).await.unwrap();
    }
    client.put("misapply/key", "as agreed").await.unwrap();

    let healthy = (odd + 1) % cluster.len();
    let through_healthy = cluster.context_file_through(healthy).unwrap();
    let told = format!("{name}: this node's state differs");
    wait::until("the node to be called wrong", NOTICED, || async {
        let said = kvctl(&through_healthy, &["status"]).await;
        said.stdout.contains(&told).then_some(())
    })
    .await
    .unwrap();

    // It refuses all requests except its status, with the reason and advice.
    let only_odd = cluster
        .client_of(odd)
        .unwrap()
        .with_timeout(Duration::from_secs(3));
    for refused in [
        only_odd.get("misapply/key").await.unwrap_err().to_string(),
        only_odd.put("more", "1").await.unwrap_err().to_string(),
    ] {
        assert!(refused.contains("state differs"), "{refused}");
        assert!(refused.contains("join it again"), "{refused}");
    }
    // kvctl turns to the other members, also for a local read.
    let through_odd = cluster.context_file_through(odd).unwrap();
    let local = ["-o", "raw", "get", "--local", "misapply/key"];
    assert_eq!(kvctl(&through_odd, &local).await.success(), "as agreed");
    let said = kvctl(&through_odd, &["status"]).await;
    assert!(said.stdout.contains("state differs"), "{said:?}");
    assert!(cluster.process(odd).exited().is_none(), "it ended");

    // The others continue with the correct state.
    client.put("more", "2").await.unwrap();
    assert_ne!(cluster.leader(&client).await.unwrap(), odd);
    let raw = ["-o", "raw", "get", "misapply/key"];
    let kept = kvctl(&through_healthy, &raw).await.success();
    assert_eq!(kept, "as agreed");

    // It does not start again with that state.
    cluster.stop(odd).unwrap();
    let dir = cluster.dir(odd).to_str().unwrap().to_owned();
    kvd(&["run", "--dir", &dir])
        .await
        .fails(1, &["fenced", "state differs", "join it again"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_diverged_follower_fences_itself_and_is_reported() {
    differs(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_diverged_leader_transfers_leadership_and_is_reported() {
    differs(true).await;
}

const ATTEMPTS: usize = 3;
/// Nodes compare their state every five seconds.
const NOTICED: Duration = Duration::from_secs(30);
