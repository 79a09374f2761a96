//! Tables with a single name, which stand for values without a type of their own in JSON, YAML and TOML.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_proto::Value;

use super::{document, plain_text};

/// The name and the text of the table for a value.
pub(super) fn write(value: &Value) -> (&'static str, String) {
    match value {
        Value::Bytes(bytes) => ("$bytes", BASE64_STANDARD.encode(bytes)),
        Value::Json(text) => ("$json", text.clone()),
        _ => ("$float", plain_text(value)),
    }
}

pub(super) fn is_name(name: &str) -> bool {
    NAMES.contains(&name)
}

/// Reverses [`write`].
pub(super) fn read(name: &str, text: &str) -> Option<Value> {
    match (name, text) {
        ("$bytes", _) => Some(Value::Bytes(BASE64_STANDARD.decode(text).ok()?.into())),
        ("$json", _) => document::validated(text),
        ("$float", "inf") => Some(Value::Float(f64::INFINITY)),
        ("$float", "-inf") => Some(Value::Float(f64::NEG_INFINITY)),
        _ => None,
    }
}

/// Whether a name of the user must be written with an additional `$`.
pub(super) fn needs_escape(name: &str) -> bool {
    let bare = name.trim_start_matches('$');
    name.starts_with('$') && NAMES.iter().any(|name| &name[1..] == bare)
}

pub(super) fn unescape(name: &str) -> &str {
    match name.strip_prefix('$') {
        Some(rest) if needs_escape(rest) => rest,
        _ => name,
    }
}

const NAMES: [&str; 3] = ["$bytes", "$json", "$float"];
