//! A save encrypts the plain values of `Secret` fields, unless that would cut off a reader.

#![allow(dead_code, reason = "most fields only have to be read by serde")]

use std::collections::BTreeMap;

use holdfast_client::{Config, Secret, Value};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};
use zeroize::Zeroize;

use crate::{Cluster, TIMEOUT, edit, open, remove, store_with};

#[derive(Deserialize)]
struct App<S = Secret<String>> {
    minutes: Option<u32>,
    licence: Option<S>,
    login: Option<Login<S>>,
}

#[derive(Deserialize)]
struct Login<S> {
    user: String,
    password: S,
}

impl Zeroize for Login<String> {
    fn zeroize(&mut self) {
        self.password.zeroize();
    }
}

fn plain_secrets<T>(config: &Config<T>) -> Vec<String> {
    let keys = config.status().plain_secrets;
    keys.iter().map(ToString::to_string).collect()
}

#[tokio::test]
async fn the_next_save_encrypts_keys_documents_and_lists_with_their_values() {
    #[derive(Deserialize)]
    struct All {
        key: Secret,
        login: Login<Secret<String>>,
        whole: Secret<Login<String>>,
        list: Vec<Login<Secret<String>>>,
    }
    let login = json!({"user": "ann", "password": "hunter2"});
    let store = store_with(
        json!({"login": login, "list": [login], "whole/user": "ann", "whole/password": "hunter2"}),
    );
    let before = store.put("key", Value::Bytes(vec![0, 255].into()));
    let config = open::<All>(&store);
    assert_eq!(plain_secrets(&config).len(), 5);

    let saved = edit(&config, |_| {}).await.unwrap();
    assert_eq!(
        (saved.revision, plain_secrets(&config)),
        (before + 1, vec![])
    );
    let all = config.load_full();
    assert_eq!(all.key.expose(), &[0, 255]);
    assert_eq!(all.login.password.expose(), "hunter2");
    assert_eq!(all.whole.expose().password, "hunter2");
    assert_eq!(all.list[0].password.expose(), "hunter2");
    assert_eq!(edit(&config, |_| {}).await.unwrap(), saved);
}

#[tokio::test]
async fn a_value_stays_plain_for_a_config_that_does_not_reveal() {
    let store = store_with(json!({"licence": "L", "login": {"user": "ann", "password": "p"}}));
    let config = store.config::<App>("").open_blocking().unwrap();
    let saved = edit(&config, |it| it["login"]["user"] = json!("bob"));
    saved.await.unwrap();
    assert_eq!(config.load().login.as_ref().unwrap().user, "bob");
    assert_eq!(plain_secrets(&config), ["licence", "login"]);
}

#[tokio::test]
async fn a_value_that_another_variant_makes_a_secret_is_encrypted_at_once() {
    #[derive(Deserialize)]
    #[serde(tag = "kind", content = "value")]
    enum Access {
        Name(String),
        Token(Secret<String>),
    }
    let cluster = Cluster::start().await;
    let config = json!({"kind": "Name", "value": "hunter2"});
    cluster.client.put_config("app/", &config).await.unwrap();
    let config = cluster.open::<Access>("app/").await;
    let other = cluster.client.config::<Access>("app/").instance("other");
    let _other = other.reveal("test").open().await.unwrap();
    edit(&config, |it| it["kind"] = json!("Token"))
        .await
        .unwrap();
    assert_eq!(plain_secrets(&config), [""; 0]);
}

#[tokio::test]
async fn an_unchanged_value_stays_plain_while_an_older_version_reads_it() {
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    client.put("app/licence", "L").await.unwrap();
    let login = Value::Json(json!({"user": "ann", "password": "p"}).to_string());
    client.put("app/login", login).await.unwrap();
    let old = client.config::<App<String>>("app/").instance("old");
    let old = old.open().await.unwrap();

    let new = cluster.open::<App>("app/").await;
    let saved = edit(&new, |it| it["login"]["user"] = json!("bob")).await;
    assert!(old.wait_for(saved.unwrap().revision, TIMEOUT).await);
    assert_eq!(old.load().login.as_ref().unwrap().user, "bob");
    assert_eq!(plain_secrets(&new), ["app/licence", "app/login"]);
}

#[tokio::test]
async fn a_value_stays_plain_while_another_instance_does_not_reveal() {
    let cluster = Cluster::start().await;
    cluster.client.put("app/licence", "L").await.unwrap();
    let other = cluster.client.config::<App>("app/").instance("other");
    let _other = other.open().await.unwrap();

    let config = cluster.open::<App>("app/").await;
    edit(&config, |it| it["minutes"] = json!(5)).await.unwrap();
    assert_eq!(plain_secrets(&config), ["app/licence"]);
}

#[tokio::test]
async fn a_value_that_only_moves_is_encrypted_once_no_older_version_reads_it() {
    #[derive(Deserialize)]
    struct Logins<S> {
        list: Vec<Login<S>>,
        map: BTreeMap<String, Login<S>>,
    }
    async fn move_beside<S: DeserializeOwned + Send + Sync + 'static>() -> Vec<String> {
        let cluster = Cluster::start().await;
        let client = &cluster.client;
        let [ann, bob] = ["ann", "bob"].map(|user| json!({"user": user, "password": user}));
        let logins = json!({"list": [ann, bob], "map": {"first": ann}});
        client.put_config("app/", &logins).await.unwrap();
        let other = client.config::<Logins<S>>("app/").instance("other");
        let other = other.reveal("test").open().await.unwrap();

        let new = cluster.open::<Logins<Secret<String>>>("app/").await;
        let change = |it: &mut Json| {
            it["list"].as_array_mut().unwrap().reverse();
            it["map"]["second"] = remove(&mut it["map"], "first");
        };
        let revision = edit(&new, change).await.unwrap().revision;
        new.undo(&new.form().await.unwrap(), revision - 1, "")
            .await
            .unwrap();
        // A load balancer may bring the form of one version to the other.
        let mut form = other.form().await.unwrap();
        change(&mut form.settings);
        let revision = new.save(&form, "").await.unwrap().revision;
        assert!(other.wait_for(revision, TIMEOUT).await);
        assert_eq!(other.load().list[0].user, "bob");
        assert_eq!(new.load().list[0].password.expose(), "bob");
        assert_eq!(new.load().map["second"].password.expose(), "ann");
        plain_secrets(&new)
    }
    let plain = ["app/list", "app/map/second/password"];
    assert_eq!(move_beside::<String>().await, plain);
    assert_eq!(move_beside::<Secret<String>>().await, [""; 0]);
}
