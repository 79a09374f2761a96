//! The name of an app, and the names that follow from it.

use std::{fmt, str::FromStr};

use holdfast_proto::{Key, KeyRange};
use serde::{Deserialize, Serialize};

use super::contents;
use crate::{
    record::{Violation, require},
    rollout::{self, Rollout},
};

/// Also the name of the app's set, certificate and service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct AppName(String);

/// What a key of an app contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part<'a> {
    /// The [`Definition`](super::Definition).
    Definition,
    /// The list of its files.
    Manifest,
    /// The content with this name.
    Content(&'a str),
}

impl AppName {
    /// The beginning of the keys of all apps.
    pub const FOLDER: &'static str = "holdfast/apps/";

    /// The app that a key is the definition of.
    pub fn of_definition(key: &Key) -> Option<Self> {
        let (name, part) = Self::of_key(key.as_bytes())?;
        (part == Part::Definition).then_some(name)
    }

    /// The app that a key is a part of.
    pub fn of_key(key: &[u8]) -> Option<(Self, Part<'_>)> {
        let key = str::from_utf8(key).ok()?;
        let (name, part) = key.strip_prefix(Self::FOLDER)?.split_once('/')?;
        let part = match part {
            "definition" => Part::Definition,
            "files/manifest" => Part::Manifest,
            _ => {
                let content = part.strip_prefix("files/content/");
                Part::Content(content.filter(|it| contents::is_name(it))?)
            }
        };
        Some((name.parse().ok()?, part))
    }

    /// The inverse of [`Self::prefix`].
    pub fn of_prefix(prefix: &str) -> Option<Self> {
        let name = prefix.strip_prefix(Self::FOLDER)?.strip_suffix('/')?;
        name.parse().ok()
    }

    /// The inverse of [`Self::identity`], for an identity as reports name it. Also returns the node.
    pub fn of_agent(identity: &str) -> Option<(Self, &str)> {
        let (name, node) = identity.strip_prefix("client/")?.split_once('.')?;
        Some((name.parse().ok()?, node))
    }

    /// The app whose trials have their record at this key.
    pub fn of_rollout(key: &[u8]) -> Option<Self> {
        let prefix = str::from_utf8(key).ok()?.strip_prefix(Rollout::PREFIX)?;
        prefix.strip_prefix(Self::FOLDER)?.parse().ok()
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The beginning of its keys.
    pub fn prefix(&self) -> String {
        format!("{}{self}/", Self::FOLDER)
    }

    /// All its keys.
    pub fn range(&self) -> KeyRange {
        KeyRange::prefix(self.prefix())
    }

    /// The key of its definition.
    pub fn definition_key(&self) -> Key {
        self.key("definition")
    }

    /// The key of its manifest.
    pub fn manifest_key(&self) -> Key {
        self.key("files/manifest")
    }

    /// The key of the manifest that is on trial.
    pub fn staged_key(&self) -> Key {
        self.key(&rollout::staged_key("files/manifest"))
    }

    /// The keys of all its contents.
    pub fn content_range(&self) -> KeyRange {
        KeyRange::prefix(self.content_key("").to_bytes())
    }

    /// The key of a content, whose name a manifest has.
    pub fn content_key(&self, name: &str) -> Key {
        self.key(&format!("files/content/{name}"))
    }

    /// The role of its agents.
    pub fn role(&self) -> String {
        format!("app-{self}")
    }

    /// The identity of its agent on a node.
    pub fn identity(&self, node: &str) -> String {
        format!("{self}.{}", node.to_lowercase())
    }

    fn key(&self, part: &str) -> Key {
        Key::new(format!("{}{part}", self.prefix())).expect("the names in a key are short")
    }
}

impl FromStr for AppName {
    type Err = Violation;

    fn from_str(text: &str) -> Result<Self, Violation> {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c);
        let is_name = text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.len() <= MAX_BYTES
            && text.chars().all(is_allowed);
        require(is_name, || {
            format!(
                "{text:?} is not the name of an app; use up to {MAX_BYTES} lower-case letters, digits, - and _"
            )
        })?;
        Ok(Self(text.to_owned()))
    }
}

impl TryFrom<String> for AppName {
    type Error = Violation;

    fn try_from(text: String) -> Result<Self, Violation> {
        text.parse()
    }
}

impl fmt::Display for AppName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Leaves room for a host name in the name of an identity.
const MAX_BYTES: usize = 24;
