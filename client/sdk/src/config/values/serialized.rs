//! A caller's value as JSON, with its secrets kept apart.

use std::collections::BTreeMap;

use holdfast_model::secret::list;
use holdfast_seal::{SECRET_NEWTYPE, SecretType, field::collecting};
use serde::Serialize;
use serde_json::Value as Json;

use crate::Secret;

#[derive(Clone)]
pub(in crate::config) struct Serialized {
    /// Has `""` in place of each secret.
    pub(in crate::config) json: Json,
    /// By the names and positions that lead to them.
    pub(super) secrets: BTreeMap<Vec<String>, Secret>,
}

impl Serialized {
    pub(in crate::config) fn of(value: &impl Serialize) -> Result<Self, String> {
        let (json, collected) = collecting(|| serde_json::to_value(value));
        let mut json = json.map_err(|error| error.to_string())?;
        let mut markers = Vec::new();
        take_markers(&mut json, collected.len(), &mut Vec::new(), &mut markers);
        markers.sort_unstable();
        // Otherwise a secret would be lost, or a value that imitates a marker would get a copy of one.
        let positions = markers.iter().map(|(position, _)| *position);
        if !positions.eq(0..collected.len()) {
            return Err(
                "a secret has no field of its own; do not flatten it, or serialize it within another value".to_owned(),
            );
        }
        let paths = markers.into_iter().map(|(_, path)| path);
        let secrets = paths.zip(collected).collect();
        Ok(Self { json, secrets })
    }

    /// The JSON from which `Secret` fields read their values. It is not wiped.
    pub(in crate::config) fn with_plaintexts(&self) -> Json {
        self.with(plaintext)
    }

    /// The JSON with an empty value of the same type for each secret, which a schema of that type accepts.
    pub(in crate::config) fn with_blanks(&self) -> Json {
        self.with(blank)
    }

    fn with(&self, value_of: impl Fn(&Secret) -> Json) -> Json {
        let mut json = self.json.clone();
        for (path, secret) in &self.secrets {
            let place = json.pointer_mut(&list::pointer(path));
            *place.expect("each secret was found at its path") = value_of(secret);
        }
        json
    }
}

/// Replaces the markers of the first `count` secrets, and adds the position and the path of each to `found`.
fn take_markers(
    json: &mut Json,
    count: usize,
    path: &mut Vec<String>,
    found: &mut Vec<(usize, Vec<String>)>,
) {
    if let Some(position) = marked_position(json).filter(|position| *position < count) {
        *json = "".into();
        found.push((position, path.clone()));
        return;
    }
    let mut visit = |name: String, part| {
        path.push(name);
        take_markers(part, count, path, found);
        path.pop();
    };
    match json {
        Json::Object(fields) => (fields.iter_mut()).for_each(|(name, it)| visit(name.clone(), it)),
        Json::Array(items) => {
            (items.iter_mut().enumerate()).for_each(|(at, it)| visit(at.to_string(), it));
        }
        _ => {}
    }
}

fn marked_position(json: &Json) -> Option<usize> {
    let marker = json.as_object().filter(|fields| fields.len() == 1)?;
    marker.get(SECRET_NEWTYPE)?.as_u64()?.try_into().ok()
}

fn plaintext(secret: &Secret) -> Json {
    let bytes = secret.expose().as_slice();
    if secret.secret_type() == SecretType::Bytes && !bytes.is_empty() {
        return bytes.into();
    }
    // Text is also exact for an integer with more than 64 bits, which the parser makes a float.
    let document = document(secret).filter(|json| !json.is_f64());
    document.unwrap_or_else(|| String::from_utf8_lossy(bytes).into())
}

fn blank(secret: &Secret) -> Json {
    fn of_json(json: &Json) -> Json {
        match json {
            Json::Null => Json::Null,
            Json::Bool(_) => false.into(),
            Json::Number(_) => 0.into(),
            Json::String(_) => "".into(),
            Json::Array(_) => Json::Array(Vec::new()),
            Json::Object(fields) => (fields.iter())
                .map(|(name, field)| (name.clone(), of_json(field)))
                .collect(),
        }
    }
    let bytes = secret.expose().as_slice();
    match secret.secret_type() {
        // The default of a key such as `[u8; 32]` needs its length, and has nothing to hide.
        SecretType::Bytes if bytes.iter().all(|byte| *byte == 0) => bytes.into(),
        SecretType::Bytes => Json::Array(Vec::new()),
        _ => document(secret).map_or_else(|| "".into(), |json| of_json(&json)),
    }
}

fn document(secret: &Secret) -> Option<Json> {
    let is_json = secret.secret_type() == SecretType::Json;
    is_json.then(|| serde_json::from_slice(secret.expose()).ok())?
}
