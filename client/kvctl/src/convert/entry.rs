//! Entries as table columns.

use holdfast_client::Entry;

use super::value;

/// The columns TYPE and VALUE.
pub(crate) fn type_and_value(entry: &Entry) -> [String; 2] {
    match &entry.value {
        Some(value) => [value.kind().to_string(), value::show(value)],
        None => [String::new(), String::new()],
    }
}

#[cfg(test)]
pub(crate) fn sample(key: &str, value: holdfast_client::Value) -> Entry {
    use holdfast_client::{Key, LeaseId, Revision, Timestamp};
    Entry {
        key: Key::try_from(key).unwrap(),
        value: Some(value),
        created: Revision::new(3).unwrap(),
        modified: Revision::new(7).unwrap(),
        version: 2,
        lease: LeaseId::new(255),
        author: "client/admin".to_owned(),
        note: "why".to_owned(),
        at: Timestamp::from_millis(1_700_000_000_000),
    }
}
