//! The type decides which values are secrets, when it reads and when it saves.

#![allow(dead_code, reason = "most fields only have to be read by serde")]

use std::collections::BTreeMap;

use holdfast_client::{Config, Secret, testing::MemoryStore};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use crate::{assert_refused, edit, log::Log, open, store_with};

#[derive(Debug, Deserialize)]
struct One<T> {
    field: Option<T>,
}

#[derive(Debug, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    all: T,
}

#[derive(Debug, Deserialize)]
struct Login<P = Secret<String>> {
    user: String,
    password: P,
}

fn plain_secrets<T>(config: &Config<T>) -> Vec<String> {
    let keys = config.status().plain_secrets;
    keys.iter().map(ToString::to_string).collect()
}

/// Saves a value for a field of this type, also through serde's buffer. Returns the field of the next form, or the error.
async fn save<T: DeserializeOwned + Send + Sync + 'static>(value: Json) -> Result<Json, String> {
    async fn save_in<T: DeserializeOwned + Send + Sync + 'static>(
        value: Json,
    ) -> Result<Json, String> {
        let config = open::<T>(&MemoryStore::new());
        let saved = edit(&config, |it| it["field"] = value).await;
        saved.map_err(|error| error.to_string())?;
        assert_eq!(plain_secrets(&config), [""; 0]);
        Ok(config.form().await.unwrap().settings["field"].take())
    }
    let direct = save_in::<One<T>>(value.clone()).await;
    assert_eq!(direct, save_in::<Flat<One<T>>>(value).await);
    direct
}

#[tokio::test]
async fn a_secret_of_any_type_is_stored_as_one() {
    let hidden = Ok(json!("<holdfast secret: field>"));
    assert_eq!(save::<Secret<String>>(json!("")).await, hidden);
    assert_eq!(save::<Secret<String>>(json!(4711)).await, hidden);
    assert_eq!(save::<Secret<u32>>(json!("4711")).await, hidden);
    assert_eq!(save::<Secret<f64>>(json!(0.5)).await, hidden);
    assert_eq!(save::<Secret>(json!("hunter2")).await, hidden);
    assert_eq!(save::<Secret>(json!([0, 255])).await, hidden);
    assert_eq!(save::<Secret<Vec<String>>>(json!(["a", "b"])).await, hidden);
}

#[tokio::test]
async fn a_value_that_may_or_may_not_be_a_secret_is_refused() {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Either<P> {
        Plain(P),
        Hidden(Secret<String>),
    }
    #[derive(Deserialize)]
    enum Word {
        Off,
    }
    let error = save::<Either<String>>(json!("hunter2")).await.unwrap_err();
    assert!(
        error.starts_with("field: the type of the settings does not tell"),
        "{error}"
    );
    assert_eq!(save::<Either<Word>>(json!("Off")).await, Ok(json!("Off")));
    let hidden = Ok(json!("<holdfast secret: field>"));
    assert_eq!(save::<Either<Word>>(json!("hunter2")).await, hidden);
}

#[tokio::test]
async fn a_secret_behind_a_buffer_of_the_type_is_refused_and_never_shown() {
    #[derive(Deserialize)]
    #[serde(try_from = "Json")]
    struct Indirect(Login);

    impl TryFrom<Json> for Indirect {
        type Error = serde_json::Error;

        fn try_from(json: Json) -> Result<Self, Self::Error> {
            serde_json::from_value(json).map(Self)
        }
    }

    let login = json!({"user": "ann", "password": "hunter2"});
    assert!(save::<Indirect>(login.clone()).await.is_err());
    let config = open::<One<Indirect>>(&store_with(json!({"field": login})));
    assert!(
        !json!(config.form().await.unwrap())
            .to_string()
            .contains("hunter2")
    );
}

#[tokio::test]
async fn half_of_a_flattened_option_is_not_saved() {
    let config = open::<Flat<Option<Login>>>(&MemoryStore::new());
    let half = edit(&config, |it| it["user"] = json!("ann"));
    assert_refused(half.await, "password: it is missing");
    let half = edit(&config, |it| it["password"] = json!("hunter2"));
    assert_refused(half.await, "user: it is missing");
    let whole = json!({"user": "ann", "password": "hunter2"});
    edit(&config, |it| *it = whole).await.unwrap();
    assert!(config.load().all.is_some());
}

