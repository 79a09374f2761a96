//! Keys with values of no particular type: exports of other key-value stores, which are JSON with values in base64, and
//! folders with a file for each key.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_proto::Value;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{
    Document, FileFormat, FormatError, InvalidFile, RenderError, WarningReason, findings::Findings,
    name, plain_text,
};

/// A pair of `consul kv export`.
#[derive(Deserialize, Serialize)]
struct ConsulPair {
    key: String,
    #[serde(default)]
    flags: u64,
    value: Option<String>,
}

/// The result of `etcdctl get -w json`. Both parts of a pair are base64.
#[derive(Deserialize)]
struct EtcdRange {
    #[serde(default)]
    kvs: Vec<EtcdPair>,
}

#[derive(Deserialize, Serialize)]
struct EtcdPair {
    key: String,
    value: Option<String>,
    /// A number, which etcd's gateway writes as text. It is left out if there is no lease.
    #[serde(skip_serializing)]
    lease: Option<Json>,
}

pub(super) fn read_consul(text: &str, found: &mut Findings) {
    let pairs = parse::<Vec<ConsulPair>>(text, FileFormat::Consul, found);
    for ConsulPair { key, flags, value } in pairs.into_iter().flatten() {
        let value = value.unwrap_or_default();
        // Consul has a key for each folder.
        if !(key.ends_with('/') && value.is_empty()) {
            add(FileFormat::Consul, &key, &value, found);
        }
        if flags != 0 {
            let what = format!("the flags of {}", key_of(&key));
            found.warn(&what, None, WarningReason::LeftOut);
        }
    }
}

pub(super) fn read_etcd(text: &str, found: &mut Findings) {
    let range = parse::<EtcdRange>(text, FileFormat::Etcd, found);
    let mut pairs = range.map(|range| range.kvs).unwrap_or_default();
    // Without its lease, the key of a lock would block that lock for good.
    let has_lease =
        |pair: &mut EtcdPair| pair.lease.as_ref().is_some_and(|id| id != 0 && id != "0");
    for leased in pairs.extract_if(.., has_lease) {
        let key = BASE64_STANDARD.decode(&leased.key).unwrap_or_default();
        let what = format!("the leased key {}", key_of(&String::from_utf8_lossy(&key)));
        found.warn(&what, None, WarningReason::LeftOut);
    }
    if !pairs.is_empty() && pairs.iter().all(|pair| pair.value.is_none()) {
        let detail = "there are only keys; repeat `etcdctl get` without --keys-only";
        return found.add(FormatError::line(None, FileFormat::Etcd, detail));
    }
    let mut has_slash = false;
    for EtcdPair { key, value, .. } in pairs {
        match BASE64_STANDARD.decode(&key).map(String::from_utf8) {
            Ok(Ok(key)) => {
                has_slash |= key.starts_with('/');
                add(FileFormat::Etcd, &key, &value.unwrap_or_default(), found);
            }
            _ => {
                let detail = format!("the key {} is not text; leave it out", name::encode(&key));
                found.add(FormatError::line(None, FileFormat::Etcd, detail));
            }
        }
    }
    if has_slash {
        found.warn(
            "the / at the beginning of keys",
            None,
            WarningReason::LeftOut,
        );
    }
}

/// Creates parameters from the files of a folder. Each path, with `/` between its parts, becomes a key, and the
/// unchanged content becomes its value.
pub fn from_files(
    files: impl IntoIterator<Item = (String, Vec<u8>)>,
) -> Result<Document, InvalidFile> {
    let mut found = Findings::default();
    for (path, content) in files {
        found.parameter(key_of(&path), value_of(content), None);
        if found.is_full() {
            break;
        }
    }
    found.finish().map(|content| content.document)
}

fn parse<'de, T: Deserialize<'de>>(
    text: &'de str,
    format: FileFormat,
    found: &mut Findings,
) -> Option<T> {
    // The parser keeps all pairs in memory, so they are counted before. Base64 has no brackets.
    let mut counted = found.first_pass();
    counted.spend(
        text.bytes().filter(|byte| b"{[".contains(byte)).count(),
        0,
        None,
    );
    if !found.extend(counted) {
        return None;
    }
    found.check(serde_json::from_str(text).map_err(|error| {
        let detail = error.to_string();
        let detail = match detail.split(" at line ").next().unwrap_or_default() {
            // These messages quote the value.
            detail if detail.starts_with("invalid type") || detail.starts_with("invalid value") => {
                "a field has the wrong type; name the file's real format"
            }
            detail => detail,
        };
        FormatError::line(Some(error.line()), format, detail)
    }))
}

fn add(format: FileFormat, key: &str, value: &str, found: &mut Findings) {
    let key = key_of(key);
    match BASE64_STANDARD.decode(value) {
        Ok(value) => found.parameter(key, value_of(value), None),
        Err(_) => {
            let detail = format!("the value of {key} is not base64");
            found.add(FormatError::line(None, format, detail));
        }
    }
}

/// Keys may begin with `/`, which is left out, since they are relative to a prefix.
fn key_of(key: &str) -> String {
    name::join(key.trim_start_matches('/').split('/'))
}

fn value_of(bytes: Vec<u8>) -> Value {
    let value = Value::Bytes(bytes.into());
    match value.printable() {
        Some(text) => Value::Text(text.to_owned()),
        None => value,
    }
}

/// The value that an import reads back.
pub(super) fn untyped(value: &Value) -> Value {
    value_of(match value {
        Value::Bytes(bytes) => bytes.to_vec(),
        value => plain_text(value).into_bytes(),
    })
}

/// For `consul kv import`.
pub(super) fn write_consul(entries: &[(String, Value)]) -> Result<String, RenderError> {
    let pairs = write(entries, |key, value| ConsulPair {
        key,
        flags: 0,
        value,
    })?;
    Ok(format!("{pairs}\n"))
}

/// With the beginning by which an import recognises the format.
pub(super) fn write_etcd(entries: &[(String, Value)]) -> Result<String, RenderError> {
    let pairs = write(entries, |key, value| EtcdPair {
        key: BASE64_STANDARD.encode(key),
        value,
        lease: None,
    })?;
    let count = entries.len();
    Ok(format!(
        "{{\"header\":{{\"cluster_id\":0}},\"kvs\":{pairs},\"count\":{count}}}\n"
    ))
}

fn write<Pair: Serialize>(
    entries: &[(String, Value)],
    pair: impl Fn(String, Option<String>) -> Pair,
) -> Result<String, RenderError> {
    let pairs = entries.iter().map(|(key, value)| {
        let value = BASE64_STANDARD.encode(value.to_canonical());
        Ok(pair(name::split(key)?.join("/"), Some(value)))
    });
    let pairs = pairs.collect::<Result<Vec<_>, RenderError>>()?;
    Ok(serde_json::to_string_pretty(&pairs).expect("texts and numbers can be written as JSON"))
}
