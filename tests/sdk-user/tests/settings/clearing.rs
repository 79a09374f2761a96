//! What a save does with a field that is left out or `null`, with a removed entry, and with a variant.

#![allow(dead_code, reason = "most fields only have to be read by serde")]

use std::collections::BTreeMap;

use holdfast_client::{Config, SaveError, Secret, testing::MemoryStore};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use crate::{assert_refused, edit, open, remove, store_with};

#[derive(Deserialize)]
struct Mail {
    #[serde(alias = "timeout")]
    minutes: Option<u32>,
    login: Option<Login>,
}

#[derive(Deserialize)]
struct Login {
    user: String,
    password: Secret<String>,
}

fn at<T: DeserializeOwned + Send + Sync + 'static>(store: &MemoryStore, node: &str) -> Config<T> {
    let builder = store.config("").role("web").node(node);
    builder.reveal("test").open_blocking().unwrap()
}

fn seen_at(store: &MemoryStore, node: &str) -> Json {
    at::<Json>(store, node).load().clone()
}

fn login_at(store: &MemoryStore, node: &str) -> Option<String> {
    let mail = at::<Mail>(store, node).load_full();
    let login = mail.login.as_ref()?;
    Some(format!("{}:{}", login.user, login.password.expose()))
}

fn logins_of_cluster_and_n1() -> MemoryStore {
    let store = store_with(json!({"login/user": "all", "login/user@node:n1": "own"}));
    store.put_secret("login/password", "1");
    store.put_secret("login/password@node:n1", "2");
    store
}

#[tokio::test]
async fn null_is_none_in_the_highest_layer_and_leaves_the_others() {
    let store = logins_of_cluster_and_n1();
    let config = at::<Mail>(&store, "n1");
    edit(&config, |it| it["login"] = Json::Null).await.unwrap();
    assert_eq!(login_at(&store, "n1"), None);
    assert_eq!(login_at(&store, "n2").unwrap(), "all:1");
    edit(&config, |it| drop(remove(it, "login"))).await.unwrap();
    assert_eq!(login_at(&store, "n1").unwrap(), "all:1");

    let store = logins_of_cluster_and_n1();
    let config = at::<Mail>(&store, "n2");
    edit(&config, |it| it["login"] = Json::Null).await.unwrap();
    assert_eq!(login_at(&store, "n1").unwrap(), "own:2");
    assert_eq!(login_at(&store, "n2"), None);
}

#[tokio::test]
async fn a_left_out_field_returns_layer_by_layer_to_its_default() {
    let own =
        json!({"minutes": 2, "minutes@role:web": 3, "minutes@node:n1": 4, "minutes@node:n2": 5});
    let store = store_with(own);
    let builder = store.config::<Mail>("").role("web").node("n1");
    let builder = builder.defaults(json!({"minutes": 1}));
    let config = builder.open_blocking().unwrap();
    for expected in [3, 2, 1, 1] {
        edit(&config, |it| *it = json!({})).await.unwrap();
        assert_eq!(config.load().minutes, Some(expected));
    }
    assert_eq!(seen_at(&store, "n2"), json!({"minutes": 5}));
    edit(&config, |it| it["minutes"] = Json::Null)
        .await
        .unwrap();
    assert_eq!(config.load().minutes, None);
}

#[tokio::test]
async fn a_field_is_cleared_within_the_document_of_its_layer() {
    #[derive(Deserialize)]
    struct App {
        mail: Mail,
    }
    let store =
        store_with(json!({"mail": {"minutes": 1}, "mail@node:n1": {"minutes": 2, "newer": 3}}));
    let builder = store.config::<App>("").node("n1");
    let builder = builder.defaults(json!({"mail": {"minutes": 9}}));
    let config = builder.open_blocking().unwrap();
    // The node's document replaces the whole document of the cluster.
    for (mail, expected) in [
        (json!({}), Some(9)),
        (json!({}), Some(9)),
        (json!({"minutes": null}), None),
    ] {
        edit(&config, |it| it["mail"] = mail).await.unwrap();
        assert_eq!(config.load().mail.minutes, expected);
    }
    assert_eq!(
        seen_at(&store, "n1"),
        json!({"mail": {"minutes": null, "newer": 3}})
    );
    assert_eq!(seen_at(&store, "n2"), json!({"mail": {"minutes": 1}}));
}

#[tokio::test]
async fn fields_that_are_cleared_beside_a_change_keep_their_lower_layers() {
    #[derive(Deserialize)]
    struct Flat {
        minutes: u32,
        #[serde(flatten)]
        login: Option<Login>,
    }
    let store = store_with(json!({"minutes": 1, "user": "all", "user@node:n1": "own"}));
    store.put_secret("password", "1");
    store.put_secret("password@node:n1", "2");
    let config = at::<Flat>(&store, "n1");
    edit(&config, |it| *it = json!({"minutes": 2}))
        .await
        .unwrap();
    let flat = config.load_full();
    let login = flat.login.as_ref().unwrap();
    assert_eq!((&*login.user, &**login.password.expose()), ("all", "1"));
}

