//! Keys with values of no particular type: exports of other key-value stores, which are JSON with values in base64, and
//! folders with a file for each key.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_proto::Value;
use serde::Deserialize;

use super::{
    Document, FileFormat, FormatError, InvalidFile, Parameter, Problem, findings::Findings, name,
};

/// A pair of `consul kv export`.
#[derive(Deserialize)]
struct ConsulPair {
    key: String,
    value: Option<String>,
}

/// The result of `etcdctl get -w json`. Both parts of a pair are base64.
#[derive(Deserialize)]
struct EtcdRange {
    #[serde(default)]
    kvs: Vec<EtcdPair>,
}

#[derive(Deserialize)]
struct EtcdPair {
    key: String,
    value: Option<String>,
}

pub(super) fn read_consul(text: &str, found: &mut Findings) -> Document {
    let pairs = parse::<Vec<ConsulPair>>(text, FileFormat::Consul, found);
    let mut document = Document::default();
    for ConsulPair { key, value } in pairs.into_iter().flatten() {
        let value = value.unwrap_or_default();
        // Consul has a key for each folder.
        if !(key.ends_with('/') && value.is_empty()) {
            add(&mut document, FileFormat::Consul, &key, &value, found);
        }
    }
    document
}

pub(super) fn read_etcd(text: &str, found: &mut Findings) -> Document {
    let range = parse::<EtcdRange>(text, FileFormat::Etcd, found);
    let pairs = range.map(|range| range.kvs).unwrap_or_default();
    let mut document = Document::default();
    if !pairs.is_empty() && pairs.iter().all(|pair| pair.value.is_none()) {
        let detail = "there are only keys; repeat `etcdctl get` without --keys-only";
        found.add(refused(FileFormat::Etcd, None, detail));
        return document;
    }
    for EtcdPair { key, value } in pairs {
        match BASE64_STANDARD.decode(&key).map(String::from_utf8) {
            Ok(Ok(key)) => {
                let value = value.unwrap_or_default();
                add(&mut document, FileFormat::Etcd, &key, &value, found);
            }
            _ => found.add(refused(
                FileFormat::Etcd,
                None,
                format!("the key {key} is not text; leave it out"),
            )),
        }
    }
    document
}

/// Parameters from the files of a folder: their paths, with `/` between the parts, and their contents, unchanged.
pub fn from_files(
    files: impl IntoIterator<Item = (String, Vec<u8>)>,
) -> Result<Document, InvalidFile> {
    let mut document = Document::default();
    let mut found = Findings::default();
    for (path, content) in files {
        let parameter = parameter(&path, content);
        found.check(super::within_limits(&parameter));
        document.entries.push(parameter);
    }
    match found.problems.is_empty() {
        true => Ok(document),
        false => Err(InvalidFile::new(found.problems)),
    }
}

fn parse<'de, T: Deserialize<'de>>(
    text: &'de str,
    format: FileFormat,
    found: &mut Findings,
) -> Option<T> {
    let parsed = serde_json::from_str(text);
    found.check(parsed.map_err(|error| {
        let detail = error.to_string();
        let detail = detail.split(" at line ").next().unwrap_or_default();
        refused(format, Some(error.line()), detail)
    }))
}

fn add(document: &mut Document, format: FileFormat, key: &str, value: &str, found: &mut Findings) {
    match BASE64_STANDARD.decode(value) {
        Ok(value) => document.entries.push(parameter(key, value)),
        Err(_) => {
            let detail = format!("the value of {key} is not base64");
            found.add(refused(format, None, detail));
        }
    }
}

/// Keys may begin with `/`, which is left out, since they are relative to a prefix.
fn parameter(key: &str, value: Vec<u8>) -> Parameter {
    let value = Value::Bytes(value.into());
    let value = match value.printable() {
        Some(text) => Value::Text(text.to_owned()),
        None => value,
    };
    let parts = key.trim_start_matches('/').split('/').map(name::encode);
    Parameter {
        key: parts.collect::<Vec<_>>().join("/"),
        value,
        line: None,
    }
}

fn refused(format: FileFormat, line: Option<usize>, detail: impl Into<String>) -> FormatError {
    let detail = detail.into();
    FormatError::maybe_at(line, Problem::Line { format, detail })
}
