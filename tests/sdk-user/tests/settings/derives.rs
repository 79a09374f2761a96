//! Settings with secrets and units that derive `Default`, `PartialEq` and `Serialize`.

use std::{collections::BTreeMap, time::Duration};

use holdfast_client::{
    Client, KeyRange, Place, RangeOptions, Secret, WriteError,
    config::{ConfigSchema, SchemaChecker},
    testing::MemoryStore,
    units,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{Cluster, TIMEOUT, edit};

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
struct Portal {
    name: String,
    password: Secret<String>,
    pin: Secret<u32>,
    key: Secret<[u8; 4]>,
    raw: Secret,
    codes: Secret<Vec<String>>,
    mail: Option<Login>,
    storage: Storage,
    tokens: BTreeMap<String, Secret<String>>,
    providers: Vec<Login>,
    #[serde(default, with = "units::duration::option")]
    idle: Option<Duration>,
    #[serde(default, with = "units::size::option")]
    upload: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
struct Login {
    user: String,
    password: Secret<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
enum Storage {
    #[default]
    Memory,
    Remote(Login),
}

fn secret() -> Secret<String> {
    Secret::new("hunter2".to_owned())
}

fn login(user: &str) -> Login {
    Login {
        user: user.to_owned(),
        password: secret(),
    }
}

fn filled() -> Portal {
    Portal {
        name: "gate".to_owned(),
        password: secret(),
        pin: Secret::new(47_114_711),
        key: Secret::new([255, 0, 1, 2]),
        raw: Secret::from("hunter2"),
        codes: Secret::new(vec!["hunter2".to_owned()]),
        mail: Some(login("mail")),
        storage: Storage::Remote(login("storage")),
        tokens: BTreeMap::from([("a/b".to_owned(), secret())]),
        providers: vec![login("ann"), login("bob")],
        idle: Some(Duration::from_secs(90)),
        upload: Some(5 << 20),
    }
}

#[track_caller]
fn assert_no_secret(text: &str) {
    for plaintext in ["hunter2", "47114711", "255,0,1"] {
        assert!(!text.contains(plaintext), "{text}");
    }
}

/// The names of the secrets, after a check that no other key shows one.
async fn stored_secrets(client: &Client) -> Vec<String> {
    let page = client.range_all(KeyRange::prefix("app/"), RangeOptions::default());
    let entries = page.await.unwrap().entries;
    assert_no_secret(&format!(
        "{:?}",
        Vec::from_iter(entries.iter().map(|it| &it.value))
    ));
    let secrets = entries.iter().filter(|entry| entry.is_secret());
    Vec::from_iter(secrets.map(|entry| entry.key.to_string().replace("app/", "")))
}

#[test]
fn other_serializers_get_an_error() {
    let error = serde_json::to_string(&filled()).unwrap_err();
    assert_no_secret(&error.to_string());
}

#[tokio::test]
async fn defaults_fill_secrets_and_no_form_shows_them() {
    for defaults in [Portal::default(), filled()] {
        let builder = MemoryStore::new().config::<Portal>("").allow_empty_start();
        let builder = builder.defaults(&defaults).reveal("test");
        let config = builder.open().await.unwrap();
        assert_eq!(*config.load(), defaults);
        assert_no_secret(&json!(config.form().await.unwrap()).to_string());
        assert_no_secret(&format!("{:?}", config.explain("password")));

        let typed = edit(&config, |it| it["password"] = json!("new")).await;
        typed.unwrap();
        let password = Secret::new("new".to_owned());
        assert_eq!(
            *config.load(),
            Portal {
                password,
                ..defaults
            }
        );
        assert!(config.status().plain_secrets.is_empty());
    }
}

#[tokio::test]
async fn a_changed_list_keeps_its_default_secrets_and_encrypts_them() {
    let builder = MemoryStore::new().config::<Portal>("").allow_empty_start();
    let config = builder.defaults(filled()).reveal("test").open().await;
    let config = config.unwrap();
    let renamed = edit(&config, |it| it["providers"][1]["user"] = json!("eve")).await;
    renamed.unwrap();
    assert_eq!(config.load().providers, [login("ann"), login("eve")]);
    assert!(config.status().plain_secrets.is_empty());
}

#[tokio::test]
async fn a_schema_has_no_secret_default_and_accepts_its_blanks() {
    #[derive(Default, Deserialize, Serialize, schemars::JsonSchema)]
    #[serde(default)]
    struct Mail {
        port: u16,
        password: Secret<String>,
        pin: Secret<u32>,
        key: Secret<[u8; 4]>,
    }
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    let defaults = Mail {
        password: secret(),
        pin: Secret::new(47_114_711),
        ..Mail::default()
    };
    let builder = client.config::<Mail>("app/").allow_empty_start();
    let builder = builder.defaults(defaults).schema("web", "1").reveal("test");
    let _config = builder.open().await.unwrap();
    let schemas = client.mirror("schemas/").await.unwrap();
    let published = async {
        loop {
            let page = client.range_all(KeyRange::prefix("schemas/"), RangeOptions::default());
            let page = page.await.unwrap();
            match page.entries.into_iter().next() {
                Some(entry) => return entry.value.unwrap().to_string(),
                None => schemas.wait_for(page.revision + 1, TIMEOUT).await,
            };
        }
    };
    let text = tokio::time::timeout(TIMEOUT, published).await.unwrap();
    assert_no_secret(&text);
    let schema = ConfigSchema::from_json(&text).unwrap();
    let checker = SchemaChecker::new(schema).unwrap();
    assert_eq!(checker.check(&Place::default(), []), []);
}

#[tokio::test]
async fn put_config_stores_secrets_as_secrets_and_deletes_those_that_are_gone() {
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    let always = ["codes", "key", "password", "pin", "providers", "raw"];
    client.put_config("app/", &filled()).await.unwrap();
    let config = cluster.open::<Portal>("app/").await;
    assert_eq!(*config.load(), filled());
    let mut optional = stored_secrets(client).await;
    optional.retain(|name| !always.contains(&name.as_str()));
    assert_eq!(
        optional,
        ["mail/password", "storage/Remote/password", "tokens/a%2Fb"]
    );
    let upload = client.get("app/upload").await.unwrap().unwrap();
    assert_eq!(upload.value().as_str(), Some("5 MiB"));

    let written = client.put_config("app/", &Portal::default()).await.unwrap();
    assert!(config.wait_for(written.revision, TIMEOUT).await);
    assert_eq!(*config.load(), Portal::default());
    assert_eq!(stored_secrets(client).await, always);
}

#[tokio::test]
async fn put_config_leaves_the_secrets_that_its_value_does_not_mention() {
    #[derive(Serialize)]
    struct Older {
        mail: Option<User>,
    }
    #[derive(Serialize)]
    struct User {
        user: &'static str,
    }
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    let keys = ["mail/password", "mail/password@node:db7", "token"];
    for key in keys {
        let key = format!("app/{key}");
        client.secrets().put(key, "hunter2").await.unwrap();
    }
    let mail = Some(User { user: "ann" });
    client.put_config("app/", &Older { mail }).await.unwrap();
    for json in [json!({"mail": {"user": "bob"}}), json!({"mail": null})] {
        client.put_config("app/", &json).await.unwrap();
    }
    assert_eq!(stored_secrets(client).await, keys);

    client
        .put_config("app/", &Older { mail: None })
        .await
        .unwrap();
    assert_eq!(stored_secrets(client).await, keys[1..]);
}

#[tokio::test]
async fn put_config_refuses_a_secret_without_a_field_of_its_own() {
    #[derive(Serialize)]
    struct Nested {
        #[serde(serialize_with = "as_json_text")]
        login: Login,
    }
    fn as_json_text<S: serde::Serializer>(login: &Login, to: S) -> Result<S::Ok, S::Error> {
        let text = serde_json::to_string(login).unwrap();
        assert_no_secret(&text);
        to.serialize_str(&text)
    }
    #[derive(Serialize)]
    struct Imitation {
        password: Secret<String>,
        extra: serde_json::Value,
    }
    let cluster = Cluster::start().await;
    let client = &cluster.client;
    let imitation = Imitation {
        password: secret(),
        extra: json!({"$holdfast::Secret": 0}),
    };
    let login = login("ann");
    for refused in [
        client.put_config("app/", &Nested { login }).await,
        client.put_config("app/", &imitation).await,
        client.put_config("app/", &secret()).await,
    ] {
        assert!(
            matches!(refused, Err(WriteError::Invalid { .. })),
            "{refused:?}"
        );
    }
}
