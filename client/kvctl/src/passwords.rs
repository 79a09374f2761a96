//! Recognises the plain values that are probably secrets.
//!
//! A miss leaves a password readable, and a false alarm stops a script. So the vaguer a name is, the more its value must look
//! like a secret: `password` needs any value, and `stripe_key` one that no person would choose as a setting.
//!
//! * `name`: what the words of a name say about its value.
//! * `shape`: what a value looks like.
//! * `embedded`: secrets that are a part of a text, as in a URL.
//! * `parts`: the named values inside a list.

mod embedded;
mod name;
pub(crate) mod parts;
mod shape;
#[cfg(test)]
mod tests;

use holdfast_client::Value;
use serde_json::Value as Json;

use self::{parts::Part, shape::Shape};

/// Whether the plain value of a key is probably a secret, or contains one.
pub(crate) fn looks_secret(key: &str, value: &Value) -> bool {
    let field = key.split_once('@').map_or(key, |(field, _)| field);
    let is_secret = match value {
        _ if let Some(text) = value.printable() => is_secret_text(field, text),
        Value::Integer(number) => is_secret_text(field, &number.to_string()),
        Value::Float(number) => is_secret_text(field, &format!("{number:?}")),
        Value::Bytes(_) => name::implies_secret(field, Shape::Random),
        Value::List(items) => items.iter().any(|item| is_secret_text(field, item)),
        Value::Json(text) if text.starts_with('[') && text != "[]" => {
            name::implies_secret(field, Shape::Phrase)
        }
        _ => false,
    };
    is_secret || parts::of(value).iter().any(is_secret_part)
}

fn is_secret_part(part: &Part) -> bool {
    match &part.value {
        Json::Number(number) => is_secret_text(&part.name, &number.to_string()),
        Json::String(text) => is_secret_text(&part.name, text),
        _ => false,
    }
}

fn is_secret_text(name: &str, text: &str) -> bool {
    name::implies_secret(name, Shape::of(text)) || embedded::has_secret(text)
}
