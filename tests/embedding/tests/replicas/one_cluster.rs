//! Replicas with one list become one cluster, and stay one.

use std::time::Duration;

use holdfast_server::{
    Embedded, EmbeddedError,
    client::{Client, ClientOptions, Context, WriteError},
};

use crate::site::{
    OTHER_SECRET, SECRET, Site, TIMEOUT, color, free_address, in_time, recover, refusal, start,
    until,
};

#[tokio::test]
async fn replicas_that_list_themselves_first_are_one_cluster_through_lost_folders() {
    let site = Site::new(3);
    let run = |index| start(site.replica(index));
    let (third, second, first) = tokio::join!(run(2), run(1), run(0));
    first.client().put("color", "red").await.unwrap();
    for node in [&first, &second, &third] {
        assert!(node.is_new_cluster().await);
        assert_eq!(color(node).await, "red");
    }

    // The founder loses its folder, and starts before the others.
    drop((first, second, third));
    site.lose_folder(0);
    let (why, second, third) = tokio::join!(refusal(site.replica(0)), run(1), run(2));
    assert!(why.contains("`Embedded::replace`"), "{why}");
    in_time(site.replica(0).replace()).await.unwrap();
    let first = run(0).await;
    assert_eq!(color(&first).await, "red");
    assert!(!first.is_new_cluster().await && !second.is_new_cluster().await);
    let members = third.client().cluster().member_list().await.unwrap();
    assert_eq!(members.members.len(), 3);

    drop((first, second, third));
    site.lose_folder(0);
    site.lose_folder(1);
    let survivor = async {
        recover(&site.replica(2)).await;
        run(2).await
    };
    let (first, second, third) = tokio::join!(run(0), run(1), survivor);
    assert_eq!([color(&first).await, color(&second).await], ["red", "red"]);

    drop((first, second, third));
    assert!(!site.replica(2).recover().await.unwrap().is_needed());
}

#[tokio::test]
async fn a_removal_admits_one_empty_folder_at_the_listed_address() {
    let site = Site::new(3);
    let run = |index| start(site.replica(index));
    let (first, second, _third) = tokio::join!(run(0), run(1), run(2));
    first.client().put("color", "red").await.unwrap();
    let (lost, name) = (first.replica().id(), first.name().to_string());
    first.shutdown().await;
    let old_folder = site.dir(0).with_file_name("old");
    std::fs::rename(site.dir(0), &old_folder).unwrap();
    let why = refusal(site.replica(0)).await;
    assert!(why.contains(&format!("member remove {name}")), "{why}");

    let admin = second.client().with_timeout(TIMEOUT);
    admin.cluster().remove(lost).await.unwrap();
    let why = refusal(Embedded::new(old_folder)).await;
    assert!(why.contains("was removed"), "{why}");
    let first = run(0).await;
    assert_ne!(first.replica().id(), lost);
    assert_eq!(color(&first).await, "red");

    first.shutdown().await;
    site.lose_folder(0);
    let why = refusal(site.replica(0).name("another")).await;
    assert!(why.contains("lost its folder"), "{why}");
}

#[tokio::test]
async fn a_single_replica_grows_to_three_and_changes_its_address() {
    let mut site = Site::new(3);
    let alone = start(
        site.replica(2)
            .name("old")
            .cluster(SECRET, &site.addresses[2..]),
    )
    .await;
    assert!(alone.is_new_cluster().await);
    alone.client().put("color", "red").await.unwrap();
    alone.shutdown().await;

    let old = start(site.replica(2)).await;
    old.client().put("size", 3).await.unwrap();
    let (first, _second) = tokio::join!(start(site.replica(0)), start(site.replica(1)));
    assert_eq!(color(&first).await, "red");
    assert!(!first.is_new_cluster().await);

    let id = old.replica().id();
    old.shutdown().await;
    let why = refusal(site.replica(2).listen(&site.addresses[0])).await;
    assert!(why.contains("belongs to another member"), "{why}");
    site.addresses[2] = free_address();
    let moved = start(site.replica(2)).await;
    assert_eq!(moved.address().to_string(), site.addresses[2]);
    assert_eq!(color(&moved).await, "red");
    until("the new address of the same member", async || {
        let members = first
            .client()
            .cluster()
            .member_list()
            .await
            .unwrap()
            .members;
        members.len() == 3
            && members
                .iter()
                .any(|it| it.id == id && it.address == site.addresses[2])
    })
    .await;
}

