//! What an operator does in the life of a cluster, through `kvctl` and `kvd`, while services use it.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_tests::{
    harness::{
        ClusterOptions,
        program::{kvctl, kvctl_with_input},
        wait,
    },
    history::Outcome,
    load::LoadOptions,
    recovery,
    releases::Release,
    scenario::{self, Scene},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn services_notice_nothing_of_an_operators_year() {
    operate(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn services_notice_nothing_of_an_upgrade_from_the_previous_release() {
    operate(Some(Release::previous().program("kvd"))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn each_node_of_a_mixed_cluster_leads_and_is_replaced() {
    let options = ClusterOptions {
        program: Some(Release::previous().program("kvd")),
        ..ClusterOptions::default()
    };
    scenario::run(options, LoadOptions::default(), async |scene| {
        scene.is_repeatable = false;
        let operator = Operator(scene.cluster.context_file());
        scene.cluster.upgrade();
        for upgraded in 0..2 {
            scene.fault(format!("node {upgraded} is killed, and upgraded"));
            scene.cluster.kill(upgraded);
            scene.load.progress(50).await?;
            scene.cluster.run(upgraded)?;
            for leader in 0..3 {
                operator.until_healthy().await;
                let id = scene.cluster.id(&scene.client, leader).await?;
                scene.client.cluster().transfer_leader(Some(id)).await?;
                scene.load.progress(100).await?;
                scene.fault(format!("the leader, node {leader}, freezes"));
                scene.cluster.freeze(leader);
                scene.load.progress(100).await?;
                scene.cluster.thaw(leader);
            }
        }
        Ok(())
    })
    .await;
}

/// Starts the cluster with this `kvd`. Without one, the upgrade installs the same version again.
async fn operate(program: Option<PathBuf>) {
    let options = ClusterOptions {
        program,
        ..ClusterOptions::default()
    };
    let load = LoadOptions {
        clients: 4,
        // Longer than a power failure of all nodes takes.
        request_timeout: Duration::from_secs(60),
        ..LoadOptions::default()
    };
    let history = scenario::run(options, load, async |scene| {
        scene.is_repeatable = false;
        let operator = Operator(scene.cluster.context_file());
        upgrade(scene, &operator).await?;
        configure(scene, &operator).await;
        replace_every_node(scene, &operator).await?;
        scene.load.use_context(scene.cluster.context()?);
        scene.kill_and_run_all(50).await?;
        operator.until_healthy().await;
        Ok(())
    })
    .await;
    let operations = history.operations();
    let of_services = operations
        .iter()
        .filter(|operation| operation.call.is_of_the_keyspace());
    let failed: Vec<_> = of_services
        .filter(|operation| !matches!(operation.outcome, Outcome::Ok(_)))
        .collect();
    assert!(
        failed.is_empty(),
        "{} requests failed: {:?}",
        failed.len(),
        failed[0]
    );
}

/// Uses `kvctl` with this context.
struct Operator(PathBuf);

impl Operator {
    async fn run(&self, arguments: &[&str]) -> String {
        kvctl(&self.0, arguments).await.success()
    }

    async fn until_healthy(&self) {
        let wait = ["status", "--wait", "healthy", "--timeout", "50s"];
        self.run(&wait).await;
    }
}

/// One node at a time, as in the manual.
async fn upgrade(scene: &mut Scene, operator: &Operator) -> anyhow::Result<()> {
    operator.run(&["context", "refresh"]).await;
    let backup = scene.cluster.folder().join("before-upgrade.backup");
    operator
        .run(&["backup", "create", "--out", text(&backup)])
        .await;
    scene.cluster.upgrade();
    for node in 0..scene.cluster.len() {
        scene.fault(format!("upgrade of node {node}"));
        scene.cluster.stop(node)?;
        scene.load.progress(20).await?;
        scene.cluster.run(node)?;
        operator.until_healthy().await;
    }
    let raised = format!("cluster version {}", holdfast_core::COMMANDS_VERSION);
    wait::until(&raised, Duration::from_secs(30), || async {
        let status = operator.run(&["status"]).await;
        status.contains(&raised).then_some(())
    })
    .await
}

async fn configure(scene: &Scene, operator: &Operator) {
    let folder = scene.cluster.folder();
    recovery::set_up(&operator.0, &folder.join("shares"))
        .await
        .unwrap();
    let settings = folder.join("settings.json");
    std::fs::write(&settings, r#"{"timeout": 30, "mode": "open"}"#).unwrap();
    operator
        .run(&["import", text(&settings), "--prefix", "shop"])
        .await;
    operator
        .run(&["put", "shop/timeout", "45", "--note", "slow bank"])
        .await;
    operator
        .run(&[
            "rollback",
            "shop/timeout",
            "--to",
            &revision_of(operator, "shop/timeout", 1).await,
        ])
        .await;
    assert_eq!(
        operator.run(&["-o", "raw", "get", "shop/timeout"]).await,
        "30"
    );
    let secret = ["secret", "put", "shop/password", "-"];
    kvctl_with_input(&operator.0, &secret, b"hunter2")
        .await
        .success();

    operator
        .run(&["role", "set", "shop", "--allow", "read,write,reveal:shop/"])
        .await;
    let out = folder.join("shop");
    operator
        .run(&[
            "identity",
            "issue",
            "shop",
            "--role",
            "shop",
            "--out",
            text(&out),
        ])
        .await;
    let service = Operator(out.join("shop.toml"));
    assert_eq!(
        service.run(&["secret", "get", "shop/password"]).await,
        "hunter2"
    );
    kvctl(&service.0, &["get", "other/key"])
        .await
        .fails(1, &["may not read"]);

    operator
        .run(&["keyring", "rotate", "--reason", "yearly", "--wait"])
        .await;
    operator.run(&["backup", "create"]).await;
    operator.run(&["backup", "drill"]).await;
    operator.run(&["audit", "verify"]).await;
    operator.until_healthy().await;
}

/// The revision of an older version of a key; 0 is the newest.
async fn revision_of(operator: &Operator, key: &str, version: usize) -> String {
    let shown = operator.run(&["-o", "json", "history", key]).await;
    let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
    shown["versions"][version]["revision"].to_string()
}

/// New machines join before old ones leave.
async fn replace_every_node(scene: &mut Scene, operator: &Operator) -> anyhow::Result<()> {
    for _ in 0..scene.cluster.len() {
        let old = scene.cluster.name(0).to_owned();
        scene.fault(format!("{old} is replaced"));
        scene.cluster.add_node().await?;
        operator.until_healthy().await;
        // Also tells the context who is left.
        operator.run(&["member", "remove", &old, "--yes"]).await;
        scene.cluster.forget_node(0);
        // A client that never asks while all nodes are replaced would lose them.
        scene.client.cluster().member_list().await?;
        scene.load.progress(20).await?;
        operator.until_healthy().await;
    }
    Ok(())
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}