#[tokio::test]
async fn settings_that_do_not_fit_show_nothing_that_might_be_a_secret() {
    #[derive(Deserialize)]
    struct Both {
        #[serde(flatten)]
        first: One<u8>,
        #[serde(flatten)]
        second: Login,
    }
    let store = store_with(json!({"user": "ann", "password": "hunter2"}));
    let config = open::<Both>(&store);
    store.put("field", "wrong");
    let form = config.form().await.unwrap();
    assert_eq!(form.settings["field"], "wrong");
    assert!(!json!(form).to_string().contains("hunter2"));
    edit(&config, |it| it["field"] = json!(1)).await.unwrap();
    assert_eq!(config.load().second.password.expose(), "hunter2");
}

#[test]
fn a_plain_key_that_fills_a_secret_is_reported_once() {
    let (log, _logging) = Log::capture();
    let store = store_with(json!({"corp/user": "hunter2", "corp/password": "hunter2"}));
    let config = open::<Flat<BTreeMap<String, Login>>>(&store);
    assert_eq!(plain_secrets(&config), ["corp/password"]);
    store.put("corp/user", "ann");
    assert_eq!(
        (config.status().problem, config.status().rejected),
        (None, None)
    );
    store.put_secret("corp/password", "better");
    assert_eq!(plain_secrets(&config), [""; 0]);

    let log = log.text();
    assert_eq!(log.matches("corp/password").count(), 1, "{log}");
    assert!(log.contains("WARN") && !log.contains("hunter2"), "{log}");
}

#[tokio::test]
async fn a_secret_that_a_field_has_refused_is_an_error() {
    fn rejection<T: DeserializeOwned + Send + Sync + 'static>(store: &MemoryStore) -> String {
        let opened = store.config::<T>("").reveal("test").open_blocking();
        opened.err().map(|it| it.to_string()).unwrap_or_default()
    }
    let store = store_with(json!({"user": "ann", "password": "plain"}));
    let config = open::<Flat<Option<Login<String>>>>(&store);
    store.put_secret("password", "hunter2");
    let error = rejection::<Flat<Option<Login<String>>>>(&store);
    assert!(
        error.starts_with("password: a secret is stored for a field"),
        "{error}"
    );
    let error = rejection::<Flat<Option<Login<Secret<u32>>>>>(&store);
    assert!(
        error.starts_with("password: the secret does not match"),
        "{error}"
    );

    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Either {
        Plain(Login<String>),
        Hidden(Login),
    }
    assert_eq!(rejection::<Either>(&store), "", "another variant uses it");

    let removed = edit(&config, |it| *it = json!({}));
    removed.await.unwrap();
    assert_eq!(config.status().rejected, None);
}

#[tokio::test]
async fn a_secret_of_the_defaults_can_be_removed() {
    let builder = MemoryStore::new().config::<One<Secret<String>>>("");
    let builder = builder.defaults(json!({"field": "hunter2"}));
    let builder = builder.allow_empty_start().reveal("test");
    let config = builder.open_blocking().unwrap();
    edit(&config, |it| it["field"] = Json::Null).await.unwrap();
    assert!(config.load().field.is_none());
}

#[test]
fn a_list_or_a_group_for_a_secret_does_not_switch_its_flattened_option_off() {
    for wrong in [json!([1]), json!([]), json!({"a": 1})] {
        let store = store_with(json!({"user": "ann", "password": wrong}));
        let builder = store.config::<Flat<Option<Login>>>("").reveal("test");
        assert!(builder.open_blocking().is_err(), "{wrong}");
    }
}

#[tokio::test]
async fn a_misspelled_secret_in_a_list_is_refused() {
    let logins = json!([{"user": "ann", "password": "a", "pasword": "hunter2"}]);
    let config = open::<One<Vec<Login>>>(&MemoryStore::new());
    let saved = edit(&config, |it| it["field"] = logins).await;
    assert_refused(saved, "field.0.pasword: the service would not use");
}

#[tokio::test]
async fn a_placeholder_in_capitals_or_from_a_url_does_not_become_the_secret() {
    let store = MemoryStore::new();
    store.put_secret("field", "hunter2");
    let config = open::<One<Secret<String>>>(&store);
    for text in ["<HOLDFAST SECRET: FIELD>", "%3Choldfast+secret%3A+field%3E"] {
        let saved = edit(&config, |it| it["field"] = json!(text)).await;
        assert_refused(saved, "field: a placeholder");
    }
}
