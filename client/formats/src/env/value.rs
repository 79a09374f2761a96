//! Values without quotes, which have types.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_proto::Value;

use super::{dialect::is_plain, strip_comment};
use crate::document;

/// Parses an unquoted value. It has a type only if writing this type yields the same text.
pub(crate) fn parse_unquoted(text: &str) -> Value {
    if text.len() > MAX_TYPED_BYTES {
        return Value::Text(text.to_owned());
    }
    if let "true" | "false" = text {
        return Value::Boolean(text == "true");
    }
    if let Ok(number) = text.parse::<i64>()
        && number.to_string() == text
    {
        return Value::Integer(number);
    }
    if text.contains(['.', 'e'])
        && let Ok(number) = text.parse::<f64>()
        && number.is_finite()
        && format!("{number:?}") == text
    {
        return Value::Float(number);
    }
    text.split_once(':')
        .and_then(|(word, rest)| parse_prefixed(word, rest))
        .filter(|value| {
            let forms = [unquoted_form(value), bare_form(value)];
            forms.iter().any(|form| form.as_deref() == Some(text))
        })
        .unwrap_or_else(|| Value::Text(text.to_owned()))
}

fn parse_prefixed(word: &str, rest: &str) -> Option<Value> {
    let quoted = rest.strip_prefix('\'');
    let rest = quoted
        .and_then(|rest| rest.strip_suffix('\''))
        .unwrap_or(rest);
    match word {
        "bytes" => BASE64_STANDARD
            .decode(rest)
            .ok()
            .map(|bytes| Value::Bytes(bytes.into())),
        "list" => serde_json::from_str(rest).ok().map(Value::List),
        "json" => document::validated(rest),
        "json64" => {
            document::validated(&String::from_utf8(BASE64_STANDARD.decode(rest).ok()?).ok()?)
        }
        "float" => rest
            .parse()
            .ok()
            .filter(|number: &f64| number.is_infinite())
            .map(Value::Float),
        _ => None,
    }
}

/// The unquoted form of a value; `None` for text, which has its own rules. Shells do not run any part of it.
pub(crate) fn unquoted_form(value: &Value) -> Option<String> {
    let form = bare_form(value)?;
    if form.chars().all(is_plain) {
        return Some(form);
    }
    Some(match (form.split_once(':'), value) {
        (Some((word, rest)), _) if !rest.contains('\'') => format!("{word}:'{rest}'"),
        (_, Value::Json(text)) => format!("json64:{}", BASE64_STANDARD.encode(text)),
        _ => form,
    })
}

/// Without quotes that protect it from shells.
fn bare_form(value: &Value) -> Option<String> {
    Some(match value {
        Value::Text(_) => return None,
        Value::Integer(number) => number.to_string(),
        Value::Float(number) if number.is_infinite() => format!("float:{number}"),
        Value::Float(number) => format!("{number:?}"),
        Value::Boolean(flag) => flag.to_string(),
        Value::Sealed(_) => "secret:".to_owned(),
        Value::Bytes(bytes) => format!("bytes:{}", BASE64_STANDARD.encode(bytes)),
        Value::List(items) => {
            // Escaped, so that no item looks like the start of a comment or ends the quotes.
            let items = serde_json::Value::from(items.clone()).to_string();
            let items = items.replace(" #", "\\u0020#").replace('\'', "\\u0027");
            format!("list:{items}")
        }
        Value::Json(text) if strip_comment(text) == text && !text.contains(['\n', '\r']) => {
            format!("json:{text}")
        }
        Value::Json(text) => format!("json64:{}", BASE64_STANDARD.encode(text)),
    })
}

/// Longer text is too large whatever its type, and not worth parsing.
const MAX_TYPED_BYTES: usize = 8 * holdfast_proto::limits::VALUE_BYTES;
