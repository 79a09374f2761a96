//! Keys, values and entries as JSON.
//!
//! A shape that several commands print is a view: a struct with the fields in their printed order. The views of other
//! subjects are beside their commands. A command adds fields of its own with [`join`].

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::{Entry, Key, Value};
use serde::Serialize;
use serde_json::{Value as Json, json};

/// All fields of an entry.
#[derive(Serialize)]
pub(crate) struct EntryView<'a> {
    #[serde(flatten)]
    key: KeyView,
    #[serde(flatten)]
    value: Option<ValueView>,
    #[serde(flatten)]
    metadata: MetadataView<'a>,
}

impl<'a> EntryView<'a> {
    pub(crate) fn new(entry: &'a Entry) -> Self {
        Self {
            key: KeyView::new(&entry.key),
            value: entry.value.as_ref().map(ValueView::new),
            metadata: MetadataView::new(entry),
        }
    }
}

/// A key as text, and its exact bytes if they are not UTF-8.
#[derive(Serialize)]
pub(crate) struct KeyView {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
}

impl KeyView {
    pub(crate) fn new(key: &Key) -> Self {
        let is_binary = key.as_str().is_none();
        Self {
            key: key.to_string(),
            key_base64: is_binary.then(|| BASE64_STANDARD.encode(key.as_bytes())),
        }
    }
}

/// A value with its type. The value of a secret is `null`.
#[derive(Serialize)]
pub(crate) struct ValueView {
    #[serde(rename = "type")]
    kind: &'static str,
    value: Json,
}

impl ValueView {
    pub(crate) fn new(value: &Value) -> Self {
        let content = match value {
            Value::Text(text) | Value::Json(text) => json!(text),
            Value::Integer(number) => json!(number),
            Value::Float(number) if number.is_infinite() => json!(number.to_string()),
            Value::Float(number) => json!(number),
            Value::Boolean(flag) => json!(flag),
            Value::Bytes(bytes) => json!(BASE64_STANDARD.encode(bytes)),
            Value::List(items) => json!(items),
            Value::Sealed(_) => json!(null),
        };
        Self {
            kind: value.kind().as_str(),
            value: content,
        }
    }
}

/// The fields of an entry without its key and value.
#[derive(Serialize)]
pub(crate) struct MetadataView<'a> {
    revision: u64,
    created: u64,
    version: u64,
    lease: Option<String>,
    author: &'a str,
    at: String,
    note: &'a str,
}

impl<'a> MetadataView<'a> {
    pub(crate) fn new(entry: &'a Entry) -> Self {
        Self {
            revision: entry.modified.get(),
            created: entry.created.get(),
            version: entry.version,
            lease: entry.lease.map(|lease| lease.to_string()),
            author: &entry.author,
            at: entry.at.to_string(),
            note: &entry.note,
        }
    }
}

/// One object with the fields of `first`, then those of `second`. Each must be an object or `None`.
pub(crate) fn join(first: impl Serialize, second: impl Serialize) -> Json {
    #[derive(Serialize)]
    struct Joined<A, B> {
        #[serde(flatten)]
        first: A,
        #[serde(flatten)]
        second: B,
    }
    json!(Joined { first, second })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::entry::sample;

    #[test]
    fn entry_json_has_the_documented_structure() {
        assert_eq!(
            json!(EntryView::new(&sample("a/b", Value::Integer(30)))).to_string(),
            r#"{"key":"a/b","type":"integer","value":30,"revision":7,"created":3,"version":2,"lease":"00000000000000ff","author":"client/admin","at":"2023-11-14T22:13:20.000Z","note":"why"}"#
        );
    }

    #[test]
    fn non_utf8_key_is_also_given_as_base64() {
        let key = Key::new(vec![b'a', 0xff]).unwrap();
        let json = json!(KeyView::new(&key)).to_string();
        assert_eq!(json, r#"{"key":"a\\xff","key_base64":"Yf8="}"#);
    }

    #[test]
    fn joined_fields_keep_their_order() {
        let key = Key::try_from("a").unwrap();
        let json = join(KeyView::new(&key), json!({ "z": 1, "b": null }));
        assert_eq!(json.to_string(), r#"{"key":"a","z":1,"b":null}"#);
    }
}
