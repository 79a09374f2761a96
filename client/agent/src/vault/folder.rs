//! The keys directly below a path, as the fields of one Vault secret.

use std::collections::BTreeMap;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use holdfast_client::{
    Key, Secret, Value, formats,
    secret::{self, SecretType},
};
use holdfast_model::layer::{self, Layer, Selector, split_name};
use holdfast_proto::{LeaseId, folder_versions::FolderVersions, overrides, v1};
use serde_json::{Value as Json, json};

use super::reply::Failure;
use crate::socket::Snapshot;

/// The fields by their parts of the keys.
pub(super) struct Folder {
    pub(super) fields: BTreeMap<String, Field>,
    /// The last revision that wrote or deleted a key of any layer, so that it is the same on every node; 0 if no key is left.
    /// A loss of history counts as a write, so that clients load what is left.
    pub(super) changed: u64,
    pub(super) versions: FolderVersions,
    pub(super) at_ms: u64,
    /// The revision at which it was read.
    pub(super) revision: u64,
    /// The key that was deleted last.
    pub(super) last_deletion: Option<v1::Entry>,
    /// The secrets that came with it, by key.
    pub(super) plaintexts: BTreeMap<Bytes, Secret>,
    /// Whether no quorum has confirmed it.
    pub(super) is_stale: bool,
}

/// The keys of one name.
#[derive(Default)]
pub(super) struct Field {
    /// The entries from all layers.
    pub(super) entries: Vec<v1::Entry>,
    /// The rank and the index of the one that applies on this node.
    chosen: Option<(usize, usize)>,
    /// Whether that is an override.
    pub(super) is_overridden: bool,
}

impl Folder {
    /// Leaves out deeper keys, and those that are no names.
    pub(super) fn of(prefix: &str, snapshot: Snapshot, selector: &Selector) -> Self {
        let mut folder = Self {
            fields: BTreeMap::new(),
            changed: 0,
            versions: snapshot.versions,
            revision: snapshot.revision,
            at_ms: 0,
            last_deletion: None,
            plaintexts: snapshot.plaintexts,
            is_stale: snapshot.is_stale,
        };
        for entry in snapshot.entries {
            let name = str::from_utf8(&entry.key)
                .ok()
                .and_then(|key| key.strip_prefix(prefix));
            let Some(Ok((name, layer))) = name.filter(|name| !name.contains('/')).map(split_name)
            else {
                continue;
            };
            folder.note_change(entry.modified, entry.at_ms);
            let field = folder.fields.entry(name.to_owned()).or_default();
            let candidate = selector
                .rank(&layer, false)
                .map(|rank| (rank, field.entries.len()));
            if candidate > field.chosen && !is_lock(prefix, &entry) {
                (field.chosen, field.is_overridden) = (candidate, layer != Layer::Cluster);
            }
            field.entries.push(entry);
        }
        if folder.changed > 0 {
            if let Some(deletion) = &snapshot.last_deletion {
                folder.note_change(deletion.modified, deletion.at_ms);
            }
            if let Some(&skip) = folder.versions.last_skip(folder.revision) {
                folder.note_change(skip.revision, skip.at_ms);
            }
        }
        folder.last_deletion = snapshot.last_deletion;
        folder
    }

    fn note_change(&mut self, revision: u64, at_ms: u64) {
        (self.changed, self.at_ms) = (self.changed, self.at_ms).max((revision, at_ms));
    }

    /// The version of its last change.
    pub(super) fn version(&self) -> u64 {
        self.versions.of(self.changed)
    }

    /// The revision that deleted the whole path, if it has not been written since.
    pub(super) fn deleted(&self) -> Option<u64> {
        let deletion = self.last_deletion.as_ref().filter(|_| self.changed == 0)?;
        Some(deletion.modified)
    }

    /// The keys of all layers.
    pub(super) fn entries(&self) -> impl Iterator<Item = &v1::Entry> {
        self.fields.values().flat_map(|field| &field.entries)
    }

    /// The fields that this node sees.
    pub(super) fn visible(&self) -> impl Iterator<Item = (&str, &v1::Entry)> {
        self.fields
            .iter()
            .filter_map(|(part, field)| Some((part.as_str(), field.chosen()?)))
    }

    pub(super) fn metadata(&self) -> Json {
        metadata(self.version(), self.at_ms)
    }
}

