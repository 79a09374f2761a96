//! Warnings for the options of a request that have no effect.

use serde_json::{Map, Value as Json};

use super::description::KEY_TYPE;

pub(super) fn of(body: &Map<String, Json>, ignores_context: bool) -> impl Iterator<Item = String> {
    let has_other_type = has(body, "type") && body.get("type").is_some_and(|it| it != KEY_TYPE);
    let ignored = IGNORED.into_iter().filter(|(option, _)| has(body, option));
    ignored
        .chain(ignores_context.then_some(CONTEXT))
        .chain(has_other_type.then_some(("type", "all keys have the same type")))
        .map(|(option, why)| format!("{option} has no effect: {why}"))
}

/// Whether the body or an item of its batch sets an option. Many clients send every option, with its default.
pub(super) fn has(body: &Map<String, Json>, option: &str) -> bool {
    let batch = body.get("batch_input").and_then(Json::as_array);
    let items = batch
        .into_iter()
        .flatten()
        .filter_map(|item| item.get(option));
    items.chain(body.get(option)).any(|value| match value {
        Json::Null | Json::Bool(false) => false,
        Json::String(text) => !matches!(text.as_str(), "" | "0" | "false"),
        other => other != 0,
    })
}

const CONTEXT: (&str, &str) = (
    "context",
    "the key was not created with --derived; use associated_data",
);
const IGNORED: [(&str, &str); 5] = [
    (
        "convergent_encryption",
        "the same plaintext gets another ciphertext each time",
    ),
    ("nonce", "every nonce is random"),
    ("exportable", "no token receives a key"),
    ("allow_plaintext_backup", "no token receives a key"),
    ("auto_rotate_period", "use `kvctl transit rotate`"),
];
