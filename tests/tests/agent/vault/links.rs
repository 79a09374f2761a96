//! Slow and failing links between the agent and the nodes.

use std::process::Command;

use holdfast_client::{Client, Consistency, DestroyOptions, ReadOptions, RevealOptions, Secret};
use holdfast_tests::harness::{
    Cluster, ClusterOptions, Process, binaries,
    fabric::{End, Link},
    program::kvd,
    wait,
};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{PASSWORD, Served, prepare, prepared, rights::files};
use crate::{TIMEOUT, until};

#[derive(Deserialize)]
struct Database {
    pool: u64,
    password: Secret<String>,
}

/// One node behind a proxy, and a client that reaches it directly.
async fn proxied() -> (Cluster, Client) {
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::proxied()
    };
    let (cluster, _) = prepare(Cluster::start_with(options).await.unwrap()).await;
    let direct = cluster.client_of(0).unwrap();
    (cluster, direct)
}

/// The agent also has a socket, and a file that shows what its mirror has.
async fn served(cluster: &Cluster) -> Served {
    let user = rustix::process::geteuid().as_raw();
    let tables = format!(
        "[socket]
        path = 's.sock'
        allow = [{{ user = {user}, prefixes = ['billing/'], reveal = true }}]
        [[set]]
        name = 'all'
        folder = 'all'
        prefixes = ['billing/']
        secrets = true
        file = [{{ path = 'env', format = 'env' }}]"
    );
    let served = Served::with(cluster, "n1", &tables).await;
    until_installed(&served, PASSWORD).await;
    served
}

