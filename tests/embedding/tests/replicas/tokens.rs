//! Replicas that join a cluster of one with tokens.

use std::{collections::BTreeMap, net::TcpListener, path::Path, time::Duration};

use holdfast_server::{
    Embedded,
    client::{Client, Role, Secret, certificates::IssueCertificate},
    node::Node,
};

use crate::site::{SECRET, TIMEOUT, free_address};

async fn first(folder: &Path) -> Node {
    let address = free_address();
    let node = Embedded::new(folder.join("n1")).name("n1").listen(&address);
    let node = node.cluster(SECRET, [address]).start().await.unwrap();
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
async fn secrets_need_a_recovery_key() {
    let folder = tempfile::tempdir().unwrap();
    let node = first(folder.path()).await;
    let client = node.client();
    let refused = client.secrets().put("shop/password", "hunter2").await;
    assert!(refused.is_err());
}

#[tokio::test]
async fn mistakes_are_explained() {
    let folder = tempfile::tempdir().unwrap();
    let missing = Embedded::new(folder.path().join("n1")).start().await;
    let why = missing.err().unwrap().to_string();
    assert!(why.contains("`cluster`") && why.contains("`join`"), "{why}");
    let address = free_address();
    let replica = Embedded::new(folder.path().join("n1")).listen(&address);
    let unlisted = replica.clone().cluster(SECRET, [free_address()]);
    let why = unlisted.start().await.err().unwrap().to_string();
    assert!(why.contains("is not among"), "{why}");
    let invalid = replica.name("N 1").cluster(SECRET, [address]);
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
    let address = free_address();
    let replica = Embedded::new(folder.path().join("n1"))
        .name("n1")
        .listen(&address)
        .cluster(crate::site::SECRET, [address])
        .recovery_secret(crate::site::RECOVERY_SECRET);
    let node = crate::site::start(replica).await;
    let client = node.client();
    let config = open(&client, "cache").await;
    assert!(config.load().is_empty());
    let other = next(folder.path(), "n2", &client).await;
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
        .recovery_secret(crate::site::RECOVERY_SECRET)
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
