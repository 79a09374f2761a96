//! The text that stands for a secret in a form.

use serde_json::Value as Json;

use super::FieldPath;

/// It names its field, so that it differs from the placeholders of other fields.
pub(super) fn of(field: &FieldPath) -> Json {
    let escaped = |name: &String| name.replace('\\', r"\\").replace('.', r"\.");
    let names = Vec::from_iter(field.iter().map(escaped));
    format!("<holdfast secret: {}>", names.join(".")).into()
}

/// The texts at or below `field` that are placeholders or were made of one, with their fields.
pub(super) fn find<'a>(json: &'a Json, field: &FieldPath) -> Vec<(Vec<String>, &'a str)> {
    let within = |name: String, part| find(part, &[field, &[name]].concat());
    match json {
        Json::String(text) if has_trace(text) => {
            vec![(field.to_vec(), text)]
        }
        Json::Array(items) => (items.iter().enumerate())
            .flat_map(|(position, item)| within(position.to_string(), item))
            .collect(),
        Json::Object(fields) => (fields.iter())
            .flat_map(|(name, part)| within(name.clone(), part))
            .collect(),
        _ => Vec::new(),
    }
}

fn has_trace(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    TRACES.iter().any(|trace| text.contains(trace))
}

/// One of them is left if a person has typed into a placeholder, or if a page has escaped it for HTML or a URL.
const TRACES: [&str; 3] = ["<holdfast secret", "holdfast secret: ", "%3choldfast"];