async fn until_installed(served: &Served, text: &str) {
    until(text, || served.agent.read("all/current/env").contains(text)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn the_previous_state_is_served_if_a_new_secret_has_not_arrived() {
    let (mut cluster, direct) = proxied().await;
    let (secrets, leaked) = (direct.secrets(), "billing/api/key");
    secrets.put(leaked, "old".to_owned()).await.unwrap();
    let mut served = served(&cluster).await;
    let caller = served.caller("billing");
    // The agent still hears of changes, but cannot ask for a plaintext.
    let cut = Link {
        cut: true,
        ..Link::default()
    };
    cluster.fabric().set(End::Outside, End::Node(0), cut);
    direct
        .secrets()
        .put("billing/db/password", "new".to_owned())
        .await
        .unwrap();
    direct.put("billing/db/pool", 30).await.unwrap();
    secrets
        .destroy(leaked, DestroyOptions::default())
        .await
        .unwrap();
    secrets.put(leaked, "new".to_owned()).await.unwrap();
    secrets
        .put("billing/new/key", "new".to_owned())
        .await
        .unwrap();
    direct.put("billing/ui/colour", "red").await.unwrap();
    assert_eq!(caller.fields("billing/ui").await["colour"], "red");

    cluster.kill_all();
    for is_restarted in [false, true] {
        if is_restarted {
            served.start().await;
        }
        assert_eq!(caller.fields("billing/ui").await["colour"], "red");
        assert_eq!(
            caller.fields("billing/db").await,
            json!({ "password": PASSWORD, "pool": 20 })
        );
        caller
            .fails("GET secret/data/billing/api", Json::Null, 503, "no copy")
            .await;
        caller
            .fails("GET secret/data/billing/new", Json::Null, 503, "is new")
            .await;
    }
    let socket = Client::agent(served.agent.join("s.sock")).unwrap();
    let config = socket
        .config::<Database>("billing/db/")
        .reveal("start")
        .open()
        .await
        .unwrap()
        .load_full();
    assert_eq!(
        (config.pool, config.password.expose().as_str()),
        (20, PASSWORD)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_busy_secret_holds_back_no_write_file_configuration_or_cache() {
    let (cluster, direct) = proxied().await;
    let served = served(&cluster).await;
    let client = cluster.client().await.unwrap();
    for (from, to) in [(End::Outside, End::Node(0)), (End::Node(0), End::Outside)] {
        cluster.fabric().set(from, to, Link::round_trip_ms(250));
    }
    let busy = async {
        loop {
            direct
                .secrets()
                .put("billing/db/session/token", "t".to_owned())
                .await
                .unwrap();
        }
    };
    let others = async {
        let config = client
            .config::<Database>("billing/db/")
            .reveal("start")
            .open()
            .await
            .unwrap();
        let kept = client
            .kept_mirror("billing/", cluster.folder().join("cache"))
            .reveal("start")
            .open()
            .await
            .unwrap();
        let patch = json!({ "data": { "pool": 4711 } });
        let written = served
            .caller("billing")
            .ok("PATCH secret/data/billing/db", patch)
            .await["version"]
            .as_u64()
            .unwrap();
        until_installed(&served, "4711").await;
        until("the configuration", || config.load().pool == 4711).await;
        until("the cache", || kept.cache_status().revision >= written).await;
    };
    tokio::select! {
        () = others => {}
        () = busy => {}
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_lagging_survivor_does_not_bring_back_an_older_secret() {
    let (mut cluster, _) = prepared(3).await;
    cluster.wait_until_converged().await.unwrap();
    let mut served = served(&cluster).await;
    let caller = served.caller("billing");
    cluster.kill(2);
    let patch = json!({ "data": { "password": "rotated" } });
    cluster
        .client()
        .await
        .unwrap()
        .put("billing/db/pool", 30)
        .await
        .unwrap();
    let version = caller.ok("PATCH secret/data/billing/db", patch).await["version"].take();
    until_installed(&served, "rotated").await;

    cluster.kill_all();
    cluster.run(2).unwrap();
    let is_reached = || async {
        let (_, answer) = caller
            .call("DELETE secret/data/billing/none", Json::Null)
            .await;
        answer.to_string().contains("servers respond").then_some(())
    };
    wait::until("the agent to reach the node", TIMEOUT, is_reached)
        .await
        .unwrap();
    for path in ["billing/db", &format!("billing/db?version={version}")] {
        assert_eq!(caller.fields(path).await["password"], "rotated");
    }

    // Also before the agent has turned to its cache.
    served.start().await;
    let socket = Client::agent(served.agent.join("s.sock")).unwrap();
    let consistency = Consistency::Local;
    let pool = socket
        .get_with(
            "billing/db/pool",
            ReadOptions {
                consistency,
                ..ReadOptions::default()
            },
        )
        .await;
    assert_eq!(pool.unwrap().unwrap().value().to_string(), "30");
    let local = RevealOptions {
        consistency,
        ..RevealOptions::default()
    };
    let revealed = socket
        .secrets()
        .reveal_with("billing/db/password", local)
        .await;
    assert_eq!(revealed.unwrap().secret.text(), Ok("rotated"));
    let config = socket
        .config::<Database>("billing/db/")
        .reveal("start")
        .open()
        .await;
    assert_eq!(config.unwrap().load().password.expose(), "rotated");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn large_secrets_arrive_over_a_narrow_link_and_hold_up_no_small_read() {
    let (cluster, direct) = proxied().await;
    for index in 0..12 {
        let key = format!("billing/large/{index}");
        direct
            .secrets()
            .put(key.as_str(), "x".repeat(1_000_000))
            .await
            .unwrap();
    }
    cluster
        .fabric()
        .set(End::Node(0), End::Outside, Link::megabits_per_second(10));
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let small = async {
        loop {
            let (status, answer) = caller.call("GET secret/data/billing/db", Json::Null).await;
            assert!(status == 200 && answer["warnings"].is_null(), "{answer}");
        }
    };
    let large = async {
        until("the caches", || files(&served, "mark") == 3).await;
        caller
            .call("GET secret/data/billing/large", Json::Null)
            .await
            .1
    };
    let answer = tokio::select! {
        answer = large => answer,
        answer = small => answer,
    };
    assert!(answer["warnings"].is_null());
    assert_eq!(answer["data"]["data"].as_object().unwrap().len(), 12);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_node_of_another_cluster_counts_as_down() {
    let (mut cluster, _) = prepared(1).await;
    let mut served = served(&cluster).await;
    let caller = served.caller("billing");
    let ciphertext = caller.encrypt("iban").await;
    until("the caches", || files(&served, "mark") == 3).await;
    cluster.kill_all();
    let folder = cluster.folder().join("reinstalled");
    let (dir, address, http) = (
        folder.to_str().unwrap(),
        cluster.address(0),
        cluster.http(0),
    );
    kvd(&[
        "init", "--dir", dir, "--name", "n1", "--listen", address, "--http", http,
    ])
    .await
    .success();
    let mut command = Command::new(binaries::kvd());
    let _stranger =
        Process::spawn(command.args(["run", "--dir", dir]), &folder.join("log")).unwrap();
    until("both mirrors to meet it", || {
        served
            .agent
            .log()
            .matches("cannot follow the cluster")
            .count()
            > 2
    })
    .await;

    for _ in ["running", "restarted"] {
        assert_eq!(caller.fields("billing/db").await["password"], PASSWORD);
        assert_eq!(caller.decrypt(&ciphertext).await, "iban");
        let socket = Client::agent(served.agent.join("s.sock")).unwrap();
        socket.wait_for_server().await.unwrap();
        let config = socket.config::<Database>("billing/db/").reveal("start");
        assert_eq!(config.open().await.unwrap().load().pool, 20);
        served.start().await;
    }
}

/// The agent has answered with a password that its mirror's complete state lacks.
async fn answered_ahead_of_the_mirror() -> (Cluster, Client, Served) {
    let (cluster, direct) = proxied().await;
    let served = served(&cluster).await;
    let caller = served.caller("billing");
    // Large secrets elsewhere keep the mirror incomplete for seconds.
    cluster
        .fabric()
        .set(End::Node(0), End::Outside, Link::megabits_per_second(10));
    let secrets = direct.secrets();
    for number in 0..20 {
        secrets
            .put(format!("billing/large/{number}"), vec![b'x'; 500_000])
            .await
            .unwrap();
    }
    secrets.put("billing/db/password", "new").await.unwrap();
    assert_eq!(caller.fields("billing/db").await["password"], "new");
    (cluster, direct, served)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn an_answer_that_is_newer_than_the_mirror_is_repeated_without_servers() {
    let (mut cluster, _, served) = answered_ahead_of_the_mirror().await;
    cluster.kill_all();
    let fields = served.caller("billing").fields("billing/db").await;
    assert_eq!(fields["password"], "new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn an_answer_is_not_repeated_after_its_secret_was_destroyed() {
    let (cluster, direct, served) = answered_ahead_of_the_mirror().await;
    // The agent still hears of changes, but cannot ask.
    let cut = Link {
        cut: true,
        ..Link::default()
    };
    cluster.fabric().set(End::Outside, End::Node(0), cut);
    direct
        .secrets()
        .destroy("billing/db/password", DestroyOptions::default())
        .await
        .unwrap();
    assert_eq!(
        served.caller("billing").fields("billing/db").await,
        json!({ "pool": 20 })
    );
}