impl Field {
    pub(super) fn chosen(&self) -> Option<&v1::Entry> {
        self.entries.get(self.chosen?.1)
    }

    /// Whether one of its entries is an override of a secret, and so takes no plaintext.
    pub(super) fn overrides_secret(&self, entry: &v1::Entry) -> bool {
        let setting = overrides::setting_of(&entry.key);
        let mut secrets = self.entries.iter().filter(|it| plain(it).is_none());
        secrets.any(|secret| setting == Some(&secret.key[..]))
    }
}

/// What Vault says about one version.
pub(super) fn metadata(version: u64, at_ms: u64) -> Json {
    json!({ "created_time": time(at_ms), "custom_metadata": null, "deletion_time": "", "destroyed": false, "version": version })
}

pub(super) fn time(at_ms: u64) -> String {
    let at = jiff::Timestamp::from_millisecond(at_ms.cast_signed());
    at.unwrap_or_default().to_string()
}

/// The name of a field, in which `/` and `@` are not escaped.
pub(super) fn name(part: &str) -> String {
    formats::names(part)
        .ok()
        .and_then(|mut names| names.pop())
        .unwrap_or_else(|| part.to_owned())
}

/// Whether a reader of the path with this prefix passes over an entry.
pub(super) fn is_lock(prefix: &str, entry: &v1::Entry) -> bool {
    let Some(lease) = LeaseId::new(entry.lease) else {
        return false;
    };
    let name = entry.key.trim_prefix(prefix.as_bytes());
    let value = entry.value.clone().and_then(|it| Value::try_from(it).ok());
    layer::is_lock(name, Some(lease), value.as_ref())
}

pub(super) fn key_of(entry: &v1::Entry) -> Result<Key, Failure> {
    Key::new(&entry.key).map_err(Failure::invalid)
}

/// `None` for a secret.
pub(super) fn plain(entry: &v1::Entry) -> Option<Value> {
    let value = Value::try_from(entry.value.clone()?).ok();
    value.filter(|value| !matches!(value, Value::Sealed(_)))
}

pub(super) fn plain_json(value: &Value) -> Json {
    match value {
        Value::Integer(number) => (*number).into(),
        Value::Float(number) if number.is_finite() => (*number).into(),
        Value::Boolean(flag) => (*flag).into(),
        Value::List(items) => items.clone().into(),
        Value::Json(text) => serde_json::from_str(text).unwrap_or_else(|_| text.as_str().into()),
        _ => formats::plain_text(value).into(),
    }
}

/// A secret of the type of a field. Its bytes are the text, or else the JSON.
pub(super) fn typed_secret(json: &Json) -> Secret {
    let secret_type = match json {
        Json::String(text) => return Secret::from(text.clone()).with_type(SecretType::Text),
        Json::Bool(_) => SecretType::Boolean,
        _ if json.is_i64() => SecretType::Integer,
        _ if json.is_f64() => SecretType::Float,
        _ => SecretType::Json,
    };
    Secret::from(json.to_string()).with_type(secret_type)
}

/// A secret without a type is text, unless the note of its write says that it was other JSON. Bytes that are no text become base64.
pub(super) fn secret_json(part: &str, entry: &v1::Entry, secret: &Secret) -> Json {
    let plaintext = secret.expose();
    let json = match secret::to_value(secret) {
        Some(Value::Bytes(_)) => None,
        Some(value) => Some(plain_json(&value)),
        None if is_json_by_note(part, entry) => serde_json::from_slice(plaintext).ok(),
        None => None,
    };
    json.unwrap_or_else(|| {
        str::from_utf8(plaintext)
            .map_or_else(|_| BASE64_STANDARD.encode(plaintext).into(), Json::from)
    })
}

/// The note of an untyped secret may end with the fields that are no text, or with the texts that look like JSON.
fn is_json_by_note(part: &str, entry: &v1::Entry) -> bool {
    let is_listed = |marker| {
        let parts: Vec<String> = serde_json::from_str(entry.note.split_once(marker)?.1).ok()?;
        Some(parts.iter().any(|other| other == part))
    };
    is_listed(JSON_FIELDS) == Some(true) || is_listed(TEXT_FIELDS) == Some(false)
}

const JSON_FIELDS: &str = "; JSON: ";
const TEXT_FIELDS: &str = "; JSON where valid, except: ";
