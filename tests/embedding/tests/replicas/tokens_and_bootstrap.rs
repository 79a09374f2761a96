//! Replicas that start with `found` and `join`, or with `bootstrap`.

use std::{collections::BTreeMap, net::TcpListener, path::Path, time::Duration};

use holdfast_server::{
    Embedded,
    client::{Client, Role, Secret, certificates::IssueCertificate},
    node::Node,
};

use crate::site::{SECRET, TIMEOUT, free_address};

async fn first(folder: &Path) -> Node {
    let node = Embedded::new(folder.join("n1"))
        .name("n1")
        .listen(free_address());
    let node = node.found("shop").start().await.unwrap();
    node.ready_within(TIMEOUT).await.unwrap();
    node
}

async fn next(folder: &Path, name: &str, of: &Client) -> Node {
    let cluster = of.cluster();
    let token = cluster.create_token(Role::Voter, TIMEOUT, None).await;
    let token = token.unwrap().token;
    let node = Embedded::new(folder.join(name))
        .name(name)
        .listen(free_address());
    let node = node.join(token).start().await.unwrap();
    node.ready_within(TIMEOUT).await.unwrap();
    node
}

#[tokio::test]
async fn three_replicas_survive_the_dropped_leader_which_starts_again() {
    let folder = tempfile::tempdir().unwrap();
    let leader = first(folder.path()).await;
    let second = next(folder.path(), "n2", &leader.client()).await;
    let third = next(folder.path(), "n3", &leader.client()).await;
    leader.client().put("shop/greeting", "hello").await.unwrap();

    let address = leader.address();
    drop(leader);
    // Nobody listens there any more, and the folder is free.
    drop(TcpListener::bind(address).unwrap());
    let client = second.client().with_timeout(TIMEOUT);
    client.put("shop/greeting", "still here").await.unwrap();

    let again = Embedded::new(folder.path().join("n1"))
        .start()
        .await
        .unwrap();
    again.ready_within(TIMEOUT).await.unwrap();
    let found = again.client().get("shop/greeting").await.unwrap().unwrap();
    assert_eq!(found.value().as_str(), Some("still here"));

    again.shutdown().await;
    let again = Embedded::new(folder.path().join("n1"))
        .start()
        .await
        .unwrap();
    again.ready_within(TIMEOUT).await.unwrap();
    for node in [again, second, third] {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_replica_without_a_majority_says_why_it_is_not_ready() {
    let folder = tempfile::tempdir().unwrap();
    let node = first(folder.path()).await;
    let other = next(folder.path(), "n2", &node.client()).await;
    drop(other);
    // It was ready before, so this shows the current state.
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while node.health().ready().is_ok() {
        assert!(tokio::time::Instant::now() < deadline, "still ready");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let refused = node.ready_within(Duration::from_millis(100)).await;
    let refused = refused.unwrap_err();
    assert!(!refused.why.is_empty(), "{refused}");
}

#[tokio::test]
async fn secrets_need_a_recovery_key_and_no_other_program() {
    let folder = tempfile::tempdir().unwrap();
    let node = first(folder.path()).await;
    let client = node.client();
    let refused = client.secrets().put("shop/password", "hunter2").await;
    assert!(refused.is_err());
    let shares = client.keyring().create_recovery(3, 2).await.unwrap();
    assert_eq!(shares.len(), 3);
    let written = async {
        while client
            .secrets()
            .put("shop/password", "hunter2")
            .await
            .is_err()
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, written).await.unwrap();
}

#[tokio::test]
async fn identically_deployed_replicas_form_one_cluster_and_replace_a_lost_folder() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = [free_address(), free_address(), free_address()];
    let replica = |index: usize| {
        let name = format!("n{index}");
        let node = Embedded::new(folder.path().join(&name)).name(name);
        node.listen(&addresses[index]).bootstrap(SECRET, &addresses)
    };
    let start = async |index: usize| {
        let node = replica(index).start().await.unwrap();
        node.ready_within(TIMEOUT).await.unwrap();
        node
    };
    let refusal = async |replica: Embedded| replica.start().await.err().unwrap().to_string();
    // The first address is the last to start.
    let (third, second, first) = tokio::join!(start(2), start(1), async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        start(0).await
    });
    first.client().put("shop/greeting", "hello").await.unwrap();
    for node in [&second, &third] {
        let found = node.client().get("shop/greeting").await.unwrap();
        assert_eq!(found.unwrap().value().as_str(), Some("hello"));
    }
    let stranger = Embedded::new(folder.path().join("x"))
        .name("x")
        .listen(free_address());
    let why = refusal(stranger.bootstrap(SECRET, &addresses)).await;
    assert!(why.contains("is not among"), "{why}");

    let lose = async |node: Node| {
        let (id, dir) = (node.replica().id(), node.dir().path().to_owned());
        node.shutdown().await;
        std::fs::rename(dir, folder.path().join(format!("old-{id}"))).unwrap();
        id
    };
    let lost = lose(first).await;
    let why = refusal(replica(0).bootstrap(SECRET.repeat(2), &addresses)).await;
    assert!(why.contains("does not match the bootstrap secret"), "{why}");
    let why = refusal(replica(0)).await;
    assert!(
        why.contains("lost its folder") && why.contains("member remove n0"),
        "{why}"
    );
    let admin = second.client().with_timeout(TIMEOUT);
    admin.cluster().remove(lost).await.unwrap();
    let why = refusal(Embedded::new(folder.path().join(format!("old-{lost}")))).await;
    assert!(why.contains("was removed"), "{why}");
    let first = start(0).await;
    assert_ne!(first.replica().id(), lost);
    assert!(first.client().get("shop/greeting").await.unwrap().is_some());

    // The removal has admitted the address once.
    lose(first).await;
    let why = refusal(replica(0).name("another")).await;
    assert!(why.contains("lost its folder"), "{why}");

    // It cannot see the others, and creates a cluster of its own.
    let alone = || {
        Embedded::new(folder.path().join("alone"))
            .name("n0")
            .listen(&addresses[0])
    };
    let unreachable = [addresses[0].clone(), free_address()];
    let node = alone()
        .bootstrap(SECRET, unreachable)
        .start()
        .await
        .unwrap();
    node.ready_within(TIMEOUT).await.unwrap();
    node.shutdown().await;
    let why = refusal(alone().bootstrap(SECRET, &addresses)).await;
    assert!(why.contains("second cluster"), "{why}");
}

#[tokio::test]
async fn mistakes_are_explained() {
    let folder = tempfile::tempdir().unwrap();
    let missing = Embedded::new(folder.path().join("n1")).start().await;
    let why = missing.err().unwrap().to_string();
    assert!(why.contains("`found`") && why.contains("`join`"), "{why}");
    let invalid = Embedded::new(folder.path().join("n1"))
        .name("N 1")
        .found("shop");
    let why = invalid.start().await.err().unwrap().to_string();
    assert!(why.contains("N 1") && why.contains("`name`"), "{why}");
    let token = Embedded::new(folder.path().join("n1"))
        .name("n1")
        .join("nonsense");
    assert!(token.start().await.is_err());
}

#[tokio::test]
async fn a_replica_that_restarts_alone_serves_its_configuration_and_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let open = async |client: &Client, cache: &str| {
        let builder = client.config::<BTreeMap<String, Secret<String>>>("shop/");
        let builder = builder.reveal("start").allow_empty_start();
        builder
            .cache(folder.path().join(cache))
            .open()
            .await
            .unwrap()
    };
    let node = first(folder.path()).await;
    let client = node.client();
    let config = open(&client, "cache").await;
    assert!(config.load().is_empty());
    let other = next(folder.path(), "n2", &client).await;
    client.keyring().create_recovery(3, 2).await.unwrap();
    client
        .access()
        .change_grant("client/embedded", &["revealer"], &[])
        .await
        .unwrap();
    let web = IssueCertificate {
        names: vec!["shop.example".to_owned()],
        ..IssueCertificate::default()
    };
    let written = client
        .secrets()
        .put("shop/password", "hunter2")
        .await
        .unwrap();
    client
        .certificates()
        .issue(&"web".parse().unwrap(), web)
        .await
        .unwrap();
    assert!(config.wait_for(written.revision.get(), TIMEOUT).await);
    drop((config, other, node));

    let alone = Embedded::new(folder.path().join("n1"))
        .start()
        .await
        .unwrap();
    let client = alone.client();
    for cache in ["cache", "new cache"] {
        let config = open(&client, cache).await;
        assert_eq!(config.load()["password"].expose(), "hunter2");
        assert!(!config.status().confirmed);
    }
    client
        .tls_certificate("web".parse().unwrap())
        .open()
        .await
        .unwrap();
}

#[tokio::test]
async fn replicas_on_one_host_have_their_own_reports() {
    let folder = tempfile::tempdir().unwrap();
    let one = first(folder.path()).await;
    let other = next(folder.path(), "n2", &one.client()).await;
    one.client().put("shop/greeting", "hello").await.unwrap();
    let open = |node: &Node| {
        node.client()
            .config::<BTreeMap<String, String>>("shop/")
            .open()
    };
    let _configs = (open(&one).await.unwrap(), open(&other).await.unwrap());
    let fleet = one.client().fleet();
    let both = async {
        while fleet.list("shop/").await.unwrap().entries.len() < 2 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, both).await.unwrap();
}
