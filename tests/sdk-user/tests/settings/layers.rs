//! What a save on one node does to the others, and what becomes of the keys of another variant.

use std::collections::BTreeMap;

use holdfast_client::{Config, Secret, testing::MemoryStore};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;

use crate::{assert_refused, edit, open, remove, store_with};

#[derive(Debug, Deserialize, PartialEq)]
struct Server {
    url: String,
    retries: Option<u8>,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "type")]
#[allow(dead_code, reason = "serde reads the fields")]
enum Storage {
    File { path: String },
    Cloud { token: Option<Secret<String>> },
}

type Servers = BTreeMap<String, Server>;
type Storages = BTreeMap<String, Storage>;

fn at<T: DeserializeOwned + Send + Sync + 'static>(store: &MemoryStore, node: &str) -> Config<T> {
    let builder = store.config("").node(node).reveal("test");
    builder.open_blocking().unwrap()
}

#[tokio::test]
async fn a_new_field_goes_to_the_layer_of_its_entry() {
    let store =
        store_with(json!({"far/url": "a", "far/url@node:n1": "b", "near/url@node:n1": "c"}));
    let saved = edit(&at::<Servers>(&store, "n1"), |it| {
        it["far"]["retries"] = json!(1);
        it["near"]["retries"] = json!(2);
    })
    .await;
    saved.unwrap();
    assert_eq!(at::<Servers>(&store, "n1").load()["near"].retries, Some(2));
    let elsewhere = at::<Servers>(&store, "n2").load_full();
    assert_eq!((elsewhere.len(), elsewhere["far"].retries), (1, Some(1)));
}

#[tokio::test]
async fn a_save_that_another_node_or_role_would_reject_is_refused() {
    for (layer, place) in [("node:n2", "the node n2"), ("role:web", "the role web")] {
        let store = store_with(json!({"min": 1, "max": 9, format!("max@{layer}"): 3}));
        let builder = store.config::<BTreeMap<String, u8>>("").node("n1");
        let builder = builder.validate(|it| (it["min"] <= it["max"]).then_some(()).ok_or("min"));
        let config = builder.open_blocking().unwrap();
        let beginning = format!("{place} has other values, and would reject this change");
        assert_refused(edit(&config, |it| it["min"] = json!(5)).await, &beginning);

        // What is invalid there already does not prevent a change here.
        store.put("min", 4);
        edit(&config, |it| it["min"] = json!(5)).await.unwrap();
    }
}

#[tokio::test]
async fn a_save_is_checked_at_the_node_of_the_form_and_at_that_of_the_save() {
    let store = store_with(json!({"min": 1, "max": 9}));
    let [one, other] = ["n1", "n2"].map(|node| {
        let builder = store.config::<BTreeMap<String, u8>>("").node(node);
        let builder = builder.validate(|it| (it["min"] <= it["max"]).then_some(()).ok_or("min"));
        builder.open_blocking().unwrap()
    });
    store.put("max@node:n1", 0);
    for (shown, saving) in [(&one, &other), (&other, &one)] {
        let mut form = shown.form().await.unwrap();
        form.settings["min"] = json!(2);
        assert_refused(saving.save(&form, "").await, "the validator rejected it");
    }
}

#[tokio::test]
async fn the_variant_of_one_node_leaves_that_of_the_others() {
    let store = store_with(json!({"a/type": "File", "a/path": "/all", "a/type@node:n1": "Cloud"}));
    let config = at::<Storages>(&store, "n1");
    let own = json!({"type": "File", "path": "/own"});
    edit(&config, |it| it["a"] = own).await.unwrap();
    for (node, expected) in [("n1", "/own"), ("n2", "/all")] {
        let storages = at::<Storages>(&store, node).load_full();
        assert!(matches!(&storages["a"], Storage::File { path } if path == expected));
    }
}

