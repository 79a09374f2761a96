//! Settings files as typed parameters, and back: `.reg`, `.json`, `.yaml`, `.toml`, `.env`, `.properties`, `.ini`, and
//! the exports of Consul and etcd.
//!
//! Programs use this crate as `holdfast_client::formats`, whose documentation describes the names and types of each
//! format. Each format has a module with its parser and its writer.
//!
//! Invariants:
//!
//! * What [`write()`] returns reads back as exactly the same parameters. Otherwise it fails and names the key.
//! * An error names its line and never contains a value, which may be a secret.
//!
//! Not here: the file system, a client, and the plan of an import.

mod encoding;
mod env;
mod error;
mod file;
mod findings;
mod ini;
mod json;
mod name;
mod node;
mod pairs;
mod properties;
mod reg;
mod toml;
mod tree;
mod yaml;

use std::{collections::BTreeMap, fmt, path::Path, str::FromStr};

use holdfast_proto::{Key, Value, limits};

use findings::Findings;

pub use encoding::{TextEncoding, UnknownEncoding};
pub use env::{EnvDialect, UnknownDialect};
pub use error::{FormatError, InvalidFile, PlanError, Problem, RenderError};
pub use file::{FileContent, FileFormat, ReadOptions, read_file, write_file};
pub use pairs::from_files;

/// A file format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// A registry export, "Windows Registry Editor Version 5.00".
    Reg,
    /// JSON, RFC 8259.
    Json,
    /// YAML, one document.
    Yaml,
    /// TOML 1.0.
    Toml,
    /// `NAME=value` lines; `__` separates the parts of a key.
    Env,
}

/// The content of a file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Document {
    /// Parameters to set, in the order of the file.
    pub entries: Vec<Parameter>,
    /// Deletions to apply before. Only `.reg` files contain them.
    pub deletions: Vec<Deletion>,
}

/// A parameter in a file.
#[derive(Clone, Debug, PartialEq)]
pub struct Parameter {
    /// The key, relative to the top of the file.
    pub key: String,
    /// The value.
    pub value: Value,
    /// The line number, starting with 1, if known.
    pub line: Option<usize>,
}

/// A deletion. Keys that the same file sets are not deleted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deletion {
    /// One key.
    Key(String),
    /// All keys with this prefix, which is empty or ends with `/`.
    Tree(String),
}

/// Parses a file. The error names the first problem; [`read_file`] returns all of them.
pub fn read(bytes: &[u8], format: Format) -> Result<Document, FormatError> {
    let text = encoding::decode(bytes, None)?;
    let mut found = Findings {
        refuses_nulls: true,
        ..Findings::default()
    };
    let (document, _) = file::parse(&text, format.into(), &ReadOptions::default(), &mut found);
    let first = found
        .problems
        .into_iter()
        .min_by_key(|problem| problem.line);
    first.map_or(Ok(document), Err)
}

/// Converts a value to YAML that readers of version 1.1 and 1.2 understand in the same way. `None`: YAML cannot represent
/// it.
pub fn to_yaml(value: &(impl serde::Serialize + ?Sized)) -> Option<String> {
    yaml::to_text(value)
}

/// Writes parameters to a file. Keys are relative to its top. The output reads back as exactly the
/// same parameters; if the format cannot represent one, nothing is written and the error names the
/// key. Secrets are never written.
pub fn write(entries: &[(String, Value)], format: Format) -> Result<Vec<u8>, RenderError> {
    refuse_secrets(entries)?;
    let write = |entries: &[(String, Value)]| {
        Ok(match format {
            Format::Reg => reg::write(entries)?,
            Format::Json => json::write(entries)?.into_bytes(),
            Format::Yaml => yaml::write(entries)?.into_bytes(),
            Format::Toml => toml::write(entries)?.into_bytes(),
            Format::Env => env::write(entries)?.into_bytes(),
        })
    };
    let written = write(entries)?;
    match first_difference(entries, &written, format.into(), write)? {
        Some(key) => Err(RenderError::unsayable(key, format, "this value")),
        None => Ok(written),
    }
}

