//! Errors that a page can show to a customer.

use std::{collections::BTreeMap, num::NonZeroU8};

use holdfast_client::{SaveError, Secret, config::FieldError, testing::MemoryStore};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::{edit, open};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Site {
    port: u16,
    offset: i8,
    workers: Option<NonZeroU8>,
    share: f32,
    public: bool,
    title: String,
    hosts: Vec<String>,
    pair: (u8, u8),
    limits: BTreeMap<String, Limit>,
    tagged: Option<Tagged>,
    untagged: Option<Untagged>,
    pin: Option<Secret<u16>>,
}

#[derive(Deserialize)]
#[expect(dead_code, reason = "only the errors of the fields count")]
struct Limit {
    sizes: Vec<u8>,
}

#[derive(Deserialize)]
#[serde(tag = "kind")]
#[expect(dead_code, reason = "only the errors of the fields count")]
enum Tagged {
    Ldap { port: u16 },
}

#[derive(Deserialize)]
#[serde(untagged)]
#[expect(dead_code, reason = "only the errors of the fields count")]
enum Untagged {
    File { path: String },
    Remote { url: String },
}

async fn refusal(field: &str, value: Json) -> FieldError {
    let config = open::<Site>(&MemoryStore::new());
    let error = edit(&config, |it| it[field] = value).await.unwrap_err();
    error.field_error().unwrap().clone()
}

#[tokio::test]
async fn a_message_says_what_is_expected_without_the_words_of_rust() {
    for (field, value, expected) in [
        (
            "port",
            json!("x"),
            "a whole number from 0 to 65535, found text",
        ),
        (
            "offset",
            json!(200),
            "a whole number from -128 to 127, found another value",
        ),
        (
            "workers",
            json!(0),
            "a whole number from 1 to 255, found another value",
        ),
        ("share", json!([1]), "a number, found a list"),
        ("public", json!(2), "true or false, found a whole number"),
        ("title", json!(1.5), "text, found a number with a point"),
        ("hosts", json!({"a": 1}), "a list, found named fields"),
        ("pair", json!([1]), "a list of 2 items, found a length of 1"),
        ("limits", json!("x"), "named fields, found text"),
        ("limits", json!({"a": "x"}), "named fields, found text"),
        ("tagged", json!("x"), "named fields, found text"),
        (
            "tagged",
            json!({"kind": "Ldap", "port": "x"}),
            "a whole number from 0 to 65535, found text",
        ),
    ] {
        let error = refusal(field, value).await;
        assert_eq!(error.message(), format!("expected {expected}"));
    }
    let untagged = refusal("untagged", json!({"other": 1})).await;
    assert!(!untagged.message().contains("enum"), "{untagged}");
    let secret = refusal("pin", json!("hunter2")).await.to_string();
    assert!(!secret.contains("u16") && !secret.contains("hunter2"));
}

#[tokio::test]
async fn an_error_gives_its_field_as_parts() {
    let error = refusal("limits", json!({"a.example": {"sizes": [1, "x"]}})).await;
    let path = Vec::from_iter(error.path());
    assert_eq!(path, ["limits", "a.example", "sizes", "1"]);
}

#[tokio::test]
async fn a_validator_names_its_field() {
    let builder = MemoryStore::new().config::<Site>("").allow_empty_start();
    let builder = builder.validate(|site| match site.limits.keys().next() {
        Some(name) => Err(FieldError::for_field(["limits", name], "remove it")),
        None => Ok(()),
    });
    let config = builder.open().await.unwrap();
    let saved = edit(&config, |it| it["limits"] = json!({"a": {"sizes": []}}));
    let error = saved.await.unwrap_err();
    assert_eq!(error.to_string(), "limits.a: remove it; nothing was saved");
    let field = error.field_error().unwrap();
    assert_eq!(Vec::from_iter(field.path()), ["limits", "a"]);
    assert_eq!(field.message(), "remove it");
    assert_eq!(SaveError::Conflict.field_error(), None);
}
