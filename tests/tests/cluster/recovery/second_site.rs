//! Standbys and learners: far away, as survivors, and against an old majority.

use std::time::Duration;

use holdfast_client::{Client, ClientOptions, Role};
use holdfast_tests::harness::{
    Cluster, ClusterOptions,
    cluster::Network,
    fabric::{End, Link},
    program::{kvctl, kvctl_json},
    wait,
};

use super::{
    AT_ONCE, TIMEOUT, findings, until_applied, until_superseded, until_written, value, voters,
};

async fn with_standby(nodes: usize) -> Cluster {
    let options = ClusterOptions {
        network: Network::Fabric,
        ..voters(nodes)
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    cluster.add_node_as(Role::Standby).await.unwrap();
    let refresh = ["context", "refresh"];
    kvctl(&cluster.context_file(), &refresh).await.success();
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_client_of_the_recovered_cluster_stops_the_old_majority() {
    let (mut cluster, standby) = (with_standby(2).await, 2);
    let client = cluster
        .client_waiting(Duration::from_secs(3))
        .await
        .unwrap();
    until_written(&client, "side", "before").await;
    until_applied(&cluster, &client, standby).await;
    cluster.kill_all();
    cluster.recover(standby, AT_ONCE).await.success();
    cluster.run(standby).unwrap();
    assert_eq!(until_read(&client, "side").await, "before");
    until_written(&client, "side", "new").await;
    let context = cluster.context_file();
    let status = kvctl_json(&context, &["status"]).await;
    assert!(status["recovered_at"].is_string(), "{status}");

    // Nobody can tell the old majority, so it serves.
    cluster.kill(standby);
    cluster.run(0).unwrap();
    cluster.run(1).unwrap();
    until_written(&cluster.client_of(0).unwrap(), "side", "old").await;

    // A new process knows the generation from its file.
    let read = kvctl(&context, &["get", "side", "--timeout", "3s"]).await;
    assert!(read.code != Some(0) && read.stdout.is_empty(), "{read:?}");
    assert!(client.get("side").await.is_err());
    until_superseded(&cluster, 0).await;
    cluster.run(standby).unwrap();
    until_superseded(&cluster, 1).await;
    assert_eq!(until_read(&client, "side").await, "new");
    assert!(
        !findings(&client)
            .await
            .contains(&"ca-key-missing".to_owned())
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_is_recovered_and_gets_a_new_ca() {
    let mut cluster = Cluster::start_with(voters(1)).await.unwrap();
    let learner = cluster.add_node_as(Role::Learner).await.unwrap();
    let (context, client) = (cluster.context_file(), cluster.client().await.unwrap());
    // The context names only the first node, and `kvctl` remembers the other.
    kvctl(&context, &["status"]).await.success();
    until_written(&client, "last", "kept").await;
    until_applied(&cluster, &client, learner).await;
    cluster.kill_all();
    let said = cluster.recover(learner, &["--yes"]).await.success();
    assert!(said.contains("kvctl ca replace"), "{said}");
    cluster.run(learner).unwrap();
    assert_eq!(until_read(&client, "last").await, "kept");
    assert!(
        findings(&client)
            .await
            .contains(&"ca-key-missing".to_owned())
    );
    let locked = kvctl(&context, &["lock", "job", "--timeout", "2s", "--", "true"]).await;
    locked.fails(4, &["grants no leases or locks"]);
    let replace = [
        "ca",
        "replace",
        "--cut-off-clients",
        "--yes",
        "--timeout",
        "40s",
    ];
    kvctl(&context, &replace).await.success();
    cluster.add_node().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_distant_standby_shows_its_lag_and_holds_nothing_up() {
    let (cluster, standby) = (with_standby(1).await, 1);
    let far = Link {
        delay: Link::round_trip_ms(250).delay,
        ..Link::megabits_per_second(10)
    };
    let connect = || {
        cluster.fabric().set_between(standby, [0], far);
        cluster.fabric().set(End::Outside, End::Node(standby), far);
        cluster.fabric().set(End::Node(standby), End::Outside, far);
    };
    connect();
    let mut context = cluster.context().unwrap();
    context.endpoints.reverse();
    let client = Client::with_options(&context, ClientOptions::default());
    let client = client.await.unwrap();
    let is_near = || async {
        let near = client.cluster().status().await.ok()?.node;
        (near == cluster.id(&client, 0).await.ok()?).then_some(())
    };
    wait::until("the near node", TIMEOUT, is_near)
        .await
        .unwrap();

    let lag = async || {
        let status = kvctl_json(&cluster.context_file(), &["status"]).await;
        assert_eq!(status["members"][standby]["role"], "standby");
        status["members"][standby]["lag_seconds"].as_f64()
    };
    cluster.fabric().isolate(standby, [0]);
    for number in 0..20 {
        let value = "x".repeat(100_000);
        client.put(format!("large/{number}"), value).await.unwrap();
    }
    let grows = || async { lag().await.filter(|lag| *lag > 2.0) };
    wait::until("the lag", TIMEOUT, grows).await.unwrap();
    connect();
    until_applied(&cluster, &client, standby).await;
    let ends = || async { lag().await.filter(|lag| *lag < 1.0) };
    wait::until("the end of the lag", TIMEOUT, ends)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn members_that_the_survivor_never_knew_are_stopped_by_their_peers() {
    let (mut cluster, standby) = (with_standby(1).await, 1);
    let client = cluster.client().await.unwrap();
    until_applied(&cluster, &client, standby).await;
    cluster.kill(standby);
    let later = [
        cluster.add_node().await.unwrap(),
        cluster.add_node().await.unwrap(),
    ];
    cluster.kill_all();
    cluster.recover(standby, AT_ONCE).await.success();
    // They start first, so that none of them asks the survivor.
    for node in [0, later[0], later[1]] {
        cluster.run(node).unwrap();
    }
    until_written(&cluster.client_of(later[0]).unwrap(), "side", "old").await;
    for node in later {
        cluster.fabric().isolate(standby, [node]);
    }
    cluster.run(standby).unwrap();
    for node in later {
        until_superseded(&cluster, node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_that_is_recovered_is_reported_and_stops_nobody() {
    let (mut cluster, standby) = (with_standby(1).await, 1);
    let client = cluster.client_of(0).unwrap();
    until_applied(&cluster, &cluster.client().await.unwrap(), standby).await;
    cluster.kill(standby);
    let remove = ["member", "remove", "n2", "--yes"];
    let report = kvctl(&cluster.context_file(), &remove).await.success();
    assert!(report.contains("has the key of the cluster CA"), "{report}");
    // A node that starts believes the members in this file.
    let members = cluster.dir(0).join("data/members");
    let is_stored = || std::fs::read_to_string(&members).is_ok_and(|all| !all.contains("n2"));
    wait::until_true("the stored members", TIMEOUT, is_stored)
        .await
        .unwrap();
    cluster.kill(0);
    cluster.recover(standby, AT_ONCE).await.success();
    cluster.repair().unwrap();
    until_written(&client, "side", "old").await;
    let is_reported = || async {
        findings(&client)
            .await
            .into_iter()
            .find(|id| id == "recovered-elsewhere")
    };
    wait::until("the finding", TIMEOUT, is_reported)
        .await
        .unwrap();
    until_written(&client, "side", "still old").await;
}

async fn until_read(client: &Client, key: &str) -> String {
    let answers = || async { client.get(key).await.ok() };
    wait::until("a read", TIMEOUT, answers).await.unwrap();
    value(client, key).await.unwrap()
}