/// Splits a key, relative to the top of a file, into the names that [`read`] would create it from.
pub fn names(key: &str) -> Result<Vec<String>, RenderError> {
    tree::names(key)
}

impl Format {
    /// All formats.
    pub const ALL: [Self; 5] = [Self::Reg, Self::Json, Self::Yaml, Self::Toml, Self::Env];

    /// The name on the command line, which is also the file extension.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Reg => "reg",
            Self::Json => "json",
            Self::Yaml => "yaml",
            Self::Toml => "toml",
            Self::Env => "env",
        }
    }

    /// Determines the format from a file name: by extension, or from a name such as `.env`.
    pub fn of_path(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?.to_ascii_lowercase();
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        match extension {
            "yml" => Some(Self::Yaml),
            _ if name.starts_with(".env.") => Some(Self::Env),
            _ => extension.parse().ok(),
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The error for an unknown format name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name:?} is not a format; use {known}")]
pub struct UnknownFormat {
    name: String,
    known: &'static str,
}

impl FromStr for Format {
    type Err = UnknownFormat;

    fn from_str(name: &str) -> Result<Self, UnknownFormat> {
        Self::ALL
            .into_iter()
            .find(|format| format.as_str() == name)
            .ok_or_else(|| UnknownFormat {
                name: name.to_owned(),
                known: "reg, json, yaml, toml or env",
            })
    }
}

fn within_limits(parameter: &Parameter) -> Result<(), FormatError> {
    let refused = |problem| Err(FormatError::maybe_at(parameter.line, problem));
    if let Err(source) = Key::try_from(parameter.key.as_str()) {
        let name = parameter.key.clone();
        return refused(Problem::Key { name, source });
    }
    match parameter.value.size() {
        bytes if bytes > limits::VALUE_BYTES => refused(Problem::TooLarge {
            name: parameter.key.clone(),
            bytes,
        }),
        _ => Ok(()),
    }
}

fn refuse_secrets(entries: &[(String, Value)]) -> Result<(), RenderError> {
    let is_secret = |(_, value): &&(String, Value)| matches!(value, Value::Sealed(_));
    match entries.iter().find(is_secret) {
        Some((key, _)) => Err(RenderError::Secret { key: key.clone() }),
        None => Ok(()),
    }
}

/// The first key that does not read back unchanged from a written file. Large files are verified in parts, which need less
/// memory.
fn first_difference<'a>(
    entries: &'a [(String, Value)],
    written: &[u8],
    format: FileFormat,
    write: impl Fn(&[(String, Value)]) -> Result<Vec<u8>, RenderError>,
) -> Result<Option<&'a str>, RenderError> {
    if entries.len() <= VERIFIED_TOGETHER {
        return Ok(first_difference_in(entries, written, format));
    }
    for part in entries.chunks(VERIFIED_TOGETHER) {
        let differs = first_difference_in(part, &write(part)?, format);
        if differs.is_some() {
            return Ok(differs);
        }
    }
    Ok(None)
}

fn first_difference_in<'a>(
    entries: &'a [(String, Value)],
    written: &[u8],
    format: FileFormat,
) -> Option<&'a str> {
    let text = encoding::decode(written, None).unwrap_or_default();
    let mut found = Findings::default();
    let (document, _) = file::parse(&text, format, &ReadOptions::default(), &mut found);
    let mut read: BTreeMap<_, _> = document
        .entries
        .into_iter()
        .map(|parameter| (parameter.key, parameter.value))
        .collect();
    let mut keys = entries.iter();
    let differs = keys.find(|(key, value)| read.remove(key).as_ref() != Some(value));
    differs.map(|(key, _)| key.as_str())
}

const VERIFIED_TOGETHER: usize = 10_000;

#[cfg(test)]
mod tests;
