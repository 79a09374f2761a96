//! What a form shows, and what its save writes.

use std::collections::BTreeMap;

use holdfast_client::{
    Config, ConfigError, Revision, SaveError, Secret, limits, testing::MemoryStore,
};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::{assert_refused, edit, open, remove, store_with};

#[derive(Debug, Deserialize)]
struct App {
    #[serde(alias = "timeout")]
    minutes: u32,
    #[expect(dead_code, reason = "it only has to be read by serde")]
    motto: Option<String>,
    #[serde(default)]
    directories: BTreeMap<String, Directory>,
}

#[derive(Debug, Deserialize)]
struct Directory {
    url: String,
    password: Secret<String>,
}

fn app_with_directory() -> MemoryStore {
    let store = store_with(json!({"minutes": 5, "directories/corp/url": "ldap://corp"}));
    store.put_secret("directories/corp/password", "hunter2");
    store
}

/// The plain values of the store as a service at a node sees them.
fn seen_at(store: &MemoryStore, node: &str) -> Json {
    let config = store.config::<Json>("").node(node).open_blocking();
    config.unwrap().load().clone()
}

#[tokio::test]
async fn a_placeholder_keeps_its_secret() {
    let config = open::<App>(&app_with_directory());
    let set_url = |it: &mut Json| it["directories"]["corp"]["url"] = json!("ldaps://corp");
    edit(&config, set_url).await.unwrap();
    let directory = &config.load_full().directories["corp"];
    assert_eq!(directory.url, "ldaps://corp");
    assert_eq!(directory.password.expose(), "hunter2");
}

#[tokio::test]
async fn a_save_that_would_be_rejected_writes_nothing() {
    let store = app_with_directory();
    let builder = store.config::<App>("").reveal("test");
    let builder = builder.validate(|app| {
        (60 / app.minutes > 0)
            .then_some(())
            .ok_or("minutes: too many")
    });
    let config = builder.open_blocking().unwrap();
    let revision = config.status().revision;
    for (field, value, beginning) in [
        (
            "minutes",
            json!("soon"),
            "minutes: expected a whole number from 0 to 4294967295",
        ),
        (
            "minutes",
            json!(61),
            "the validator rejected it: minutes: too many",
        ),
        ("minutes", json!(0), "the program has panicked"),
        (
            "directories",
            json!({"new": {"password": "hunter2"}}),
            "directories.new.url: it is missing",
        ),
        (
            "pasword",
            json!("hunter2"),
            "pasword: the service would not use this value",
        ),
        ("moto", Json::Null, "moto: the service would not use"),
        (
            "motto",
            json!("x".repeat(limits::VALUE_BYTES + 1)),
            "motto: the value is larger",
        ),
    ] {
        assert_refused(edit(&config, |it| it[field] = value).await, beginning);
    }
    assert_refused(
        edit(&config, |it| *it = json!([])).await,
        "the settings must have named fields",
    );
    assert_eq!(
        (config.status().revision, config.status().rejected),
        (revision, None)
    );
}

#[tokio::test]
async fn a_new_secret_is_rejected_by_a_config_that_does_not_reveal() {
    let store = store_with(json!({"minutes": 5}));
    let config = store.config::<App>("").open_blocking().unwrap();
    let added = json!({"corp": {"url": "u", "password": "hunter2"}});
    let error = edit(&config, |it| it["directories"] = added)
        .await
        .unwrap_err();
    assert!(
        matches!(error, SaveError::Rejected(ConfigError::Secret { .. })),
        "{error}"
    );
}

#[tokio::test]
async fn any_change_or_deletion_since_the_form_is_a_conflict() {
    let store = store_with(json!({"minutes": 5, "motto": "hi", "newer": 1}));
    let config = open::<App>(&store);
    let changes: [&dyn Fn() -> u64; 4] = [
        &|| store.put("minutes", 5),
        &|| store.delete("motto"),
        &|| store.put("minutes@node:other", 7),
        &|| store.delete("newer"),
    ];
    for change in changes {
        let mut form = config.form().await.unwrap();
        form.settings["minutes"] = json!(9);
        let revision = change();
        let saved = config.save(&form, "").await;
        assert!(matches!(saved, Err(SaveError::Conflict)), "{saved:?}");
        let undone = config.undo(&form, Revision::new(1).unwrap(), "").await;
        assert!(matches!(undone, Err(SaveError::Conflict)), "{undone:?}");
        assert_eq!(config.status().revision, revision);
    }
}

