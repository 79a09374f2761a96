//! A list of settings that contains secrets. It is stored as one secret of the type JSON, which records the secret parts:
//!
//! ```json
//! {"$holdfast::List":1,"items":[{"user":"ann","password":"hunter2"}],"secrets":[{"at":"/0/password","type":"text"}]}
//! ```
//!
//! One secret changes as a whole, so its items can be sorted and removed. Nodes, caches and backups need not know the format.

use std::mem;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_seal::{Secret, SecretType};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use zeroize::Zeroize;

/// Makes one secret of a list and its secret parts, each with its [`pointer()`]. A part replaces what `items` has there.
///
/// # Panics
///
/// Panics if `items` has no value at a pointer.
pub fn pack(items: Json, parts: Vec<(String, Secret)>) -> Secret {
    let mut list = Packed {
        format: FORMAT,
        items,
        secrets: Vec::new(),
    };
    for (at, secret) in parts {
        let (value, encoding) = encode(&secret);
        let place = list.items.pointer_mut(&at);
        let place = place.expect("the items have a value for each secret part");
        wipe(&mut mem::replace(place, value));
        list.secrets.push(Part {
            at,
            secret_type: secret.secret_type().as_str().to_owned(),
            encoding,
        });
    }
    json_secret(&list)
}

/// Reverses [`pack`]. The items have `null` in place of each secret part. Returns `None` for any other secret.
pub fn unpack(secret: &Secret) -> Option<(Json, Vec<(String, Secret)>)> {
    let mut list = Packed::of(secret)?;
    let mut parts = Vec::new();
    for part in &list.secrets {
        let place = list.items.pointer_mut(&part.at);
        let mut value = place.filter(|_| !part.at.is_empty())?.take();
        let secret = part.decode(&value);
        wipe(&mut value);
        parts.push((part.at.clone(), secret?));
    }
    Some((list.items.take(), parts))
}

/// The items of a packed list with their secrets, as programs without the type need them. Any other secret stays as it is.
pub fn bare(secret: Secret) -> Secret {
    Packed::of(&secret).map_or(secret, |list| json_secret(&list.items))
}

/// Whether a secret is the result of [`pack`].
pub fn is_packed(secret: &Secret) -> bool {
    Packed::of(secret).is_some()
}

