//! Changes that a running service does not accept are refused, through every way to write.

use std::time::Duration;

use holdfast_client::{
    Client, Config, HistoryOptions, Key, Operation, Reason, Revision, Secret, Transaction, Value,
    WriteError,
    rollout::{NewRollout, RolloutState},
};
use holdfast_tests::harness::{
    Cluster, ClusterOptions,
    program::{kvctl, kvctl_json},
    wait,
};
use schemars::JsonSchema;
use serde::Deserialize;

#[derive(Deserialize, JsonSchema)]
#[allow(dead_code, reason = "only its schema matters")]
struct Billing {
    /// How long to wait for the bank.
    #[schemars(range(min = 1, max = 600))]
    timeout_seconds: u16,
    #[serde(default)]
    mode: Mode,
    database: Database,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Mode {
    #[default]
    Open,
    Closed,
}

#[derive(Deserialize, JsonSchema)]
#[allow(dead_code, reason = "only its schema matters")]
struct Database {
    host: String,
    password: Option<Secret<String>>,
}

/// Starts a service that publishes its schema.
async fn service(client: &Client, version: &str) -> Config<Billing> {
    client.put("billing/timeout_seconds", 30).await.unwrap();
    client.put("billing/database/host", "db1").await.unwrap();
    let service = client.config("billing/").schema("web", version);
    let service = service.instance(version).open().await.unwrap();
    let published = format!("schemas/billing/web/{version}");
    wait::until(
        "the schema to be in use",
        Duration::from_secs(20),
        || async {
            let fleet = client.fleet().list("billing/").await.ok()?;
            let mut items = fleet.entries.iter().flat_map(|entry| &entry.report.items);
            let is_used = items.any(|item| item.name == published);
            let stored = client.get(published.as_str()).await.ok()?;
            stored.filter(|_| is_used)
        },
    )
    .await
    .unwrap();
    service
}

fn refusal<T: std::fmt::Debug>(written: Result<T, WriteError>) -> String {
    match written.unwrap_err() {
        WriteError::Refused {
            reason: Reason::Schema,
            message,
            ..
        } => message,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_service_does_not_accept_is_refused_and_can_be_forced() {
    let cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let _service = service(&client, "1.4.2").await;
    let timeout = "billing/timeout_seconds";

    let refused = refusal(client.put(timeout, 900).await);
    let expected = "billing/timeout_seconds: expected integer from 1 to 600, found 900 (web 1.4.2)";
    assert!(refused.starts_with(expected), "{refused}");
    refusal(client.put(timeout, "soon").await);
    // As kvctl and etcd clients write numbers without a type.
    client.put(timeout, "45").await.unwrap();
    let refused = refusal(client.put("billing/mode", "ajar").await);
    assert!(
        refused.contains(r#"expected "open" or "closed", found "ajar""#),
        "{refused}"
    );
    let refused = refusal(client.delete("billing/database/host").await);
    assert!(
        refused.contains("billing/database/host: expected a value"),
        "{refused}"
    );
    // For one node, too.
    refusal(client.put("billing/timeout_seconds@node:db7", 0).await);
    assert_eq!(client.get_as::<u16>(timeout).await.unwrap(), Some(45));

    // A transaction is checked as a whole.
    let key = |name: &str| Key::new(name).unwrap();
    let wrong = Transaction::new()
        .then(Operation::put(&key("billing/database/host"), "db2"))
        .then(Operation::put(&key(timeout), 0));
    refusal(client.transact(wrong, "").await);
    assert_eq!(
        client
            .get("billing/database/host")
            .await
            .unwrap()
            .unwrap()
            .value()
            .as_str(),
        Some("db1")
    );

    // Secrets are accepted unread, and other prefixes are not checked.
    client.put("shop/timeout_seconds", 0).await.unwrap();

    let forced = client.ignoring_schemas().put(timeout, 900).await.unwrap();
    let history = client
        .history(timeout, HistoryOptions::default())
        .await
        .unwrap();
    assert_eq!(
        history.versions[0].entry.note,
        "forced, against the schema of web 1.4.2"
    );
    // Something else can still be changed, and the problem repaired.
    client.put("billing/mode", "closed").await.unwrap();
    client.put(timeout, 60).await.unwrap();
    let range = || holdfast_client::KeyRange::prefix(timeout);
    refusal(client.rollback(range(), forced.revision, "").await);
    client
        .rollback(range(), Revision::new(1).unwrap(), "")
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_applies_while_its_version_is_in_use() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    let old = service(&client, "1.0.0").await;
    // The next version accepts any number.
    let any = r#"{"prefix":"billing/","service":"web","version":"2.0.0","schema":{}}"#;
    let any = holdfast_client::Value::Json(any.to_owned());
    client.put("schemas/billing/web/2.0.0", any).await.unwrap();
    refusal(client.put("billing/timeout_seconds", 900).await);

    drop(old);
    wait::until(
        "the old version to be forgotten",
        Duration::from_secs(20),
        || async {
            let all = holdfast_client::ForgetOptions::default();
            client.fleet().forget("billing/", all).await.ok()?;
            client.put("billing/timeout_seconds", 900).await.ok()
        },
    )
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kvctl_explains_what_services_expect() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    let context = cluster.context_file();
    let _service = service(&client, "1.4.2").await;

    let put = ["put", "billing/timeout_seconds", "900"];
    kvctl(&context, &put)
        .await
        .fails(1, &["expected integer from 1 to 600, found 900", "--force"]);
    kvctl(&context, &[&put[..], &["--force"]].concat())
        .await
        .success();
    let misspelled = kvctl(&context, &["put", "billing/timout_seconds", "30"]).await;
    let warning = "web 1.4.2 ignores billing/timout_seconds; did you mean billing/timeout_seconds?";
    assert!(misspelled.stderr.contains(warning), "{misspelled:?}");

    let explained = kvctl(&context, &["explain", "billing/timeout_seconds"]).await;
    let line = "web 1.4.2: integer from 1 to 600. How long to wait for the bank.";
    assert!(explained.stderr.contains(line), "{explained:?}");
    let shown = kvctl_json(&context, &["schema", "show", "billing/"]).await;
    assert_eq!(shown[0]["version"], "1.4.2");
    let table = kvctl(&context, &["schema", "show"]).await.success();
    for field in [
        "billing/timeout_seconds",
        "billing/mode",
        "billing/database/host",
    ] {
        assert!(table.contains(field), "{table}");
    }

    // Who may read the configuration gets the same advice.
    let folder = cluster.folder().join("ops");
    let folder = folder.to_str().unwrap();
    let role = ["role", "set", "ops", "--allow", "read,write:billing/"];
    kvctl(&context, &role).await.success();
    let issue = ["identity", "issue", "ops", "--role", "ops", "--out", folder];
    let issued = kvctl_json(&context, &issue).await;
    let ops = std::path::PathBuf::from(issued["context"].as_str().unwrap());
    let explained = kvctl(&ops, &["explain", "billing/timeout_seconds"]).await;
    assert!(explained.stderr.contains(line), "{explained:?}");
    let other = kvctl(&ops, &["get", "schemas/shop/web/1"]).await;
    other.fails(1, &["may not read"]);
    let role = [&role[..], &["--deny", "read:schemas/"]].concat();
    kvctl(&context, &role).await.success();
    let denied = kvctl(&ops, &["get", "schemas/billing/web/1.4.2"]).await;
    denied.fails(1, &["may not read"]);

    let file = cluster.folder().join("new.toml");
    let file = file.to_str().unwrap();
    std::fs::write(file, "timeout_seconds = 20\nmode = 'ajar'\n").unwrap();
    let check = ["schema", "check", file, "--prefix", "billing"];
    let checked = kvctl(&context, &check).await;
    assert_eq!(checked.code, Some(1), "{checked:?}");
    assert!(
        checked.stdout.contains("billing/mode: expected"),
        "{checked:?}"
    );
    let import = kvctl(&context, &["import", file, "--prefix", "billing"]).await;
    import.fails(1, &["billing/mode"]);
    std::fs::write(file, "timeout_seconds = 20\nmode = 'closed'\n").unwrap();
    kvctl(&context, &check).await.success();
    kvctl(&context, &["import", file, "--prefix", "billing"])
        .await
        .success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn etcd_clients_are_refused_with_the_reason() {
    let cluster = Cluster::start_with(ClusterOptions {
        nodes: 1,
        etcd: true,
        ..ClusterOptions::default()
    })
    .await
    .unwrap();
    let client = cluster.client().await.unwrap();
    let _service = service(&client, "1.4.2").await;
    let endpoints = cluster.etcd().unwrap();
    let mut etcd = endpoints.client().await.unwrap();
    let refused = etcd
        .put("billing/timeout_seconds", "soon", None)
        .await
        .unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("expected integer from 1 to 600"),
        "{refused}"
    );
    etcd.put("billing/timeout_seconds", "50", None)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_force_lets_a_rollout_ignore_a_schema_whatever_its_note_says() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    let timeout = Key::try_from("billing/timeout_seconds").unwrap();
    let rollout = NewRollout {
        prefix: "billing/".to_owned(),
        values: vec![(timeout.clone(), Value::Integer(900))],
        steps: vec!["100%".parse().unwrap()],
        wait: Duration::ZERO,
        note: "never forced, against the schema of anyone".to_owned(),
    };
    let end = || {
        wait::until("the end", Duration::from_secs(30), || async {
            let rollout = client.rollouts().list("").await.ok()?.pop()?;
            Some(rollout.state).filter(|it| !it.is_active())
        })
    };
    // The schema that refuses 900 arrives only during the rollout.
    let _service = service(&client, "1.4.2").await;
    let key = "schemas/billing/web/1.4.2";
    let strict = client.get(key).await.unwrap().unwrap().value().clone();
    let any = r#"{"prefix":"billing/","service":"web","version":"1.4.2","schema":{}}"#;
    client.put(key, Value::Json(any.to_owned())).await.unwrap();
    let slow = NewRollout {
        wait: Duration::from_secs(1),
        ..rollout.clone()
    };
    // On a slow machine, it may finish before the pause.
    wait::until("a paused rollout", Duration::from_secs(30), || async {
        client.put(timeout.clone(), 30).await.ok()?;
        client.rollouts().start(slow.clone()).await.ok()?;
        client.rollouts().pause("billing/").await.ok()
    })
    .await
    .unwrap();
    client.ignoring_schemas().put(key, strict).await.unwrap();
    client.rollouts().resume("billing/").await.unwrap();
    assert_eq!(end().await.unwrap(), RolloutState::Reverted);

    let forced = client.ignoring_schemas();
    forced.rollouts().start(rollout).await.unwrap();
    assert_eq!(end().await.unwrap(), RolloutState::Finished);
    assert_eq!(client.get_as::<u16>(timeout).await.unwrap(), Some(900));
}
