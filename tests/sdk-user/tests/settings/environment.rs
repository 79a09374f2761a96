//! Environment variables as a layer above the store.

use std::collections::BTreeMap;

use holdfast_client::{
    Config, ConfigBuilder, ConfigError, KeyRange, RangeOptions, Secret, testing::MemoryStore,
};
use schemars::JsonSchema;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use crate::{Cluster, assert_refused, edit, open, remove, store_with};

#[derive(Debug, Deserialize, JsonSchema)]
struct Gate {
    title: Option<String>,
    smtp: Option<Smtp>,
}

#[derive(Debug, Deserialize, JsonSchema)]
struct Smtp {
    host: String,
    port: u16,
    password: Secret<String>,
}

fn with<T>(builder: ConfigBuilder<T>, variables: &[(&str, &str)]) -> ConfigBuilder<T>
where
    T: DeserializeOwned + Send + Sync + 'static,
{
    let variables = variables.iter();
    let variables = variables.map(|(name, text)| (name.to_string(), text.to_string()));
    builder.reveal("test").env_from("GATE", variables)
}

fn mail_store() -> MemoryStore {
    let store = store_with(json!({
        "smtp/host": "stored.test",
        "smtp/port": 25,
        "smtp/port@node:a": 26,
    }));
    store.put_secret("smtp/password", "stored");
    store
}

fn mail_config(store: &MemoryStore) -> Config<Gate> {
    let variables = [
        ("GATE_SMTP__PORT", "587"),
        ("GATE_SMTP__PASSWORD", "hunter2"),
        ("GATE_CLUSTER_SECRET", "hunter2"),
        ("GATEWAY_TITLE", "another program"),
    ];
    let builder = with(store.config("").node("a"), &variables);
    builder.open_blocking().unwrap()
}

#[test]
fn variables_win_over_all_keys_and_fill_secrets() {
    let config = mail_config(&mail_store());
    let gate = config.load();
    let smtp = gate.smtp.as_ref().unwrap();
    assert_eq!((smtp.host.as_str(), smtp.port), ("stored.test", 587));
    assert_eq!(smtp.password.expose(), "hunter2");
    assert_eq!(gate.title, None);
    assert_eq!(config.explain("smtp.port").unwrap().note, "GATE_SMTP__PORT");
    assert!(config.status().plain_secrets.is_empty());
}

#[test]
fn env_reads_the_variables_of_the_process() {
    #[derive(Deserialize)]
    struct Package {
        name: String,
    }
    let builder = store_with(json!({"name": "stored"})).config::<Package>("");
    let config = builder.env("CARGO_PKG_").open_blocking().unwrap();
    let expected = std::env::var("CARGO_PKG_NAME").unwrap_or("stored".to_owned());
    assert_eq!(config.load().name, expected);
}

#[tokio::test]
async fn a_form_names_the_fixed_fields_and_hides_their_secrets() {
    let form = mail_config(&mail_store()).form().await.unwrap();
    assert_eq!(form.fixed, [["smtp", "password"], ["smtp", "port"]]);
    assert_eq!(form.settings["smtp"]["port"], 587);
    assert!(!serde_json::to_string(&form).unwrap().contains("hunter2"));
}

#[tokio::test]
async fn a_form_of_invalid_settings_shows_no_variable_that_may_be_a_secret() {
    let store = store_with(json!({"smtp/port": "none", "title": ["a list"]}));
    let variables = [("GATE_SMTP__PASSWORD", "hunter2"), ("GATE_KEY", "hunter2")];
    let editor = with(store.config::<Gate>(""), &variables).editor().unwrap();
    let form = serde_json::to_string(&editor.form().await.unwrap()).unwrap();
    assert!(!form.contains("hunter2"), "{form}");
}

#[tokio::test]
async fn a_save_that_changes_a_fixed_field_is_refused() {
    let store = mail_store();
    let config = mail_config(&store);
    let changes: [fn(&mut Json); 5] = [
        |it| it["smtp"]["port"] = 465.into(),
        |it| it["smtp"]["password"] = "other".into(),
        |it| drop(remove(&mut it["smtp"], "port")),
        |it| it["smtp"] = Json::Null,
        |it| drop(remove(it, "smtp")),
    ];
    for change in changes {
        let mut form = config.form().await.unwrap();
        form.fixed.clear();
        change(&mut form.settings);
        let error = config.save(&form, "").await.unwrap_err();
        let message = error.field_error().unwrap().message();
        let beginning = "the environment variable GATE_SMTP__P";
        assert!(message.starts_with(beginning), "{message}");
    }
}

