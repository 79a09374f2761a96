//! Values as text, for programs that do not know their types.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_proto::Value;

use super::{document, env};

/// Converts a value to text, for a program that does not know its type.
///
/// A list has one item per line, and JSON is unchanged, except for dates. Bytes are text, as etcd clients write it, or
/// else base64. A secret is empty.
pub fn plain_text(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Json(text) => match document::parse(text) {
            Some(json) if document::as_date(&json).is_some() => {
                json.as_str().unwrap_or_default().to_owned()
            }
            Some(mut json) if document::has_nested_date(&json) => {
                document::dates_to_text(&mut json);
                json.to_string()
            }
            _ => text.clone(),
        },
        Value::Integer(number) => number.to_string(),
        // With its point, as in the file from which it was imported.
        Value::Float(number) => format!("{number:?}"),
        Value::Boolean(flag) => flag.to_string(),
        Value::List(items) => items.join("\n"),
        Value::Bytes(bytes) => match value.printable() {
            Some(text) => text.to_owned(),
            None => BASE64_STANDARD.encode(bytes),
        },
        Value::Sealed(_) => String::new(),
    }
}

/// Whether files of `NAME=value` lines have a form for this value.
pub(super) fn is_scalar(value: &Value) -> bool {
    match value {
        Value::Text(_) | Value::Integer(_) | Value::Boolean(_) => true,
        Value::Float(number) => number.is_finite(),
        _ => false,
    }
}

/// The number or boolean that is written as this text, which then needs no quotes.
pub(super) fn scalar(text: &str) -> Value {
    Some(env::parse_unquoted(text))
        .filter(is_scalar)
        .unwrap_or_else(|| Value::Text(text.to_owned()))
}

/// The text of a scalar, or the marker of another value.
pub(super) fn marked_text(value: &Value) -> String {
    env::unquoted_form(value).unwrap_or_else(|| plain_text(value))
}
