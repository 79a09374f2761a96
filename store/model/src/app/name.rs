//! The name of an app, and the names that follow from it.

use std::{fmt, str::FromStr};

use holdfast_client::Key;
use serde::{Deserialize, Serialize};

use crate::error::{AppError, require};

/// Also the name of the app's set, certificate and service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct AppName(String);

impl AppName {
    /// The beginning of the keys of all apps.
    pub const FOLDER: &'static str = "holdfast/apps/";

    /// The app that a key is the definition of.
    pub fn of_definition(key: &Key) -> Option<Self> {
        let name = key.as_str()?.strip_prefix(Self::FOLDER)?;
        name.strip_suffix("/definition")?.parse().ok()
    }

    /// As text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The beginning of its keys.
    pub fn prefix(&self) -> String {
        format!("{}{self}/", Self::FOLDER)
    }

    /// The key of its definition.
    pub fn definition_key(&self) -> Key {
        self.key("definition")
    }

    /// The key of its manifest.
    pub fn manifest_key(&self) -> Key {
        self.key("files/manifest")
    }

    /// The key of a content, whose name a manifest has. The empty name gives the beginning of all.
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
    type Err = AppError;

    fn from_str(text: &str) -> Result<Self, AppError> {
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
    type Error = AppError;

    fn try_from(text: String) -> Result<Self, AppError> {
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