#[tokio::test]
async fn a_save_of_other_fields_stores_no_variable() {
    let store = mail_store();
    let config = mail_config(&store);
    let saved = edit(&config, |it| it["smtp"]["host"] = "new.test".into());
    saved.await.unwrap();
    assert_eq!(config.load().smtp.as_ref().unwrap().port, 587);
    let without = open::<Gate>(&store).load_full();
    let smtp = without.smtp.as_ref().unwrap();
    assert_eq!((smtp.host.as_str(), smtp.port), ("new.test", 25));
    assert_eq!(smtp.password.expose(), "stored");
}

#[tokio::test]
async fn variables_reach_fields_within_documents_variants_and_maps() {
    #[derive(Deserialize)]
    struct Portal {
        #[serde(flatten)]
        providers: BTreeMap<String, Provider>,
    }
    #[derive(Deserialize)]
    #[serde(tag = "kind")]
    enum Provider {
        Ldap {
            host: String,
            port: u16,
            password: Secret<String>,
        },
    }
    let store = store_with(json!({"main": {"kind": "Ldap", "host": "a", "port": 389}}));
    let variables = [("GATE_MAIN__PORT", "636"), ("GATE_MAIN__PASSWORD", "0123")];
    let config = with(store.config::<Portal>(""), &variables);
    let config = config.open().await.unwrap();
    let form = config.form().await.unwrap();
    assert!(!form.settings.to_string().contains("123"));
    assert_eq!(form.fixed, [["main", "password"], ["main", "port"]]);
    let saved = edit(&config, |it| it["main"]["host"] = "b".into());
    saved.await.unwrap();
    let Provider::Ldap {
        host,
        port,
        password,
    } = &config.load().providers["main"];
    assert_eq!((host.as_str(), *port), ("b", 636));
    assert_eq!(password.expose(), "0123");
    let removed = edit(&config, |it| drop(remove(it, "main"))).await;
    assert_refused(removed, "main.password: the environment variable");
}

#[test]
fn the_validator_sees_variables_and_errors_name_them() {
    let error = |variables: &[(&str, &str)]| {
        let builder = with(mail_store().config::<Gate>(""), variables);
        let builder = builder.validate(|gate| gate.title.is_none().then_some(()).ok_or("a title"));
        builder.open_blocking().unwrap_err()
    };
    let invalid = ConfigError::Invalid("a title".to_owned());
    assert_eq!(error(&[("GATE_TITLE", "Ours")]), invalid);
    assert_eq!(
        error(&[("GATE_SMTP__PORT", "hunter2")]).to_string(),
        "smtp.port: expected a whole number from 0 to 65535, found text; the environment variable GATE_SMTP__PORT sets it"
    );
    let deep = format!("GATE_{}A", "A__".repeat(10_000));
    for variables in [
        &[("GATE_SMTP", "hunter2"), ("GATE_SMTP__HOST", "hunter2")][..],
        &[("GATE_TITLE", "hunter2"), ("GATE_Title", "hunter2")],
        &[("GATE_SMTP__", "hunter2")],
        &[(&deep, "hunter2")],
    ] {
        let error = error(variables);
        assert!(matches!(error, ConfigError::Environment { .. }));
        assert!(!error.to_string().contains("hunter2"));
    }
}

#[tokio::test]
async fn a_schema_neither_contains_a_variable_nor_requires_its_field() {
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    let builder = client.config::<Gate>("gate/").schema("gate", "1");
    let builder = with(builder, &[("GATE_SMTP__PASSWORD", "hunter2")]);
    builder.clone().open().await.unwrap_err();
    let editor = builder.editor().unwrap();
    let mut form = editor.form().await.unwrap();
    form.settings["smtp"]["host"] = "mail.test".into();
    form.settings["smtp"]["port"] = 25.into();
    editor.save(&form, "").await.unwrap();
    builder.open().await.unwrap();

    let missing = client.delete("gate/smtp/port").await.unwrap_err();
    assert!(missing.to_string().contains("smtp/port"), "{missing}");
    assert!(client.get("gate/smtp/password").await.unwrap().is_none());
    let schemas = client.range_all(KeyRange::prefix("schemas/"), RangeOptions::default());
    let schemas = schemas.await.unwrap().entries;
    let schema = schemas[0].value.as_ref().unwrap().as_str().unwrap();
    assert!(!schema.contains("hunter2"));
}
