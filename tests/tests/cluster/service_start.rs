//! A service starts whenever its configuration can be had, and never with an older one.

mod last_good;

use std::{fs, time::Duration};

use holdfast_client::{
    Client, ClientOptions, ConfigBuilder, ConfigError, Context, Origin, Secret, StartPolicy,
};
use holdfast_tests::{
    harness::{Cluster, wait},
    operator::Operator,
    recovery,
};
use serde::Deserialize;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Deserialize)]
struct App {
    port: u16,
    password: Secret<String>,
}

/// The SDK cannot know in advance which secrets this type reads.
#[derive(Debug, Deserialize)]
struct Flat {
    #[serde(flatten)]
    app: App,
}

/// Returns the identity of the service, which may not reveal `app/admin`.
async fn prepared(nodes: usize) -> (Cluster, Operator) {
    let cluster = Cluster::of(nodes).await.unwrap();
    let operator = Operator::of(&cluster);
    recovery::set_up(&operator.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    operator
        .ok("role set app --allow read,reveal:app/ --deny reveal:app/admin")
        .await;
    let service = operator.create("identity issue app --role app").await;
    let client = cluster.client().await.unwrap();
    for key in [
        "app/password",
        "app/admin",
        "app/unused",
        "app/password@node:other",
    ] {
        let put = || async { client.secrets().put(key, "hunter2").await.ok() };
        wait::until("a secret to be taken", TIMEOUT, put)
            .await
            .unwrap();
    }
    client.put("app/port", 80).await.unwrap();
    cluster.wait_until_converged().await.unwrap();
    (cluster, service)
}

fn client(service: &Operator) -> Client {
    Client::lazy(
        &Context::load(&service.context).unwrap(),
        ClientOptions::default(),
    )
    .unwrap()
}

fn cached(cluster: &Cluster, service: &Operator) -> ConfigBuilder<App> {
    client(service)
        .config("app/")
        .reveal("start")
        .cache(cluster.folder().join("cache"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn one_node_is_enough_to_start_with_secrets() {
    let (mut cluster, service) = prepared(3).await;
    cluster.kill(0);
    cluster.freeze(1);
    // The start must not wait for the timeout of its client.
    let patient = client(&service).with_timeout(TIMEOUT * 10);
    let opening = patient.config::<Flat>("app/").reveal("start").open();
    let config = tokio::time::timeout(TIMEOUT, opening)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(config.load().app.password.expose(), "hunter2");
    assert!(!config.status().confirmed);

    cluster.repair().unwrap();
    wait::until_true("the confirmation", TIMEOUT, || config.status().confirmed)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_secrets_in_use_are_revealed_or_can_deny_a_start() {
    let (cluster, service) = prepared(1).await;
    let operator = Operator::of(&cluster);
    let config = cached(&cluster, &service).open().await.unwrap();
    assert_eq!(config.status().problem, None);
    let audit = operator.ok("audit tail").await;
    let reveals: Vec<_> = audit
        .lines()
        .filter(|line| line.contains("Secrets/Reveal"))
        .collect();
    assert!(!reveals.is_empty(), "{audit}");
    assert!(
        reveals.iter().all(|line| line.contains("app/password @")),
        "{audit}"
    );

    drop(config);
    operator.ok("role set app --allow read:app/").await;
    let error = cached(&cluster, &service).open().await.unwrap_err();
    assert!(matches!(error, ConfigError::Denied { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn new_files_end_a_revocation_and_the_cache_follows_their_key() {
    let (mut cluster, service) = prepared(1).await;
    let operator = Operator::of(&cluster);
    let config = cached(&cluster, &service).open().await.unwrap();
    operator
        .ok("identity revoke app --certificate all --yes")
        .await;
    wait::until_true("the refusal", TIMEOUT, || config.status().problem.is_some())
        .await
        .unwrap();

    let new = operator.create("identity issue app").await;
    for file in fs::read_dir(new.context.parent().unwrap()).unwrap() {
        let file = file.unwrap();
        fs::copy(
            file.path(),
            service.context.with_file_name(file.file_name()),
        )
        .unwrap();
    }
    operator.ok("put app/port 81").await;
    wait::until_true("the change", TIMEOUT, || config.load().port == 81)
        .await
        .unwrap();

    drop(config);
    cluster.kill_all();
    let config = cached(&cluster, &service).open().await.unwrap();
    assert_eq!(
        (config.load().port, config.status().origin),
        (81, Origin::Disk)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn neither_a_restart_nor_a_lagging_node_brings_back_an_older_state() {
    let (mut cluster, service) = prepared(3).await;
    let config = cached(&cluster, &service).open().await.unwrap();
    assert_eq!(config.status().cached, config.status().revision);
    cluster.kill(2);
    let (mut changes, writer) = (config.subscribe(), cluster.client().await.unwrap());
    let cached_when_seen = async {
        changes.changed().await.unwrap();
        config.status().cached
    };
    let (written, saved) = tokio::join!(writer.put("app/port", 81), cached_when_seen);
    assert!(saved >= written.unwrap().revision.get());
    drop((config, writer.mirror("app/").await.unwrap()));
    writer.mirror("app/password").await.unwrap();

    cluster.kill_all();
    cluster.run(2).unwrap();
    let error = writer.mirror("app/").await.unwrap_err().to_string();
    assert!(error.contains("this client has seen"), "{error}");
    // The node has missed no change of these keys.
    writer.mirror("app/password").await.unwrap();
    assert!(
        cached(&cluster, &service)
            .start(StartPolicy::ServerOnly)
            .open()
            .await
            .is_err()
    );
    assert_eq!(
        cached(&cluster, &service).open().await.unwrap().load().port,
        81
    );
}