#[tokio::test]
async fn a_form_repairs_keys_that_were_rejected() {
    let store = app_with_directory();
    let config = open::<App>(&store);
    store.put_all([
        ("directories/corp", "a value above keys"),
        ("directories/new/password", "hunter2"),
        ("minutes", "soon"),
        ("motto", "hi"),
        ("motto//web", "an invalid name"),
    ]);
    let shown = config.form().await.unwrap().settings;
    assert!(!shown.to_string().contains("hunter2"), "{shown}");
    assert_eq!(
        (&shown["minutes"], &shown["motto"]),
        (&json!("soon"), &json!("hi"))
    );
    assert_eq!(shown["directories"]["corp"]["url"], "ldap://corp");

    let repaired = edit(&config, |it| {
        it["minutes"] = json!(7);
        it["directories"]["new"]["url"] = json!("ldap://new");
        remove(it, "directories/corp");
        remove(it, "motto//web");
    });
    repaired.await.unwrap();
    assert_eq!(config.status().rejected, None);
    assert_eq!(
        (config.load().minutes, config.load().directories.len()),
        (7, 2)
    );
}

#[tokio::test]
async fn a_change_goes_to_the_key_that_it_came_from_and_nothing_else_is_copied() {
    let store = store_with(json!({"minutes": 5, "minutes@node:n1": 6, "newer": {"a": 1}}));
    let at = |node| {
        let builder = store.config::<App>("").node(node);
        builder
            .defaults(json!({"motto": "hi"}))
            .open_blocking()
            .unwrap()
    };
    let mut form = at("n1").form().await.unwrap();
    assert_eq!(form.settings, json!({"minutes": 6, "motto": "hi"}));
    form.settings["minutes"] = json!(7);
    at("n2").save(&form, "").await.unwrap();
    assert_eq!(
        seen_at(&store, "n1"),
        json!({"minutes": 7, "newer": {"a": 1}})
    );
    assert_eq!(
        seen_at(&store, "n2"),
        json!({"minutes": 5, "newer": {"a": 1}})
    );
}

#[tokio::test]
async fn a_setting_under_its_old_name_is_changed_there() {
    let store = store_with(json!({"timeout": 5}));
    let builder = store.config::<App>("").defaults(json!({"minutes": 1}));
    let config = builder.open_blocking().unwrap();
    edit(&config, |it| it["minutes"] = json!(7)).await.unwrap();
    assert_eq!(seen_at(&store, "n1"), json!({"timeout": 7}));
}