#[tokio::test]
async fn a_second_cluster_is_reported_and_refuses_writes_also_after_a_restart() {
    let site = Site::new(3);
    let pair = |index| start(site.replica(index).cluster(SECRET, &site.addresses[1..]));
    let alone = site.replica(0).cluster(SECRET, &site.addresses[..1]);
    start(alone).await.shutdown().await;
    let stray = start(site.replica(0)).await;
    stray.client().put("color", "blue").await.unwrap();
    drop(tokio::join!(pair(1), pair(2)));
    let (second, third) = tokio::join!(start(site.replica(1)), start(site.replica(2)));

    until("the second cluster to stop", async || {
        stray
            .health()
            .ready()
            .is_err_and(|why| why.contains("move their folders away"))
    })
    .await;
    assert_refuses_writes(&stray.client()).await;
    second.client().put("color", "red").await.unwrap();
    until("a report of the majority", async || {
        let problems = third.client().cluster().status().await.unwrap().problems;
        problems
            .concat()
            .contains(&format!("secret runs at {}", site.addresses[0]))
    })
    .await;

    drop((stray, second, third));
    let stray = tokio::spawn(start(site.replica(0)));
    let context = Context::load(site.dir(0).join("context/admin.toml")).unwrap();
    let client = Client::lazy(&context, ClientOptions::default()).unwrap();
    until("the data of the second cluster", async || {
        let color = client.get_as::<String>("color").await;
        color.is_ok_and(|it| it.as_deref() == Some("blue"))
    })
    .await;
    assert_refuses_writes(&client).await;
    assert!(!stray.is_finished());
}

#[tokio::test]
async fn a_restored_replica_accepts_writes_only_after_a_majority_has_joined() {
    let earlier = Site::new(1);
    let node = start(earlier.replica(0)).await;
    node.client().put("color", "red").await.unwrap();
    let made = node.client().backups().create(None).await.unwrap();
    let backup = earlier.dir(0).join("backups").join(made.backup.name);

    let site = Site::new(3);
    site.replica(1).restore(&backup).await.unwrap();
    let restored = tokio::spawn(start(site.replica(1)));
    let context = Context::load(site.dir(1).join("context/admin.toml")).unwrap();
    let client = Client::lazy(&context, ClientOptions::default()).unwrap();
    until("a leader", async || client.get("color").await.is_ok()).await;
    assert_refuses_writes(&client).await;
    assert!(!restored.is_finished());
    let again = site.replica(0).restore(&backup).await;
    assert!(
        matches!(again, Err(EmbeddedError::ClusterRuns(_))),
        "{again:?}"
    );

    let joined = start(site.replica(0)).await;
    assert!(!joined.is_new_cluster().await);
    client.put("size", 3).await.unwrap();
    assert_eq!(color(&restored.await.unwrap()).await, "red");
}

#[tokio::test]
async fn a_program_locks_out_a_stolen_replica_and_a_new_secret_admits_its_replacement() {
    let site = Site::new(3);
    let run = |index| start(site.replica(index));
    let (stolen, second, third) = tokio::join!(run(0), run(1), run(2));
    let mut context = Context::load(stolen.dir().context().unwrap()).unwrap();
    context.endpoints = site.addresses[1..].to_vec();
    let id = stolen.replica().id();
    drop(stolen);

    let cluster = second.client().with_timeout(TIMEOUT).cluster();
    let rotation = cluster.remove_compromised(id).await.unwrap().rotation;
    cluster
        .danger_cut_off_clients(rotation.generation)
        .await
        .unwrap();
    let thief = Client::lazy(&context, ClientOptions::default()).unwrap();
    until("the end of the old CA", async || {
        matches!(
            thief.put("color", "black").await,
            Err(WriteError::Unauthorized { .. })
        )
    })
    .await;
    site.lose_folder(0);
    assert_secret_is_barred(&site, 0).await;

    let renewed = |index| site.replica(index).cluster(OTHER_SECRET, &site.addresses);
    second.shutdown().await;
    let second = start(renewed(1)).await;
    third.shutdown().await;
    let third = start(renewed(2)).await;
    in_time(renewed(0).replace()).await.unwrap();
    let first = start(renewed(0)).await;
    first.client().put("color", "red").await.unwrap();
    assert_eq!(color(&second).await, "red");

    drop((first, second, third));
    site.lose_folder(0);
    site.lose_folder(2);
    recover(&renewed(1)).await;
    let survivor = start(site.replica(1)).await;
    assert_secret_is_barred(&site, 2).await;
    survivor.shutdown().await;
    let _survivor = start(renewed(1)).await;
    assert_eq!(color(&start(renewed(2)).await).await, "red");
}

async fn assert_secret_is_barred(site: &Site, index: usize) {
    let why = in_time(site.replica(index).replace()).await.unwrap_err();
    assert!(why.to_string().contains("new cluster secret"), "{why}");
}

async fn assert_refuses_writes(client: &Client) {
    let client = client.with_timeout(Duration::from_millis(300));
    // On a busy machine, the time may pass without an answer.
    until("the refusal", async || {
        let error = client.put("color", "green").await.unwrap_err();
        matches!(error, WriteError::Unreachable { last, .. } if last.contains("refuses writes"))
    })
    .await;
}
