//! Two versions of a program have stored one field under its old and its new name.

use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::edges::{Flat, open};

#[derive(Debug, PartialEq, Deserialize)]
struct Site {
    #[serde(alias = "title", alias = "caption")]
    name: Option<String>,
    #[serde(alias = "mail")]
    smtp: Option<Smtp>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
struct Smtp {
    #[serde(alias = "server")]
    host: String,
    port: u16,
}

/// The value and the shadowed keys, which must be the same from serde's buffer.
fn read(keys: &Json) -> (Option<String>, Option<Smtp>, Vec<String>) {
    let direct = open::<Site>(keys, &json!({})).unwrap();
    let buffered = open::<Flat<Site>>(keys, &json!({})).unwrap();
    let (site, shadowed) = (direct.load(), direct.status().shadowed_keys);
    assert_eq!(*site, buffered.load().all);
    assert_eq!(shadowed, buffered.status().shadowed_keys);
    let shadowed = shadowed.iter().map(ToString::to_string).collect();
    (site.name.clone(), site.smtp.clone(), shadowed)
}

#[test]
fn within_a_layer_the_own_name_wins_and_the_status_names_the_other_key() {
    for alias in ["title", "caption"] {
        let (name, _, shadowed) = read(&json!({"name": "own", alias: "old"}));
        assert_eq!(
            (name.unwrap(), shadowed),
            ("own".to_owned(), vec![alias.to_owned()])
        );
    }
    let (name, _, shadowed) = read(&json!({"name": "own", "title@node:n1": "higher"}));
    assert_eq!((name.unwrap(), shadowed), ("higher".to_owned(), vec![]));
}

#[test]
fn groups_under_two_names_are_merged_field_by_field() {
    let expected = Smtp {
        host: "own".to_owned(),
        port: 25,
    };
    for (keys, shadowed) in [
        (json!({"smtp/host": "own", "mail/port": 25}), &[][..]),
        (
            json!({"smtp/host": "own", "mail/host": "old", "mail/port@node:n1": 25}),
            &["mail/host"],
        ),
        (
            json!({"smtp/port": 25, "mail/host": "own", "mail/server": "old", "mail/port": 1}),
            &["mail/port", "mail/server"],
        ),
    ] {
        let read = read(&keys);
        assert_eq!(read.1.as_ref(), Some(&expected), "{keys}");
        assert_eq!(read.2, shadowed, "{keys}");
    }
}

#[test]
fn two_aliases_in_one_layer_are_rejected() {
    let error = open::<Site>(&json!({"title": "a", "caption": "b"}), &json!({})).unwrap_err();
    assert!(
        error.contains("is set under several of its names"),
        "{error}"
    );
}