#[tokio::test]
async fn a_node_that_replaces_its_own_variant_leaves_the_secrets_of_the_cluster() {
    #[derive(Deserialize)]
    #[serde(tag = "kind")]
    #[allow(dead_code, reason = "serde reads the fields")]
    enum Auth {
        Ldap {
            host: String,
            password: Option<Secret<String>>,
        },
        Oidc {
            host: String,
        },
    }
    #[derive(Deserialize)]
    #[allow(dead_code, reason = "serde reads the fields")]
    enum Extra {
        Off,
        Token(Secret<String>),
        Port { number: u16 },
    }
    for own in [&["kind"][..], &["kind", "host"]] {
        let store = store_with(json!({"kind": "Ldap", "host": "Ldap"}));
        store.put_secret("password", "hunter2");
        store.put_all(own.iter().map(|field| (format!("{field}@node:n1"), "Ldap")));
        let config = at::<Auth>(&store, "n1");
        edit(&config, |it| *it = json!({"kind": "Oidc", "host": "mine"}))
            .await
            .unwrap();
        assert!(matches!(*config.load(), Auth::Oidc { .. }));
        let other = at::<Auth>(&store, "n2").load_full();
        assert!(matches!(&*other, Auth::Ldap { password: Some(_), host } if host == "Ldap"));

        let back = edit(&config, |it| *it = json!({"kind": "Ldap", "host": "mine"}));
        assert_refused(
            back.await,
            "password: a stored secret that the form has not shown",
        );
    }
    // The cluster has the tag, so its variant changes although the node has another text.
    let store = store_with(json!({"kind": "Ldap", "host": "all", "host@node:n1": "own"}));
    store.put_secret("password", "hunter2");
    store.put("kind@node:n3", "Ldap");
    store.put_secret("password@node:n3", "its own");
    let config = at::<Auth>(&store, "n1");
    edit(&config, |it| *it = json!({"kind": "Oidc", "host": "mine"}))
        .await
        .unwrap();
    let chooser = at::<Auth>(&store, "n3").load_full();
    assert!(matches!(
        *chooser,
        Auth::Ldap {
            password: Some(_),
            ..
        }
    ));
    store.put("kind", "Ldap");
    let other = at::<Auth>(&store, "n2").load_full();
    assert!(matches!(*other, Auth::Ldap { password: None, .. }));

    for new in [json!("Off"), json!({"Token": "hunter2"})] {
        for (cluster, is_shared) in [
            (json!({"extra/Port/number": 1}), true),
            (json!({"extra": "Off"}), false),
        ] {
            let store = store_with(cluster);
            store.put("extra/Port/number@node:n1", 2);
            let config = at::<BTreeMap<String, Extra>>(&store, "n1");
            edit(&config, |it| it["extra"] = new.clone()).await.unwrap();
            assert!(!matches!(config.load()["extra"], Extra::Port { .. }));
            let other = at::<BTreeMap<String, Extra>>(&store, "n2").load_full();
            let has_token = matches!(other["extra"], Extra::Token(_));
            assert!(!matches!(other["extra"], Extra::Port { .. }));
            assert_eq!(has_token, is_shared && new.is_object());
        }
    }
}

#[tokio::test]
async fn the_keys_of_an_earlier_variant_never_come_back() {
    let has_token =
        |config: &Config<Storages>| matches!(config.load()["a"], Storage::Cloud { token: Some(_) });
    let store = store_with(json!({"a/type": "Cloud"}));
    store.put_secret("a/token", "hunter2");
    let config = open::<Storages>(&store);
    let to_file = edit(&config, |it| {
        it["a"]["type"] = json!("File");
        it["a"]["path"] = json!("/srv");
    });
    to_file.await.unwrap();
    store.put("a/type", "Cloud");
    assert!(!has_token(&config));

    store.put("a/type", "File");
    store.put_secret("a/token", "hunter2");
    let to_cloud = edit(&config, |it| {
        it["a"]["type"] = json!("Cloud");
        remove(&mut it["a"], "path");
    });
    to_cloud.await.unwrap();
    assert!(!has_token(&config));
}

#[tokio::test]
async fn a_save_does_not_take_the_secret_that_another_node_needs() {
    #[derive(Deserialize)]
    #[serde(tag = "type")]
    #[allow(dead_code, reason = "serde reads the fields")]
    enum Login {
        Off,
        On { token: Secret<String> },
    }
    let store = store_with(json!({"type": "On", "type@node:n2": "On"}));
    store.put_secret("token", "hunter2");
    let config = at::<Login>(&store, "n1");
    let switch = || edit(&config, |it| *it = json!({"type": "Off"}));
    assert_refused(switch().await, "token: the node n2 has other values");

    store.put_secret("token@node:n2", "its own");
    switch().await.unwrap();
    assert!(matches!(
        *at::<Login>(&store, "n2").load(),
        Login::On { .. }
    ));
}
