//! Forms without valid settings, and checks without a save.

use holdfast_client::{
    ConfigBuilder, ConfigError, ReadError, SaveError, Secret, WriteError, config::FieldError,
    testing::MemoryStore,
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use crate::{Cluster, assert_refused, edit, open, store_with};

#[derive(Debug, Deserialize, JsonSchema)]
struct Gate {
    #[schemars(range(max = 1440))]
    minutes: u32,
    host: Option<String>,
    password: Secret<String>,
}

fn at_most_a_day(builder: ConfigBuilder<Gate>) -> ConfigBuilder<Gate> {
    builder.reveal("test").validate(|gate| match gate.minutes {
        ..=1440 => Ok(()),
        _ => Err(FieldError::for_field(["minutes"], "at most a day")),
    })
}

#[tokio::test]
async fn a_new_installation_is_set_up_through_the_editor_and_then_opens() {
    let cluster = Cluster::start().await;
    let builder = at_most_a_day(cluster.client.config("gate/"));
    let failure = builder.clone().open().await.unwrap_err();
    assert!(matches!(failure, ConfigError::Empty { .. }));

    let editor = builder.editor().unwrap();
    let mut form = editor.form().await.unwrap();
    form.settings["minutes"] = 30.into();
    assert_refused(editor.save(&form, "").await, "password: it is missing");
    form.settings["password"] = "hunter2".into();
    editor.save(&form, "").await.unwrap();
    let again = editor.save(&form, "").await;
    assert!(matches!(again, Err(SaveError::Conflict)));

    let stored = cluster.client.get("gate/password").await.unwrap().unwrap();
    assert!(stored.entry.is_secret());
    let config = builder.open().await.unwrap();
    assert_eq!(config.load().password.expose(), "hunter2");

    // The same handler serves the running service, which has the change when the save returns.
    let editor = config.editor().unwrap();
    let mut form = editor.form().await.unwrap();
    form.settings["minutes"] = 45.into();
    editor.save(&form, "").await.unwrap();
    assert_eq!(config.load().minutes, 45);
}

#[tokio::test]
async fn a_stricter_version_repairs_a_value_and_keeps_the_stored_secret() {
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    client.put("gate/minutes", 10_000).await.unwrap();
    let secrets = client.secrets();
    secrets.put("gate/password", "hunter2").await.unwrap();
    let builder = at_most_a_day(client.config("gate/"));
    let failure = builder.clone().open().await.unwrap_err();
    assert_eq!(failure.field_error().unwrap().message(), "at most a day");

    let editor = builder.editor().unwrap();
    let mut form = editor.form().await.unwrap();
    assert_eq!(form.settings["minutes"], 10_000);
    assert!(!serde_json::to_string(&form).unwrap().contains("hunter2"));
    form.settings["minutes"] = 60.into();
    let checked = editor.check(&form).await.unwrap();
    assert_eq!(checked.password.expose(), "hunter2");
    editor.save(&form, "").await.unwrap();
    assert_eq!(builder.open().await.unwrap().load().minutes, 60);
}

#[tokio::test]
async fn a_set_up_that_accepts_all_defaults_lets_the_service_open() {
    let builder = MemoryStore::new().config::<Gate>("gate/");
    let builder = builder.defaults(json!({"minutes": 30, "password": "initial"}));
    assert!(builder.clone().open().await.is_err());
    let editor = builder.editor().unwrap();
    let form = editor.form().await.unwrap();
    editor.save(&form, "").await.unwrap();
    assert_eq!(builder.open().await.unwrap().load().minutes, 30);
}

#[tokio::test]
async fn a_failed_open_publishes_its_schema_and_reports_it() {
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    client.put("gate/minutes", 30).await.unwrap();
    let builder = client.config::<Gate>("gate/").schema("gate", "2");
    builder.open().await.unwrap_err();

    let refused = client.put("gate/minutes", 10_000).await.unwrap_err();
    assert!(matches!(refused, WriteError::Refused { .. }), "{refused}");
    let fleet = client.fleet().list("gate/").await.unwrap();
    let report = &fleet.entries[0].report;
    assert!(report.detail.starts_with("password: it is missing"));
    assert!(report.items[0].name.starts_with("schemas/gate/"));
}

#[tokio::test]
async fn a_check_returns_the_settings_of_a_form_and_writes_nothing() {
    let store = store_with(json!({"minutes": 30}));
    let revision = store.put_secret("password", "hunter2");
    let config = open::<Gate>(&store);
    let mut form = config.form().await.unwrap();
    form.settings["host"] = "mail.test".into();
    let checked = config.check(&form).await.unwrap();
    assert_eq!(checked.host.as_deref(), Some("mail.test"));
    assert_eq!(checked.password.expose(), "hunter2");

    form.settings["password"] = "new".into();
    assert_eq!(config.check(&form).await.unwrap().password.expose(), "new");
    assert_eq!(config.status().revision, revision);
    config.save(&form, "").await.unwrap();
}

#[tokio::test]
async fn a_check_fails_exactly_as_a_save_does() {
    let store = store_with(json!({"minutes": 30}));
    store.put_secret("password", "hunter2");
    let config = at_most_a_day(store.config("")).open().await.unwrap();
    let form = config.form().await.unwrap();
    for (field, value) in [
        ("minutes", json!("soon")),
        ("minutes", json!(10_000)),
        ("hots", json!("mail.test")),
        ("host", form.settings["password"].clone()),
    ] {
        let mut form = form.clone();
        form.settings[field] = value;
        let checked = config.check(&form).await.unwrap_err();
        let saved = config.save(&form, "").await.unwrap_err();
        assert_eq!(checked.to_string(), saved.to_string());
    }
    store.put("minutes", 31);
    let stale = config.check(&form).await;
    assert!(matches!(stale, Err(SaveError::Conflict)));
}

#[tokio::test]
async fn an_undo_takes_the_number_of_a_save_but_not_zero() {
    let store = store_with(json!({"minutes": 30}));
    store.put_secret("password", "hunter2");
    let config = open::<Gate>(&store);
    let saved = edit(&config, |it| it["minutes"] = 45.into()).await.unwrap();
    let form = config.form().await.unwrap();
    let zero = config.undo(&form, 0, "").await;
    assert!(matches!(
        zero,
        Err(SaveError::Read(ReadError::Invalid { .. }))
    ));
    config.undo(&form, saved.revision - 1, "").await.unwrap();
    assert_eq!(config.load().minutes, 30);
}
