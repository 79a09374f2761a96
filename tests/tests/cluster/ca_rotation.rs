//! The CA is rotated under load, as planned or because a compromised member is removed. Certificates of the old CA are
//! refused afterwards.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use holdfast_client::{Client, ClientOptions, Context};
use holdfast_server::internal::{identity::CertificateAuthority, operator::write_context};
use holdfast_tests::{
    harness::{
        Cluster, ClusterOptions,
        program::{ProgramOutput, kvctl, kvctl_json},
        wait,
    },
    history::{Event, History},
    load::LoadOptions,
    scenario,
};
use serde_json::Value as Json;

const TIMEOUT: Duration = Duration::from_secs(60);
const SOON: Duration = Duration::from_secs(2);

/// Creates a context for any name with the CA key from a stolen folder.
fn forge(cluster: &Cluster, thief: &Path, name: &str) -> PathBuf {
    let read = |file: &str| fs::read_to_string(thief.join("tls").join(file)).unwrap();
    let authority = CertificateAuthority::load(&read("ca.crt"), &read("ca.key")).unwrap();
    let endpoints = cluster.context().unwrap().endpoints;
    let folder = thief.join(format!("forged-{name}"));
    write_context(&folder, &authority, name, &endpoints, SystemTime::now()).unwrap()
}

/// Copies the certificates and keys of a node.
fn steal(cluster: &Cluster, node: usize) -> PathBuf {
    let to = cluster.folder().join("stolen");
    fs::create_dir_all(to.join("tls")).unwrap();
    for file in ["ca.crt", "ca.key", "node.crt", "node.key"] {
        fs::copy(
            cluster.dir(node).join("tls").join(file),
            to.join("tls").join(file),
        )
        .unwrap();
    }
    to
}

async fn remove(context: &Path, name: &str, more: &[&str]) -> ProgramOutput {
    let asked = [
        "-o",
        "json",
        "member",
        "remove",
        name,
        "--compromised",
        "--yes",
    ];
    kvctl(context, &[&asked[..], more].concat()).await
}

fn ids(json: &Json) -> Vec<u64> {
    let all = json.as_array().unwrap().iter();
    all.map(|id| id.as_u64().unwrap()).collect()
}

/// The CA certificate in the folder of a node.
fn authority_of(cluster: &Cluster, node: usize) -> String {
    fs::read_to_string(cluster.dir(node).join("tls/ca.crt")).unwrap()
}

async fn until_all_have(cluster: &Cluster, ca: &str) {
    wait::until_true("every folder to have the new authority", TIMEOUT, || {
        let running = cluster.running().into_iter();
        running
            .map(|node| (node, cluster.dir(node)))
            .all(|(node, dir)| authority_of(cluster, node) == ca && !dir.join("tls/next").exists())
    })
    .await
    .unwrap();
}

