//! The part of a manifest that names other keys.

use std::collections::BTreeMap;

use serde::{Deserialize, de::IgnoredAny};

use crate::record::{Violation, require};

/// The format of manifests that this release reads and writes.
pub const MANIFEST_FORMAT: u32 = 1;

/// The contents that a manifest names.
#[derive(Debug, Default)]
pub struct Contents {
    /// By name.
    digests: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Stored<T> {
    format: u32,
    manifest: T,
}

#[derive(Deserialize)]
struct Manifest {
    #[serde(rename = "entries")]
    _entries: BTreeMap<String, IgnoredAny>,
    /// The names by their digests.
    #[serde(default)]
    contents: BTreeMap<String, String>,
}

impl Contents {
    /// Reads the plaintext of a manifest. An error quotes nothing of it.
    pub fn of(manifest: &[u8]) -> Result<Self, Violation> {
        let damaged = || "it is no list of files".to_owned();
        let head = serde_json::from_slice::<Stored<IgnoredAny>>(manifest);
        let format = head.map_err(|_| Violation(damaged()))?.format;
        require(format == MANIFEST_FORMAT, || {
            format!("it has the newer format {format}")
        })?;
        let stored = serde_json::from_slice::<Stored<Manifest>>(manifest);
        let names = stored.map_err(|_| Violation(damaged()))?.manifest.contents;
        require(names.values().all(|name| is_name(name)), damaged)?;
        let digests = names.into_iter().map(|(digest, name)| (name, digest));
        Ok(Self {
            digests: digests.collect(),
        })
    }

    /// The last parts of their keys.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.digests.keys().map(String::as_str)
    }

    /// The [`digest`] that the content with this name must have.
    pub fn digest_of(&self, name: &str) -> Option<&str> {
        self.digests.get(name).map(String::as_str)
    }
}

/// Identifies a content. A password could be guessed from it, so it is never stored unencrypted in the cluster.
pub fn digest(content: &[u8]) -> String {
    blake3::hash(content).to_hex()[..DIGEST_DIGITS].to_owned()
}

/// Whether a content with this version and revision may differ from what the manifest names. Earlier releases allowed that.
pub fn may_be_overwritten(version: u64, revision: u64, manifest_revision: u64) -> bool {
    version > 1 || revision > manifest_revision
}

pub(super) fn is_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

const DIGEST_DIGITS: usize = 32;
