//! The text that stands for a secret in a form.

use serde_json::Value as Json;

use super::FieldPath;

/// It names its field, so that it differs from the placeholders of other fields.
pub(super) fn of(field: &FieldPath) -> Json {
    format!("{BEGINNING}: {}>", field.join(".")).into()
}

/// The first field at or below `field` with a placeholder, also within other text.
pub(super) fn find(json: &Json, field: &FieldPath) -> Option<Vec<String>> {
    let within = |name: String, part| find(part, &[field, &[name]].concat());
    match json {
        Json::String(text) if text.contains(BEGINNING) => Some(field.to_vec()),
        Json::Array(items) => {
            let mut items = items.iter().enumerate();
            items.find_map(|(position, item)| within(position.to_string(), item))
        }
        Json::Object(fields) => (fields.iter()).find_map(|(name, it)| within(name.clone(), it)),
        _ => None,
    }
}

const BEGINNING: &str = "<holdfast secret";