/// Checks that every running node refuses a context because of its CA.
async fn refused_everywhere(cluster: &Cluster, context: &Path) {
    for node in cluster.running() {
        let mut context = Context::load(context).unwrap();
        // The client trusts the nodes, so the refusal comes from them.
        context.ca = authority_of(cluster, node).into_bytes();
        context.file = None;
        context.endpoints = vec![cluster.address(node).to_owned()];
        let client = Client::lazy(&context, ClientOptions::default()).unwrap();
        let said = client.get("k").await.unwrap_err().to_string();
        assert!(said.contains("is retired"), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_ca_rotation_under_load_fails_no_request_and_ends_trust_in_the_old_ca() {
    let options = ClusterOptions {
        nodes: 4,
        ..ClusterOptions::default()
    };
    let load = LoadOptions {
        lockers: 0,
        ..LoadOptions::default()
    };
    let history = scenario::run(options, load, async |scene| {
        scene.is_repeatable = false;
        let last = scene.cluster.len() - 1;
        let name = scene.cluster.name(last).to_owned();
        let context = scene.cluster.context_file();
        let stolen = steal(&scene.cluster, last);
        let old = authority_of(&scene.cluster, 0);
        let forged = forge(&scene.cluster, &stolen, "admin");
        let forger = Client::connect(&Context::load(&forged)?).await?;
        forger.get("k").await?;

        scene.fault(format!("{name} is removed as compromised"));
        let report: Json = remove(&context, &name, &[]).await.json();
        anyhow::ensure!(report["rotation"]["retired_at"].is_string(), "{report}");
        anyhow::ensure!(report["rotation"]["generation"] == 2, "{report}");
        anyhow::ensure!(ids(&report["rotation"]["taken"]) == [1, 2, 3], "{report}");
        scene.load.progress(200).await?;

        let new = fs::read_to_string(context.with_file_name("ca.crt"))?;
        anyhow::ensure!(new != old, "the context has the authority that it had");
        scene.cluster.kill(last);
        fs::remove_dir_all(scene.cluster.dir(last))?;
        scene.cluster.forget_last_node();
        until_all_have(&scene.cluster, &new).await;
        // Neither an open connection nor a new certificate with the stolen key is accepted.
        anyhow::ensure!(
            forger.with_timeout(SOON).get("k").await.is_err(),
            "it stayed in"
        );
        for name in ["admin", "somebody"] {
            let forged = forge(&scene.cluster, &stolen, name);
            refused_everywhere(&scene.cluster, &forged).await;
        }
        let again: Json = remove(&context, &name, &[]).await.json();
        anyhow::ensure!(
            again["rotation"]["retired_at"] == report["rotation"]["retired_at"],
            "{again}"
        );
        anyhow::ensure!(
            again["rotation"]["generation"] == 2,
            "asking twice rotates once"
        );
        // A new node joins with the new CA.
        let joined = scene.cluster.add_node().await?;
        // The client learns its address.
        scene.cluster.id(&scene.client, joined).await?;
        scene.load.progress(100).await?;
        Ok(())
    })
    .await;
    assert_no_request_failed(&history);
}

fn assert_no_request_failed(history: &History) {
    for line in &history.lines {
        if let Event::Fail { why, .. } | Event::Unknown { why, .. } = &line.event {
            panic!("a request of process {} failed: {why}", line.process);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_node_that_was_down_during_a_ca_rotation_rejoins_with_the_new_ca() {
    let options = ClusterOptions {
        nodes: 4,
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    let context = cluster.context_file();
    let first = cluster.id(&client, 0).await.unwrap();
    client.cluster().transfer_leader(Some(first)).await.unwrap();
    let (away, gone) = (2, 3);
    let away_id = cluster.id(&client, away).await.unwrap();
    let gone_name = cluster.name(gone).to_owned();
    cluster.kill(away);
    let report: Json = remove(&context, &gone_name, &[]).await.json();
    assert_eq!(ids(&report["rotation"]["away"]), [away_id.0], "{report}");
    assert!(report["rotation"]["retired_at"].is_string(), "{report}");
    cluster.kill(gone);
    cluster.forget_last_node();
    let new = fs::read_to_string(context.with_file_name("ca.crt")).unwrap();
    assert_ne!(authority_of(&cluster, away), new);
    cluster.run(away).unwrap();
    until_all_have(&cluster, &new).await;
    cluster.wait_until_converged().await.unwrap();
    // It can lead and serve with the new CA.
    let client = cluster.client().await.unwrap();
    client
        .cluster()
        .transfer_leader(Some(away_id))
        .await
        .unwrap();
    client.put("k", "v").await.unwrap();
    let through = Context::load(cluster.context_file_through(away).unwrap()).unwrap();
    let through = Client::connect(&through).await.unwrap();
    through.put("k", "w").await.unwrap();
}

/// The leader is killed as soon as it has created the new CA. The others complete the rotation, whether or not
/// they have received that CA, and the old leader adopts the result.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ca_rotation_interrupted_by_a_failover_is_completed() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let removed = cluster.add_node().await.unwrap();
    let name = cluster.name(removed).to_owned();
    let first = cluster.id(&client, 0).await.unwrap();
    client.cluster().transfer_leader(Some(first)).await.unwrap();
    let through = cluster.context_file_through(1).unwrap();
    let asked = tokio::spawn({
        let (through, name) = (through.clone(), name.clone());
        async move { remove(&through, &name, &["--timeout", "90s"]).await }
    });
    let made = cluster.dir(0).join("tls/next/ca.key");
    while !made.exists() {
        assert!(!asked.is_finished(), "it ended without a key");
        tokio::task::yield_now().await;
    }
    cluster.kill(0);
    let report: Json = asked.await.unwrap().json();
    assert!(report["rotation"]["retired_at"].is_string(), "{report}");
    assert_eq!(ids(&report["rotation"]["away"]), [first.0], "{report}");
    let new = fs::read_to_string(through.with_file_name("ca.crt")).unwrap();
    cluster.kill(removed);
    cluster.forget_last_node();
    until_all_have(&cluster, &new).await;
    cluster.run(0).unwrap();
    until_all_have(&cluster, &new).await;
    cluster.wait_until_converged().await.unwrap();
}

/// If the node signed its certificate with the CA that was given up, no client could connect to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_node_that_returns_with_a_lost_ca_adopts_its_replacement() {
    let mut cluster = Cluster::start().await.unwrap();
    let logged = async |cluster: &Cluster, text: &str| {
        let log = |node| cluster.folder().join(format!("{}.log", cluster.name(node)));
        let has_it = |node| fs::read_to_string(log(node)).unwrap().contains(text);
        let any_has_it = || (0..cluster.len()).any(has_it);
        wait::until_true(text, TIMEOUT, any_has_it).await.unwrap();
    };
    // The leader has the key of the next CA, but no node can finish adopting it.
    let obstacles = [(0, "node.crt.new"), (1, "ca.key.new"), (2, "ca.key.new")]
        .map(|(node, name)| cluster.dir(node).join("tls/next").join(name));
    for obstacle in &obstacles {
        fs::create_dir_all(obstacle).unwrap();
    }
    let context = cluster.context_file_through(1).unwrap();
    let replace = ["ca", "replace", "--yes", "--timeout", "90s"];
    let (replaced, ()) = tokio::join!(kvctl(&context, &replace), async {
        logged(&cluster, "sent the CA's key").await;
        cluster.freeze(0);
        logged(&cluster, "the key of the next CA is lost").await;
        for obstacle in &obstacles {
            fs::remove_dir(obstacle).unwrap();
        }
        logged(&cluster, "has adopted the next CA").await;
        cluster.thaw(0);
    });
    replaced.success();
    let new = fs::read_to_string(context.with_file_name("ca.crt")).unwrap();
    until_all_have(&cluster, &new).await;
    assert!(cluster.dir(0).join("tls/ca.key").exists());
    cluster.wait_until_converged().await.unwrap();
}

/// Services with their own contexts are cut off only on request. Until then the cluster reports that it trusts
/// both CAs, and issues nothing to holders of old certificates. A service that gets its new files in time has no
/// failed request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn clients_with_old_certificates_are_listed_and_refused_only_on_request() {
    let mut cluster = Cluster::start().await.unwrap();
    let context = cluster.context_file();
    let removed = cluster.add_node().await.unwrap();
    let name = cluster.name(removed).to_owned();
    let stolen = steal(&cluster, removed);
    let grant = ["grant", "add", "billing", "operator", "admin"];
    kvctl(&context, &grant).await.success();
    let service = issue(&cluster, "before").await;
    let forged = forge(&cluster, &stolen, "billing");
    let endless = Arc::new(AtomicBool::new(true));
    let working = tokio::spawn({
        let mut service = Context::load(&service).unwrap();
        service.endpoints = cluster.context().unwrap().endpoints;
        let goes_on = endless.clone();
        async move {
            let serving = Client::connect(&service).await.unwrap();
            let mut done = 0;
            while goes_on.load(Relaxed) {
                serving.put("billing", "on").await.unwrap();
                done += 1;
            }
            done
        }
    });
    let seen_by = cluster.client().await.unwrap();
    wait::until("the service to work", TIMEOUT, || async {
        seen_by.get("billing").await.unwrap()
    })
    .await
    .unwrap();
    let waits = remove(&context, &name, &[]).await;
    let report: Json = serde_json::from_str(&waits.stdout).unwrap();
    waits.clone().fails(1, &["still trusted", "1 client"]);
    assert_eq!(report["rotation"]["retired_at"], Json::Null);
    let seen = report["rotation"]["clients_to_renew"].as_array().unwrap();
    assert!(seen.contains(&"client/billing".into()), "{report}");
    let status = kvctl(&context, &["status"]).await.success();
    assert!(
        status.contains("the cluster CA is being replaced"),
        "{status}"
    );
    let anybody = cluster.folder().join("anybody");
    for asked in [
        &["member", "token"][..],
        &["member", "remove", "n2", "--compromised", "--yes"],
        &[
            "identity",
            "issue",
            "anybody",
            "--out",
            anybody.to_str().unwrap(),
        ],
        &["grant", "add", "anybody", "admin"],
    ] {
        let refused = kvctl(&forged, asked).await;
        refused.fails(1, &["requires a certificate of the new CA"]);
    }
    let joins = kvctl(&context, &["member", "token"]).await;
    joins.fails(1, &["no node can join"]);

    // The rotation survives a failover and a restart.
    let leader = cluster.leader(&seen_by).await.unwrap();
    cluster.kill(leader);
    let started_again = (0..3).find(|node| *node != leader).unwrap();
    cluster.run(leader).unwrap();
    cluster.leader(&seen_by).await.unwrap();
    cluster.kill(started_again);
    cluster.run(started_again).unwrap();
    cluster.leader(&seen_by).await.unwrap();

    // The service gets its new files.
    let renewed = issue(&cluster, "after").await;
    for file in ["billing.key", "billing.crt", "ca.crt"] {
        fs::rename(renewed.with_file_name(file), service.with_file_name(file)).unwrap();
    }
    let ended: Json = remove(&context, &name, &["--cut-off-clients"]).await.json();
    assert!(ended["rotation"]["retired_at"].is_string(), "{ended}");
    cluster.kill(removed);
    cluster.forget_last_node();
    let new = fs::read_to_string(context.with_file_name("ca.crt")).unwrap();
    until_all_have(&cluster, &new).await;
    let version = || async { seen_by.get("billing").await.unwrap().unwrap().entry.version };
    let before = version().await;
    wait::until("the service to go on", TIMEOUT, || async {
        (version().await > before + 10).then_some(())
    })
    .await
    .unwrap();
    endless.store(false, Relaxed);
    assert!(working.await.unwrap() > 10);
    refused_everywhere(&cluster, &forged).await;
}

/// Issues a context for the service, in a folder of this name.
async fn issue(cluster: &Cluster, folder: &str) -> PathBuf {
    let out = cluster.folder().join(folder);
    let asked = ["identity", "issue", "billing", "--out"];
    let arguments = [&asked[..], &[out.to_str().unwrap()]].concat();
    kvctl(&cluster.context_file(), &arguments).await.success();
    out.join("billing.toml")
}

/// Copies a context with its files, as on another machine of the operator.
fn copy_context(context: &Path, to: PathBuf) -> PathBuf {
    fs::create_dir_all(&to).unwrap();
    for file in fs::read_dir(context.parent().unwrap()).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
    to.join(context.file_name().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_planned_ca_replacement_under_load_fails_no_request() {
    let load = LoadOptions {
        lockers: 0,
        ..LoadOptions::default()
    };
    let history = scenario::run(ClusterOptions::default(), load, async |scene| {
        scene.is_repeatable = false;
        let context = scene.cluster.context_file();
        let copy = copy_context(&context, scene.cluster.folder().join("copy"));
        let before = kvctl_json(&context, &["ca", "show"]).await;
        anyhow::ensure!(before["rotation"].is_null(), "{before}");

        scene.fault("the CA is replaced as planned");
        let report = kvctl_json(&context, &["ca", "replace", "--yes"]).await;
        anyhow::ensure!(report["retired_at"].is_string(), "{report}");
        anyhow::ensure!(report["generation"] == 2, "{report}");
        anyhow::ensure!(ids(&report["taken"]) == [1, 2, 3], "{report}");
        scene.load.progress(200).await?;

        let new = fs::read_to_string(context.with_file_name("ca.crt"))?;
        until_all_have(&scene.cluster, &new).await;
        let after = kvctl_json(&context, &["ca", "show"]).await;
        anyhow::ensure!(after["rotation"].is_null(), "{after}");
        anyhow::ensure!(after["sha256"] != before["sha256"], "{after}");
        refused_everywhere(&scene.cluster, &copy).await;
        let again = kvctl_json(&context, &["ca", "replace", "--yes"]).await;
        anyhow::ensure!(again["retired_at"] == report["retired_at"], "{again}");

        let joined = scene.cluster.add_node().await?;
        scene.cluster.id(&scene.client, joined).await?;
        scene.load.progress(100).await?;
        Ok(())
    })
    .await;
    assert_no_request_failed(&history);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planned_ca_replacement_waits_for_clients_and_unavailable_nodes() {
    let mut cluster = Cluster::start().await.unwrap();
    let context = cluster.context_file();
    let replace = &["ca", "replace"][..];
    kvctl(&context, replace).await.fails(2, &["--yes"]);
    let service = issue(&cluster, "before").await;
    let denied = kvctl(&service, &["ca", "replace", "--yes"]).await;
    denied.fails(1, &["admin:members"]);
    cluster.kill(2);
    let away = kvctl(&context, &["ca", "replace", "--yes"]).await;
    away.fails(1, &["n3 does not respond", "not applied"]);
    let unchanged = kvctl_json(&context, &["ca", "show"]).await;
    assert!(unchanged["rotation"].is_null(), "{unchanged}");
    cluster.run(2).unwrap();
    cluster.wait_until_converged().await.unwrap();

    // Two requests at once start one replacement.
    let client = cluster.client().await.unwrap();
    let patient = client.with_timeout(TIMEOUT).cluster();
    let (one, other) = tokio::join!(patient.replace_ca(), patient.replace_ca());
    assert_eq!([one.unwrap().generation, other.unwrap().generation], [2, 2]);

    let progress = kvctl_json(&context, &["ca", "show"]).await;
    assert_eq!(ids(&progress["rotation"]["taken"]), [1, 2, 3], "{progress}");
    let shown = kvctl(&context, &["ca", "show"]).await.success();
    assert!(shown.contains("client/billing"), "{shown}");
    let status = kvctl(&context, &["status"]).await.success();
    assert!(status.contains(": kvctl ca replace"), "{status}");
    let waits = kvctl(&context, replace).await;
    waits.fails(1, &["still trusted", "1 client"]);
    let renewed = issue(&cluster, "after").await;
    let ended = kvctl(&context, replace).await.success();
    assert!(ended.contains("The old CA was retired"), "{ended}");
    let new = fs::read_to_string(context.with_file_name("ca.crt")).unwrap();
    until_all_have(&cluster, &new).await;
    refused_everywhere(&cluster, &service).await;
    kvctl(&renewed, &["member", "list"]).await.success();
}
