//! A renamed setting has its new name in forms, and keeps its old name in keys.

#![allow(dead_code, reason = "most fields only have to be read by serde")]

use std::collections::BTreeMap;

use holdfast_client::Secret;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use crate::{Cluster, edit, open, remove, store_with};

#[derive(Deserialize)]
struct Older {
    smtp: Option<OlderLogin>,
    logins: Vec<OlderLogin>,
    hosts: BTreeMap<String, OlderLogin>,
}

#[derive(Deserialize)]
struct OlderLogin {
    user: String,
    password: Option<Secret<String>>,
}

#[derive(Default, Deserialize, Serialize)]
struct Newer {
    #[serde(alias = "smtp")]
    mail: Option<Login>,
    logins: Vec<Login>,
    hosts: BTreeMap<String, Login>,
}

#[derive(Deserialize, Serialize)]
struct Login {
    #[serde(alias = "user")]
    name: String,
    #[serde(alias = "password")]
    pass: Option<Secret<String>>,
}

#[derive(Deserialize)]
struct Flat {
    #[serde(flatten)]
    all: Newer,
}

fn older_settings() -> Json {
    let login = json!({"user": "ann", "password": "hunter2"});
    json!({"smtp": login, "logins": [login], "hosts": {"a": login}})
}

fn describe(login: &OlderLogin) -> String {
    let password = login.password.as_ref().map_or("none", |it| it.expose());
    format!("{} {password}", login.user)
}

#[tokio::test]
async fn a_page_uses_the_new_names_and_the_older_version_follows() {
    async fn live<T: DeserializeOwned + Send + Sync + 'static>() {
        let store = store_with(json!({"logins": [], "hosts": {}}));
        let older = open::<Older>(&store);
        edit(&older, |it| *it = older_settings()).await.unwrap();
        let newer = open::<T>(&store);
        let shown = newer.form().await.unwrap().settings.to_string();
        assert!(
            ["smtp", "user", "password"]
                .iter()
                .all(|old| !shown.contains(old)),
            "{shown}"
        );

        let saved = edit(&newer, |it| {
            it["mail"]["pass"] = json!("changed");
            let logins = it["logins"].as_array_mut().unwrap();
            logins.insert(0, json!({"name": "bob", "pass": "added"}));
            logins.push(json!({"name": "eve", "pass": "last"}));
            it["hosts"]["b"] = remove(&mut it["hosts"], "a");
        });
        saved.await.unwrap();
        let seen = older.load_full();
        let logins = seen
            .smtp
            .iter()
            .chain(&seen.logins)
            .chain([&seen.hosts["b"]]);
        let expected = [
            "ann changed",
            "bob added",
            "ann hunter2",
            "eve last",
            "ann hunter2",
        ];
        assert_eq!(Vec::from_iter(logins.map(describe)), expected);
        assert!(newer.status().plain_secrets.is_empty());

        // A load balancer may bring the form of one version to the other.
        let mut form = older.form().await.unwrap();
        form.settings["smtp"]["password"] = json!("balanced");
        newer.save(&form, "").await.unwrap();
        assert_eq!(
            describe(older.load().smtp.as_ref().unwrap()),
            "ann balanced"
        );

        edit(&newer, |it| it["mail"]["pass"] = Json::Null)
            .await
            .unwrap();
        assert_eq!(describe(older.load().smtp.as_ref().unwrap()), "ann none");
        edit(&newer, |it| it["mail"] = Json::Null).await.unwrap();
        assert!(older.load().smtp.is_none());
    }
    live::<Newer>().await;
    live::<Flat>().await;
}

#[tokio::test]
async fn none_under_the_new_name_hides_the_old_keys() {
    let cluster = Cluster::start().await;
    cluster
        .client
        .put_config("app/", &older_settings())
        .await
        .unwrap();
    cluster
        .client
        .put_config("app/", &Newer::default())
        .await
        .unwrap();
    let config = cluster.open::<Newer>("app/").await;
    assert!(config.load().mail.is_none());

    edit(&config, |it| it["mail"] = json!({"name": "bob"}))
        .await
        .unwrap();
    let mail = config.load_full();
    assert!(
        mail.mail
            .as_ref()
            .is_some_and(|it| it.name == "bob" && it.pass.is_none())
    );
}
