//! Settings while the versions of a program differ.

use std::time::Duration;

use holdfast_client::{Client, Config, ForgetOptions, Reason, SaveError, Secret, WriteError};
use holdfast_tests::{
    harness::{Cluster, wait},
    recovery,
};
use schemars::JsonSchema;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

#[derive(Deserialize, JsonSchema)]
#[allow(dead_code, reason = "only its schema matters")]
struct Gate<T> {
    title: Option<String>,
    value: T,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_schema_of_a_version_that_was_rolled_back_blocks_nothing() {
    let cluster = Cluster::of(1).await.unwrap();
    let client = cluster.client().await.unwrap();
    client.put("gate/value", 45).await.unwrap();
    drop(run::<u32>(&client, "a", Some("1")).await);
    let converting = client.ignoring_schemas();
    converting.put("gate/value", true).await.unwrap();
    drop(run::<bool>(&client, "a", Some("2")).await);
    assert_schema_refuses(client.put("gate/value", 45).await, "(gate 2)");

    converting.put("gate/value", 45).await.unwrap();
    let old = run::<u32>(&client, "a", Some("1")).await;
    edit(&old, |it| it["value"] = json!(60)).await.unwrap();
    assert_schema_refuses(client.put("gate/value", true).await, "(gate 1)");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_refuses_a_secret_that_would_cut_off_its_version() {
    let (_cluster, client) = with_plain_value().await;
    let _old = run::<String>(&client, "a", Some("1")).await;
    let new = run::<Secret<String>>(&client, "b", Some("2")).await;
    let expected = "gate/value: expected a plain value";
    assert_schema_refuses(client.secrets().put("gate/value", "x").await, expected);
    match edit(&new, |it| it["value"] = json!("hunter2")).await {
        Err(SaveError::Write(error)) => assert_schema_refuses(Err::<(), _>(error), expected),
        other => panic!("{other:?}"),
    }
    edit(&new, |it| it["title"] = json!("Gate")).await.unwrap();
    assert!(!is_encrypted(&client).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plain_value_is_encrypted_once_every_instance_reads_a_secret() {
    let (_cluster, client) = with_plain_value().await;
    let old = run::<String>(&client, "a", None).await;
    let new = run::<Secret<String>>(&client, "b", None).await;
    edit(&new, |it| it["title"] = json!("One")).await.unwrap();
    assert!(!is_encrypted(&client).await);

    drop(old);
    let forgotten = client
        .fleet()
        .forget("gate/", ForgetOptions::default())
        .await;
    forgotten.unwrap();
    let _upgraded = run::<Secret<String>>(&client, "a", None).await;
    let encrypted = wait::until("the encryption", TIMEOUT, || async {
        let title = json!(rand::random::<u64>().to_string());
        edit(&new, |it| it["title"] = title).await.unwrap();
        is_encrypted(&client).await.then_some(())
    });
    encrypted.await.unwrap();
    assert_eq!(new.load().value.expose(), "LIC-1");
}

async fn with_plain_value() -> (Cluster, Client) {
    let cluster = Cluster::of(1).await.unwrap();
    let (context, shares) = (cluster.context_file(), cluster.folder().join("shares"));
    recovery::set_up(&context, &shares).await.unwrap();
    recovery::allow_reveals(&context).await;
    let client = cluster.client().await.unwrap();
    client.put("gate/value", "LIC-1").await.unwrap();
    (cluster, client)
}

/// Starts an instance, and waits until the cluster has its report and its schema.
async fn run<T>(client: &Client, instance: &str, version: Option<&str>) -> Config<Gate<T>>
where
    T: DeserializeOwned + JsonSchema + Send + Sync + 'static,
{
    let mut builder = client.config("gate/").reveal("test").instance(instance);
    if let Some(version) = version {
        builder = builder.schema("gate", version);
    }
    let config = builder.open().await.unwrap();
    let schema = version.map(|version| format!("schemas/gate/gate/{version}"));
    let arrived = wait::until("the report and the schema", TIMEOUT, || async {
        let entries = client.fleet().list("gate/").await.ok()?.entries;
        let own = entries.into_iter().find(|it| it.instance == instance)?;
        if let Some(schema) = &schema {
            own.report.items.iter().find(|it| it.name == *schema)?;
            client.get(schema.as_str()).await.ok()??;
        }
        Some(())
    });
    arrived.await.unwrap();
    config
}

async fn edit<T: DeserializeOwned>(
    config: &Config<T>,
    change: impl FnOnce(&mut Json),
) -> Result<(), SaveError> {
    let mut form = config.form().await?;
    change(&mut form.settings);
    config.save(&form, "").await.map(drop)
}

async fn is_encrypted(client: &Client) -> bool {
    let found = client.get("gate/value").await.unwrap().unwrap();
    found.entry.is_secret()
}

#[track_caller]
fn assert_schema_refuses(result: Result<impl std::fmt::Debug, WriteError>, words: &str) {
    match result.unwrap_err() {
        WriteError::Refused {
            reason: Reason::Schema,
            message,
        } => assert!(message.contains(words), "{message}"),
        other => panic!("{other:?}"),
    }
}

const TIMEOUT: Duration = Duration::from_secs(20);
