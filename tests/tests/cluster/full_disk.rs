//! A nearly full disk refuses what does not fit. It does not stop the node, and one full disk does not stop the cluster.

use std::time::{Duration, Instant};

use holdfast_client::{Key, LockOptions, Operation, Transaction, WriteError};
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, failover::Site, small_disk::SmallDisk, wait},
    recovery,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root"]
async fn a_write_that_does_not_fit_is_refused_and_the_node_goes_on() {
    let disk = SmallDisk::mount(64);
    let options = ClusterOptions {
        nodes: 1,
        parent: Some(disk.path().to_owned()),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    client.put("small", "1").await.unwrap();
    let large = "x".repeat(900 * 1024);
    let transaction = || {
        let keys = (0..4).map(|number| Key::new(format!("large/{number}")).unwrap());
        keys.fold(Transaction::new(), |transaction, key| {
            transaction.then(Operation::put(&key, large.as_str()))
        })
    };
    // 4 MiB stay free, so a small write fits and the transaction does not.
    let filler = disk.fill(7 << 20).unwrap();
    let refused = client.transact(transaction(), "").await.unwrap_err();
    assert!(matches!(refused, WriteError::Refused { .. }), "{refused:?}");
    assert!(refused.to_string().contains("disk"), "{refused}");
    client.put("small", "2").await.unwrap();

    std::fs::remove_file(filler).unwrap();
    wait::until("space", Duration::from_secs(30), || async {
        client.transact(transaction(), "").await.ok()
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root"]
async fn a_killed_node_starts_on_a_full_disk() {
    let mut cluster = Cluster::start_with(with_small_disks()).await.unwrap();
    let client = cluster.client().await.unwrap();
    let follower = cluster.follower(&client).await.unwrap();
    cluster.kill(follower);
    let filler = cluster.disk(follower).fill(0).unwrap();
    cluster.run(follower).unwrap();
    wait::until("its start", TIMEOUT, || async {
        client
            .cluster()
            .status_local(cluster.address(follower))
            .await
            .ok()
    })
    .await
    .unwrap();
    std::fs::remove_file(filler).unwrap();
    client.put("key", "value").await.unwrap();
    cluster.wait_until_caught_up(&client).await.unwrap();
}

fn with_small_disks() -> ClusterOptions {
    ClusterOptions {
        disk_mebibytes: Some(150),
        ..ClusterOptions::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root"]
async fn a_leader_with_a_full_disk_hands_over_and_no_request_fails() {
    let mut site = Site::create(with_small_disks(), 2, "").await.unwrap();
    site.start_all().await.unwrap();
    let cluster = &site.cluster;
    recovery::set_up(&site.operator.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    let client = cluster.client().await.unwrap();
    client.secrets().put("password", "hunter2").await.unwrap();
    let held = client.lock("job", LockOptions::default()).await.unwrap();
    let other = client.clone();
    let waiting = tokio::spawn(async move { other.lock("job", LockOptions::default()).await });
    wait::until("the second contender", TIMEOUT, || async {
        let queue = client.range("job/", Default::default()).await.ok()?;
        (queue.count == 2).then_some(())
    })
    .await
    .unwrap();

    let leader = cluster.leader(&client).await.unwrap();
    let filler = cluster.disk(leader).fill(0).unwrap();
    wait::until("another leader", TIMEOUT, || async {
        client.put("key", "value").await.unwrap();
        client.secrets().reveal("password").await.unwrap();
        (cluster.leader(&client).await.ok()? != leader).then_some(())
    })
    .await
    .unwrap();
    for _ in 0..30 {
        client.secrets().reveal("password").await.unwrap();
    }
    let refused = cluster
        .client_of(leader)
        .unwrap()
        .with_timeout(Duration::from_secs(2))
        .get("key")
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("disk is full"), "{refused}");
    drop(held);
    let granted = tokio::time::timeout(TIMEOUT, waiting).await;
    drop(granted.unwrap().unwrap().unwrap());
    assert_eq!(site.starts().unwrap().len(), 1);
    site.operator.ok("service move web --to n2").await;
    site.running_on(1).await.unwrap();
    let status = site.operator.run("status -o json").await.stdout;
    assert!(status.contains("disk-full"), "{status}");

    std::fs::remove_file(filler).unwrap();
    cluster.wait_until_caught_up(&client).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root"]
async fn a_read_names_the_full_disk_also_if_the_leader_answers_too_late() {
    let mut cluster = Cluster::start_with(with_small_disks()).await.unwrap();
    let client = cluster.client().await.unwrap();
    let full = cluster.follower(&client).await.unwrap();
    let others = Vec::from_iter((0..cluster.len()).filter(|node| *node != full));
    let reader = cluster.client_of(full).unwrap();
    let reader = reader.with_timeout(Duration::from_millis(500));
    let names_disk = async || {
        let read = reader.get("key").await;
        read.is_err_and(|error| error.to_string().contains("disk is full"))
    };
    cluster.disk(full).fill(0).unwrap();
    let began = Instant::now();
    let mut is_named = false;
    // The node checks only once a second whether it is behind, so this can take several rounds.
    while !is_named {
        assert!(began.elapsed() < TIMEOUT, "no error has named the disk");
        client.put("key", "value").await.unwrap();
        if names_disk().await {
            others.iter().for_each(|node| cluster.freeze(*node));
            is_named = names_disk().await;
            others.iter().for_each(|node| cluster.thaw(*node));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root"]
async fn when_all_disks_fill_up_the_leader_stays_and_serves_reads() {
    let disk = SmallDisk::mount(192);
    let options = ClusterOptions {
        parent: Some(disk.path().to_owned()),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    let term = client.cluster().status().await.unwrap().term;
    disk.fill(1 << 20).unwrap();
    let refused = client.put("key", "x".repeat(100_000)).await.unwrap_err();
    assert!(refused.to_string().contains("disk"), "{refused}");
    client.get("key").await.unwrap();
    assert_eq!(client.cluster().status().await.unwrap().term, term);
}

const TIMEOUT: Duration = Duration::from_secs(30);