#[tokio::test]
async fn a_field_whose_lower_layer_is_incomplete_is_not_cleared() {
    let store = store_with(json!({"login/user": "all"}));
    store.put_secret("login/password@node:n1", "2");
    let config = at::<Mail>(&store, "n1");
    let cleared = edit(&config, |it| *it = json!({"minutes": 1}));
    assert_refused(cleared.await, "login.password: it is missing");
}

#[tokio::test]
async fn null_switches_off_a_flattened_option_that_has_defaults() {
    #[derive(Deserialize)]
    struct Flat {
        #[serde(flatten)]
        login: Option<Login>,
    }
    let store = MemoryStore::new();
    let builder = store
        .config::<Flat>("")
        .defaults(json!({"user": "ann", "password": "p"}));
    let config = builder.allow_empty_start().open_blocking().unwrap();
    edit(&config, |it| *it = json!({"user": null, "password": null}))
        .await
        .unwrap();
    assert!(config.load().login.is_none());
}

#[tokio::test]
async fn a_removed_entry_loses_all_layers() {
    let store =
        store_with(json!({"a": 1, "a@role:web": 2, "a@node:n1": 3, "a@node:n2": 4, "b": 5}));
    let config = at::<BTreeMap<String, u8>>(&store, "n1");
    edit(&config, |it| drop(remove(it, "a"))).await.unwrap();
    for node in ["n1", "n2"] {
        assert_eq!(seen_at(&store, node), json!({"b": 5}));
    }
}

#[tokio::test]
async fn a_variant_loses_all_layers_and_a_field_beside_it_only_one() {
    /// `old` is the field of a key that all layers have.
    async fn switch<E: DeserializeOwned + Send + Sync + 'static>(old: &str, tag: Json, new: Json) {
        #[derive(Deserialize)]
        struct App<E> {
            minutes: Option<u32>,
            #[serde(flatten)]
            storage: E,
        }
        for layer in ["node:n1", "node:n2"] {
            let mut keys = tag.clone();
            (keys[old], keys[format!("{old}@{layer}")]) = (json!("/all"), json!("/own"));
            (keys["minutes"], keys["minutes@node:n1"]) = (json!(1), json!(2));
            let store = store_with(keys);
            let config = at::<App<E>>(&store, "n1");
            edit(&config, |it| *it = new.clone()).await.unwrap();
            let mut expected = new.clone();
            expected["minutes"] = json!(1);
            for node in ["n1", "n2"] {
                assert_eq!(seen_at(&store, node), expected, "{old}@{layer} at {node}");
            }
        }
    }
    #[derive(Deserialize)]
    enum External {
        Disk { path: String },
        Remote { url: String },
    }
    #[derive(Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        Disk { path: String },
        Memory,
    }
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Disk { path: String },
        Remote { url: String },
    }
    switch::<External>("Disk/path", json!({}), json!({"Remote": {"url": "u"}})).await;
    switch::<Tagged>("path", json!({"kind": "Disk"}), json!({"kind": "Memory"})).await;
    switch::<Untagged>("path", json!({}), json!({"url": "u"})).await;
}

#[tokio::test]
async fn a_field_under_two_names_is_written_and_deleted_under_both() {
    let store = store_with(json!({"minutes": 1, "timeout": 2, "newer": 0}));
    let config = at::<Mail>(&store, "n1");
    edit(&config, |it| it["minutes"] = json!(3)).await.unwrap();
    let both = json!({"minutes": 3, "timeout": 3, "newer": 0});
    assert_eq!(seen_at(&store, "n1"), both);
    edit(&config, |it| *it = json!({})).await.unwrap();
    assert_eq!(seen_at(&store, "n1"), json!({"newer": 0}));
}

#[tokio::test]
async fn a_form_beyond_the_limits_is_refused_before_its_type_reads_it() {
    let store = store_with(json!({"a": 1}));
    let config = open::<Json>(&store);
    let mut form = config.form().await.unwrap();
    // A save that went on would report this conflict.
    store.put("a", 2);
    form.settings["many"] = (0..6_000).map(|it| (it.to_string(), 1)).collect();
    let saved = config.save(&form, "").await;
    assert!(
        matches!(saved, Err(SaveError::TooManyKeys { keys: 6_000, .. })),
        "{saved:?}"
    );

    let nested = |levels| (0..levels).fold(json!(1), |inner, _| Json::from_iter([("a", inner)]));
    for (levels, beginning) in [(33, "a: it has more than 32"), (500, "it has more than 32")] {
        form.settings = nested(levels);
        assert_refused(config.save(&form, "").await, beginning);
    }
    edit(&config, |it| *it = nested(32)).await.unwrap();
    assert_eq!(*config.load(), nested(32));
}