#[tokio::test]
async fn a_removed_entry_takes_every_key_below_it() {
    let store = app_with_directory();
    store.put("directories/corp/newer", 1);
    store.put_secret("directories/corp/newer_password", "hunter2");
    store.put("directories/corp/url@node:n2", "ldap://near");
    store.put(
        "directories@node:n3",
        holdfast_client::Value::Json(r#"{"corp": {"url": "u"}}"#.into()),
    );
    let config = open::<App>(&store);
    edit(&config, |it| drop(remove(&mut it["directories"], "corp")))
        .await
        .unwrap();
    for node in ["n1", "n2", "n3"] {
        assert_eq!(
            seen_at(&store, node),
            json!({"minutes": 5, "directories": {}})
        );
    }
}

#[tokio::test]
async fn an_entry_that_the_defaults_would_bring_back_cannot_be_removed() {
    let defaults = json!({"minutes": 1, "motto": "hi", "directories": {"corp": {"url": "u", "password": "hunter2"}}});
    let builder = MemoryStore::new().config::<App>("").allow_empty_start();
    let config = builder.defaults(defaults).open_blocking().unwrap();
    assert!(
        !json!(config.form().await.unwrap())
            .to_string()
            .contains("hunter2")
    );
    let removed = edit(&config, |it| drop(remove(&mut it["directories"], "corp")));
    assert_refused(removed.await, "directories.corp: it cannot be removed");
}

#[tokio::test]
async fn a_group_in_one_key_stays_there_until_it_gets_a_secret() {
    let store = store_with(json!({"a": {"x": 1, "y": 2}}));
    let config = open::<BTreeMap<String, BTreeMap<String, u8>>>(&store);
    edit(&config, |it| it["a"] = json!({"y": 3, "z": 4}))
        .await
        .unwrap();
    assert_eq!(config.explain("a.z").unwrap().key.unwrap().to_string(), "a");
    assert_eq!(json!(*config.load()), json!({"a": {"y": 3, "z": 4}}));

    let directories = json!({"corp": {"url": "u", "password": "plain"}});
    let config = open::<App>(&store_with(
        json!({"minutes": 5, "directories": directories}),
    ));
    let added = json!({"url": "v", "password": "hunter2"});
    edit(&config, |it| it["directories"]["new"] = added)
        .await
        .unwrap();
    assert_eq!(config.load().directories["corp"].password.expose(), "plain");
    assert!(config.status().plain_secrets.is_empty());
}

#[tokio::test]
async fn settings_that_are_one_map_can_lose_their_last_entry() {
    let config = open::<BTreeMap<String, bool>>(&store_with(json!({"ann": true})));
    edit(&config, |it| *it = json!({})).await.unwrap();
    assert!(config.load().is_empty());
    assert_eq!(config.form().await.unwrap().settings, json!({}));
}

#[tokio::test]
async fn numbers_that_a_page_returns_in_another_form_are_unchanged() {
    let store = store_with(json!({"whole": 1.0}));
    let revision = store.put("limit", f64::INFINITY);
    let config = open::<BTreeMap<String, f64>>(&store);
    let saved = edit(&config, |it| it["whole"] = json!(1)).await.unwrap();
    assert_eq!(saved.revision, revision);
    assert_eq!(config.form().await.unwrap().settings["limit"], "inf");
}

#[tokio::test]
async fn an_undo_is_checked_and_brings_no_password_back_as_plaintext() {
    let store = store_with(json!({"minutes": "soon"}));
    let valid = [
        ("minutes", "5"),
        ("directories/corp/url", "u"),
        ("directories/corp/password", "old"),
    ];
    let plain = Revision::new(store.put_all(valid)).unwrap();
    store.put_secret("directories/corp/password", "new");
    let config = open::<App>(&store);
    let form = config.form().await.unwrap();
    assert_refused(
        config.undo(&form, Revision::new(1).unwrap(), "").await,
        "minutes: expected a whole number from 0 to 4294967295",
    );
    assert_refused(
        config.undo(&form, Revision::new(9).unwrap(), "").await,
        "revision 9 does not exist",
    );
    config.undo(&form, plain, "").await.unwrap();
    assert_eq!(config.load().directories["corp"].password.expose(), "old");
    assert!(config.status().plain_secrets.is_empty());
}

#[tokio::test]
async fn a_form_prints_no_value_and_a_fixed_config_has_none() {
    let mut form = open::<App>(&app_with_directory()).form().await.unwrap();
    form.settings["directories"]["corp"]["password"] = json!("hunter2");
    assert!(!format!("{form:?}").contains("hunter2"));
    let fixed = Config::fixed(json!({}));
    assert!(matches!(fixed.form().await, Err(SaveError::NoStore)));
    assert!(matches!(
        fixed.save(&form, "").await,
        Err(SaveError::NoStore)
    ));
}

#[tokio::test]
async fn a_form_has_the_types_of_the_fields() {
    #[derive(Deserialize)]
    #[allow(dead_code, reason = "serde reads the fields")]
    struct Typed {
        flag: bool,
        count: u8,
        text: String,
    }
    let store = store_with(json!({"flag": "false", "count": "5", "text": 7}));
    let config = open::<Typed>(&store);
    let shown = json!({"flag": false, "count": 5, "text": "7"});
    assert_eq!(config.form().await.unwrap().settings, shown);
    assert_eq!(edit(&config, |_| {}).await.unwrap().revision, 1);
}

#[tokio::test]
async fn an_unchanged_form_of_an_empty_prefix_writes_nothing() {
    let config = open::<BTreeMap<String, u8>>(&MemoryStore::new());
    assert_eq!(edit(&config, |_| {}).await.unwrap().revision, 0);
}

#[tokio::test]
async fn a_form_belongs_to_its_prefix() {
    let store = MemoryStore::new();
    let [one, other] = ["one/", "other/"].map(|prefix| {
        let builder = store.config::<Json>(prefix).allow_empty_start();
        builder.open_blocking().unwrap()
    });
    let saved = other.save(&one.form().await.unwrap(), "").await;
    assert!(matches!(saved, Err(SaveError::Conflict)), "{saved:?}");
}

#[tokio::test]
async fn an_undo_leaves_the_neighbours_of_a_prefix_without_its_slash() {
    let store = store_with(json!({"shopminutes": 5, "shopping/old": 1}));
    store.delete("shopping/old");
    store.put_all([("shopminutes", 6), ("shopping/new", 2)]);
    let config = store.config::<App>("shop").open_blocking().unwrap();
    let (form, first) = (config.form().await.unwrap(), Revision::new(1).unwrap());
    config.undo(&form, first, "").await.unwrap();
    let expected = json!({"shopminutes": 5, "shopping": {"new": 2}});
    assert_eq!(seen_at(&store, "n1"), expected);
}
