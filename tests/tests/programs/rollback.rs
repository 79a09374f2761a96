//! Imports, rollbacks and restores with secrets, with gaps in the history, and beyond the size of a transaction.

use std::{fs, time::Duration};

use holdfast_client::{Key, Retention, Revision, kv::RollbackOptions, secret::SecretType};
use holdfast_tests::{
    harness::{Cluster, wait},
    operator::Operator,
    recovery,
};
use serde_json::json;

async fn with_secrets() -> (Cluster, Operator) {
    let cluster = Cluster::of(1).await.unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    let admin = Operator::of(&cluster);
    recovery::set_up(&admin.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    (cluster, admin)
}

/// The arguments that name a file with this content, for the prefix `app`.
fn file(cluster: &Cluster, content: &str) -> String {
    let path = cluster.folder().join("app.env");
    fs::write(&path, content).unwrap();
    format!("{} --prefix app", path.display())
}

/// Makes a backup, and returns the command that restores `app` from it.
async fn back_up(cluster: &Cluster, admin: &Operator) -> String {
    let made = admin.json("backup create").await;
    let (name, path) = (
        made["name"].as_str().unwrap(),
        cluster.folder().join("copy"),
    );
    admin
        .ok(&format!("backup fetch {name} --out {}", path.display()))
        .await;
    format!("backup restore {} --prefix app", path.display())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_and_its_secrets_are_one_revision() {
    let (cluster, admin) = with_secrets().await;
    let assert_together = async |password: &str| {
        let entries = admin.json("list app/").await["entries"].take();
        assert_eq!(entries[0]["revision"], entries[1]["revision"]);
        assert_eq!(admin.ok("secret get app/pin").await.trim(), password);
    };
    let first = file(&cluster, "host=a\npin=one\n");
    admin.ok(&format!("import {first} --secret pin")).await;
    assert_together("one").await;

    let second = file(&cluster, "host=b\npin=two\n");
    admin.ok("role set dev --allow read,write:app/ --allow read,write:changes/ --deny write:app/host").await;
    let developer = admin.create("identity issue dev --role dev").await;
    developer
        .run(&format!("import {second} --update-secrets pin"))
        .await
        .fails(1, &["app/host"]);
    assert_together("one").await;
    developer
        .run("change propose app/pin two")
        .await
        .fails(2, &["--propose"]);
    let name = developer
        .ok(&format!(
            "change propose --file {second} --update-secrets pin"
        ))
        .await;
    admin.ok(&format!("change approve {}", name.trim())).await;
    assert_together("two").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_becomes_plaintext_only_on_request() {
    let (cluster, admin) = with_secrets().await;
    let client = cluster.client().await.unwrap();
    let then = admin
        .json("put app/pin 1234 --type integer --plaintext")
        .await["revision"]
        .take();
    let rollback = format!("rollback --prefix app --to {then}");
    for command in [&rollback, &back_up(&cluster, &admin).await] {
        for is_deleted in [false, true] {
            client.secrets().put("app/pin", "newer").await.unwrap();
            if is_deleted {
                client.delete("app/pin").await.unwrap();
            }
            admin.ok(command).await;
            let secret = client.secrets().reveal("app/pin").await.unwrap().secret;
            assert_eq!(
                (secret.text().unwrap(), secret.secret_type()),
                ("1234", SecretType::Integer)
            );
        }
        let named = admin.run(&rollback).await.stderr;
        assert!(
            named.contains("takes back these secrets: app/pin"),
            "{named}"
        );
        let replace = format!("{command} --replace-secret");
        admin.ok("grant remove admin revealer").await;
        admin.run(&replace).await.fails(1, &["may not reveal"]);
        admin.ok("grant add admin revealer").await;
        admin.ok(&replace).await;
        assert_eq!(admin.json("get app/pin").await["value"], 1234);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_versions_do_not_prevent_the_rollback_of_their_prefix() {
    let (cluster, admin) = with_secrets().await;
    let client = cluster.client().await.unwrap();
    let none = Retention {
        versions: 0,
        age: Duration::ZERO,
        bytes: 0,
    };
    client
        .set_retention("app/short/", Some(none))
        .await
        .unwrap();
    let import = async |value: &str| {
        let lines = ["mode", "pin", "short__again", "short__pruned"]
            .map(|name| format!("{name}={value}\n"));
        let command = format!(
            "import {} --secret pin --update-secrets pin",
            file(&cluster, &lines.concat())
        );
        Revision::new(admin.json(&command).await["revision"].as_u64().unwrap()).unwrap()
    };
    let then = import("good").await;
    admin.ok("delete app/short/again").await;
    import("bad").await;
    admin
        .ok(&format!("secret destroy app/pin --revision {then} --yes"))
        .await;

    // These callers would not learn that something is missing.
    client.rollback("app/".into(), then, "").await.unwrap_err();
    admin
        .run(&format!("rollback app/short/pruned --to {then}"))
        .await
        .fails(1, &["compacted"]);
    let lost = json!([{"key": "app/short/again"}, {"key": "app/short/pruned"}, {"key": "app/pin"}]);
    for option in [" --dry-run", ""] {
        let done = admin
            .json(&format!("rollback --prefix app --to {then}{option}"))
            .await;
        assert_eq!((&done["changed"], &done["lost"]), (&json!(1), &lost));
    }
    assert_eq!(admin.json("get app/mode").await["value"], "good");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_changes_are_checked_and_then_written_in_batches() {
    let (cluster, admin) = with_secrets().await;
    let count = async || admin.json("list app/ --limit 1").await["count"].take();
    let empty = admin.json("put other 1").await["revision"].take();
    let lines: String = (0..600).map(|number| format!("k{number:03}=x\n")).collect();
    let import = format!(
        "import {} --secret k[1-5]* --secret k0[5-9]*",
        file(&cluster, &lines)
    );
    admin
        .ok("role set dev --allow read,write,delete:app/ --deny write:app/k599")
        .await;
    let developer = admin.create("identity issue dev --role dev").await;
    developer
        .run(&import)
        .await
        .fails(1, &["0 of 600", "app/k599"]);
    assert_eq!(count().await, 0);
    let said = admin.run(&import).await.stderr;
    assert!(said.contains("2 batches"), "{said}");

    admin
        .ok("role set ops --allow read,write,delete:app/ --deny delete:app/k599")
        .await;
    let operator = admin.create("identity issue ops --role ops").await;
    operator
        .run(&format!("rollback --prefix app --to {empty}"))
        .await
        .fails(1, &["app/k599"]);
    assert_eq!(count().await, 600);

    let full = admin.json("put other 2").await["revision"].take();
    for command in [
        format!("rollback --prefix app --to {full}"),
        back_up(&cluster, &admin).await,
    ] {
        admin.ok("delete --prefix app/").await;
        assert_eq!(admin.json(&command).await["batches"], 2);
        assert_eq!(admin.json(&command).await["changed"], 0);
        assert_eq!(count().await, 600);
        assert_eq!(admin.ok("secret get app/k599").await.trim(), "x");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_keeps_the_type_of_the_parameter_or_document_that_it_replaces() {
    let (cluster, admin) = with_secrets().await;
    let secrets = cluster.client().await.unwrap().secrets();
    admin
        .ok("put app/pin 1234 --type integer --plaintext")
        .await;
    admin.ok("put app/word 1234 --type integer").await;
    admin.ok("put app/hosts [1] --type json").await;
    for (key, text, expected) in [
        ("app/pin", "4711", SecretType::Integer),
        ("app/word", "007", SecretType::Untyped),
        ("app/hosts", "[2]", SecretType::Json),
    ] {
        secrets.put(key, text).await.unwrap();
        assert_eq!(
            secrets.reveal(key).await.unwrap().secret.secret_type(),
            expected
        );
    }
    let refused = secrets.put("app/hosts", "2, 3]").await.unwrap_err();
    assert!(refused.to_string().contains("no valid json"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_rollback_that_another_node_completes_reports_all_its_keys() {
    let mut cluster = Cluster::of(3).await.unwrap();
    let admin = Operator::of(&cluster);
    recovery::set_up(&admin.context, &cluster.folder().join("shares"))
        .await
        .unwrap();
    let lines: String = (0..5_000)
        .map(|number| format!("k{number:04}=x\n"))
        .collect();
    let import = format!("import {} --secret k0000", file(&cluster, &lines));
    let then = Revision::new(admin.json(&import).await["revision"].as_u64().unwrap()).unwrap();
    admin.ok("delete --prefix app/").await;

    let client = cluster.client().await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    let mut options = RollbackOptions::default();
    options.in_batches = true;
    let rollback = client.rollback_with("app/".into(), then, options);
    let kill = async {
        let has_begun = || async { client.get("app/k0001").await.ok()? };
        wait::until("the first batch", Duration::from_secs(60), has_begun)
            .await
            .unwrap();
        cluster.kill(leader);
    };
    let report = tokio::join!(rollback, kill).0.unwrap();
    // If a follower has the request, it reports where the failover has stopped it.
    assert!(
        report.changed == 5_000 || report.batches.stopped.is_some(),
        "{report:?}"
    );
    assert_eq!(
        report.remarks.secrets,
        [Key::try_from("app/k0000").unwrap()]
    );
}