/// The JSON pointer (RFC 6901) of a part, from the positions and names that lead to it.
pub fn pointer(names: &[String]) -> String {
    let step = |name: &String| format!("/{}", name.replace('~', "~0").replace('/', "~1"));
    names.iter().map(step).collect()
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Packed {
    #[serde(rename = "$holdfast::List")]
    format: u32,
    items: Json,
    secrets: Vec<Part>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Part {
    at: String,
    #[serde(rename = "type")]
    secret_type: String,
    /// `None`: text is a string, and other types are their JSON values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encoding: Option<Encoding>,
}

/// How a string holds a plaintext that has no exact JSON value.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    Text,
    Base64,
}

impl Packed {
    fn of(secret: &Secret) -> Option<Self> {
        let plaintext = secret.expose();
        if secret.secret_type() != SecretType::Json || !plaintext.starts_with(BEGINNING) {
            return None;
        }
        let list: Self = serde_json::from_slice(plaintext).ok()?;
        (list.format == FORMAT && list.items.is_array()).then_some(list)
    }
}

impl Drop for Packed {
    fn drop(&mut self) {
        wipe(&mut self.items);
    }
}

impl Part {
    fn decode(&self, value: &Json) -> Option<Secret> {
        let mut types = (0..=SecretType::List.to_wire()).map(SecretType::from_wire);
        let secret_type = types.find(|it| it.as_str() == self.secret_type)?;
        let secret = match self.encoding {
            Some(Encoding::Base64) => Secret::from(BASE64_STANDARD.decode(value.as_str()?).ok()?),
            None if !is_string(secret_type) => json_secret(value),
            Some(Encoding::Text) | None => Secret::from(value.as_str()?),
        };
        Some(secret.with_type(secret_type))
    }
}

fn encode(secret: &Secret) -> (Json, Option<Encoding>) {
    let Ok(text) = secret.text() else {
        let text = BASE64_STANDARD.encode(secret.expose());
        return (text.into(), Some(Encoding::Base64));
    };
    if is_string(secret.secret_type()) {
        return (text.into(), None);
    }
    match serde_json::from_str(text) {
        Ok(value) if !may_be_rounded(&value) => (value, None),
        _ => (text.into(), Some(Encoding::Text)),
    }
}

fn is_string(secret_type: SecretType) -> bool {
    matches!(
        secret_type,
        SecretType::Untyped | SecretType::Text | SecretType::Bytes
    )
}

/// The parser makes a float of an integer with more than 64 bits.
fn may_be_rounded(json: &Json) -> bool {
    match json {
        Json::Array(items) => items.iter().any(may_be_rounded),
        Json::Object(fields) => fields.values().any(may_be_rounded),
        _ => json.is_f64() && json.as_f64().is_some_and(|it| it.abs() >= i64::MAX as f64),
    }
}

fn json_secret(value: &impl Serialize) -> Secret {
    let json = serde_json::to_vec(value).expect("JSON values can be serialized");
    Secret::from(json).with_type(SecretType::Json)
}

fn wipe(json: &mut Json) {
    match json {
        Json::String(text) => text.zeroize(),
        Json::Array(items) => items.iter_mut().for_each(wipe),
        Json::Object(fields) => fields.values_mut().for_each(wipe),
        _ => {}
    }
}

const FORMAT: u32 = 1;
const BEGINNING: &[u8] = br#"{"$holdfast::List":"#;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn every_part_returns_with_its_bytes_and_its_type() {
        for (plaintext, secret_type, shown) in [
            (&b"007"[..], SecretType::Text, json!("007")),
            (b"true", SecretType::Untyped, json!("true")),
            (b"-7", SecretType::Integer, json!(-7)),
            (b"1.0", SecretType::Float, json!(1.0)),
            (b"inf", SecretType::Float, json!("inf")),
            (b"false", SecretType::Boolean, json!(false)),
            (br#"{"a":["b"]}"#, SecretType::Json, json!({"a": ["b"]})),
            (
                b"18446744073709551617",
                SecretType::Json,
                json!("18446744073709551617"),
            ),
            (b"\xff\x00", SecretType::Bytes, json!("/wA=")),
            (b"a\nb", SecretType::List, json!("a\nb")),
        ] {
            let at = pointer(&["0".to_owned(), "a/~b".to_owned()]);
            let part = Secret::from(plaintext.to_vec()).with_type(secret_type);
            let packed = pack(json!([{"a/~b": "old"}]), vec![(at.clone(), part)]);

            let (items, parts) = unpack(&packed).unwrap();
            assert_eq!((items, &parts[0].0), (json!([{"a/~b": null}]), &at));
            assert_eq!(parts[0].1.expose(), plaintext);
            assert_eq!(parts[0].1.secret_type(), secret_type);
            let bare: Json = serde_json::from_slice(bare(packed).expose()).unwrap();
            assert_eq!(bare, json!([{"a/~b": shown}]));
        }
    }

    #[test]
    fn only_the_known_format_is_unpacked() {
        let known = r#"{"$holdfast::List":1,"items":["a"],"secrets":[{"at":"/0","type":"text"}]}"#;
        let json = |text: &str| Secret::from(text).with_type(SecretType::Json);
        let part = Secret::from("a").with_type(SecretType::Text);
        let packed = pack(json!([null]), vec![("/0".to_owned(), part)]);
        assert_eq!(packed.text(), Ok(known));

        for other in [
            Secret::from(known).with_type(SecretType::Text),
            json(r#"["a"]"#),
            json(&known.replace(":1,", ":2,")),
            json(&known.replace("/0", "/1")),
            json(&known.replace("/0", "")),
            json(&known.replace("text", "newer")),
            json(&known.replace("\"items\"", "\"more\":1,\"items\"")),
        ] {
            assert!(unpack(&other).is_none(), "{:?}", other.text());
        }
    }
}
