//! Secrets and text in configuration types for which serde buffers values.

use std::{collections::BTreeMap, fmt::Debug};

use holdfast_client::{Config, ConfigError, Secret, testing::MemoryStore};
use serde::{Deserialize, de::DeserializeOwned};

#[derive(Clone, Debug, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    inner: T,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Login {
    Password {
        user: String,
        port: u16,
        tls: bool,
        password: Secret<String>,
    },
    Card {
        pin: Secret<u32>,
        key: Option<Secret>,
    },
}

fn store() -> MemoryStore {
    let store = MemoryStore::new();
    // The same text in a field for text and in one for a number.
    store.put_all([
        ("a/kind", "password"),
        ("a/user", "80"),
        ("a/port", "80"),
        ("a/tls", "True"),
    ]);
    store.put_secret("a/password", "hunter2");
    store
}

fn open<T: DeserializeOwned + Send + Sync + 'static>(
    store: &MemoryStore,
) -> Result<Config<T>, ConfigError> {
    store.config("a/").reveal("test").open_blocking()
}

#[test]
fn flattened_and_tagged_types_read_secrets_and_numbers_from_text() {
    let store = store();
    let config = open::<Flat<Login>>(&store).unwrap();
    assert!(!format!("{:?}", *config.load()).contains("hunter2"));
    let Login::Password {
        user,
        port,
        tls,
        password,
    } = config.load().inner.clone()
    else {
        panic!("the other variant");
    };
    assert_eq!((user.as_str(), port, tls), ("80", 80, true));
    assert_eq!(password.expose(), "hunter2");

    store.put("a/port", "eighty");
    let error = config.status().rejected.unwrap().error;
    assert_eq!(
        error.to_string(),
        "port: expected a whole number from 0 to 65535, found text"
    );

    store.put_secret("a/pin", "1234");
    store.put_secret("a/key", vec![0xff, 0]);
    store.put("a/kind", "card");
    let Login::Card { pin, key } = config.load().inner.clone() else {
        panic!("{config:?}");
    };
    assert_eq!(*pin.expose(), 1234);
    assert_eq!(key.unwrap().expose(), &[0xff, 0]);

    store.put_secret("a/pin", "hunter3");
    let error = format!("{:?}", config.status().rejected.unwrap());
    assert!(
        error.contains("write pin again") && !error.contains("hunter3"),
        "{error}"
    );
}

#[test]
#[allow(dead_code, reason = "the fields are only printed")]
fn no_other_type_gets_a_buffered_secret() {
    #[derive(Debug, Deserialize)]
    struct Field<T> {
        password: T,
    }
    #[derive(Debug, Deserialize)]
    struct Newtype<T>(T);

    fn assert_refused<T: DeserializeOwned + Debug + Send + Sync + 'static>() {
        let error = open::<Flat<T>>(&store()).unwrap_err().to_string();
        assert!(!error.contains("hunter2"), "{error}");
    }
    assert_refused::<Field<String>>();
    assert_refused::<Field<Option<Vec<u8>>>>();
    assert_refused::<Field<Newtype<String>>>();
    assert_refused::<Field<Newtype<Newtype<String>>>>();
    assert_refused::<BTreeMap<String, serde_json::Value>>();
}

#[test]
fn only_a_secret_that_a_field_reads_must_be_revealed() {
    #[derive(Debug, Deserialize)]
    struct User {
        user: String,
    }
    let store = store();
    let flat = store.config::<Flat<User>>("a/").open_blocking().unwrap();
    assert_eq!(flat.load().inner.user, "80");
    let error = store.config::<Login>("a/").open_blocking().unwrap_err();
    assert!(matches!(error, ConfigError::Secret { .. }), "{error}");

    store.put_secret("a/password/old", "below another secret");
    store.put_secret("a/ops//mail", "no valid name");
    store.config::<User>("a/").open_blocking().unwrap();
}

#[test]
fn a_flattened_option_parses_text_but_an_untagged_enum_keeps_it() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(untagged)]
    enum User {
        Id(u32),
        Name(String),
    }
    #[derive(Deserialize)]
    struct Server {
        port: u16,
        tls: bool,
    }
    #[derive(Deserialize)]
    struct App {
        user: User,
        #[serde(flatten)]
        server: Option<Server>,
    }
    let app = open::<App>(&store()).unwrap().load_full();
    assert_eq!(
        app.server.as_ref().map(|it| (it.port, it.tls)),
        Some((80, true))
    );
    assert_eq!(app.user, User::Name("80".to_owned()));
}

#[test]
fn a_strict_type_ignores_other_secrets_and_takes_digits_as_a_password() {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Strict {
        password: Secret<String>,
    }
    let store = MemoryStore::new();
    store.put("a/password", 123_456);
    store.put_secret("a/admin", "hunter2");
    assert_eq!(
        open::<Strict>(&store).unwrap().load().password.expose(),
        "123456"
    );
    assert_eq!(
        open::<Flat<Strict>>(&store)
            .unwrap()
            .load()
            .inner
            .password
            .expose(),
        "123456"
    );
}

#[test]
fn a_prefix_without_its_slash_is_explained() {
    let store = holdfast_client::testing::MemoryStore::new();
    store.put("billing/port", 1);
    let opened = store.config::<serde_json::Value>("billing").open_blocking();
    let why = opened.err().unwrap().to_string();
    assert!(why.ends_with(r#"write "billing/""#), "{why}");
}
