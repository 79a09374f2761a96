//! Values that only hold the place of a password.

use holdfast_proto::Value;

use super::shape;

/// Whether a value is empty, or asks to be replaced, as `changeme` and `postgres://app:${PASSWORD}@db` do.
pub fn is_placeholder(value: &Value) -> bool {
    match value {
        _ if let Some(text) = value.as_str() => is_placeholder_text(text),
        Value::Integer(number) => *number == 0,
        Value::List(items) => items.is_empty() || items.iter().any(|it| is_placeholder_text(it)),
        _ => false,
    }
}

fn is_placeholder_text(text: &str) -> bool {
    let text = text.trim().trim_matches(['"', '\'']);
    let lower = text.to_lowercase();
    let joined = lower.replace(['-', '_', '.', ' '], "");
    shape::is_blank(text)
        || has_variable(text)
        || REQUESTS.iter().any(|it| joined.contains(it))
        || STAND_INS.contains(&joined.as_str())
        || STARTS.iter().any(|it| lower.starts_with(it))
        || joined.chars().all(|it| FILLERS.contains(it))
}

fn has_variable(text: &str) -> bool {
    BRACKETS.iter().any(|(open, close)| {
        text.split_once(open)
            .is_some_and(|(_, rest)| rest.contains(close))
    })
}

/// Anywhere in a text, with or without separators.
const REQUESTS: &[&str] = &[
    "changeit",
    "changeme",
    "changethis",
    "placeholder",
    "replaceme",
    "replacethis",
    "replacewith",
];
/// As the whole text.
const STAND_INS: &[&str] = &[
    "default",
    "dummy",
    "empty",
    "example",
    "fixme",
    "n/a",
    "notset",
    "password",
    "redacted",
    "secret",
    "tbd",
    "todo",
    "token",
    "undefined",
    "unset",
];
const STARTS: [&str; 3] = ["your ", "your-", "your_"];
/// As in `xxx` and `***`.
const FILLERS: &str = "x*?0";
const BRACKETS: [(&str, &str); 4] = [("${", "}"), ("{{", "}}"), (":<", ">@"), ("=<", ">")];
