//! Slow and failing links between the agent and the nodes.

use holdfast_client::{Client, DestroyOptions, Secret};
use holdfast_tests::harness::{
    Cluster, ClusterOptions,
    fabric::{End, Link},
    wait,
};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{PASSWORD, Served, prepare, prepared};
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
    let served = served(&cluster).await;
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
    direct.put("billing/ui/colour", "red").await.unwrap();
    assert_eq!(caller.fields("billing/ui").await["colour"], "red");

    cluster.kill_all();
    assert_eq!(
        caller.fields("billing/db").await,
        json!({ "password": PASSWORD, "pool": 20 })
    );
    caller
        .fails("GET secret/data/billing/api", Json::Null, 503, "no copy")
        .await;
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
    let served = served(&cluster).await;
    let caller = served.caller("billing");
    cluster.kill(2);
    let patch = json!({ "data": { "password": "rotated" } });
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
}
