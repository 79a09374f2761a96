//! The name of a service, and its keys.

use std::{fmt, str::FromStr};

use holdfast_proto::{Key, KeyRange};
use serde::{Deserialize, Serialize};

use super::FOLDER;
use crate::record::{Violation, is_name, require};

/// Up to 64 letters, digits, `-`, `_` and `.`, beginning with a letter or a digit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct ServiceName(String);

/// A key of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part<'a> {
    /// `state`.
    State,
    /// `holder`.
    Holder,
    /// `agents/NODE`.
    Agent(&'a str),
    /// `nodes/NODE`.
    Node(&'a str),
}

impl ServiceName {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The beginning of its keys.
    pub fn prefix(&self) -> String {
        format!("{FOLDER}{self}/")
    }

    /// Its keys.
    pub fn range(&self) -> KeyRange {
        KeyRange::prefix(self.prefix())
    }

    /// The key `state`.
    pub fn state_key(&self) -> Key {
        self.key("state").expect("a name makes a valid key")
    }

    /// The key `holder`.
    pub fn holder_key(&self) -> Key {
        self.key("holder").expect("a name makes a valid key")
    }

    /// The keys `agents/NODE` and `nodes/NODE`.
    pub fn node_keys(&self, node: &str) -> Result<(Key, Key), Violation> {
        // It appears in messages and in the commands that findings advise.
        require(is_name(node, MAX_NODE_BYTES), || {
            format!(
                "{node:?} is not valid as the node of a service; use letters, digits, -, _ and ."
            )
        })?;
        Ok((
            self.key(&format!("agents/{node}"))?,
            self.key(&format!("nodes/{node}"))?,
        ))
    }

    fn key(&self, part: &str) -> Result<Key, Violation> {
        Ok(Key::try_from(format!("{}{part}", self.prefix()).as_str())?)
    }
}

impl<'a> Part<'a> {
    /// The service and the part that a key names.
    pub fn of(key: &'a Key) -> Option<(ServiceName, Self)> {
        let (name, part) = key.as_str()?.strip_prefix(FOLDER)?.split_once('/')?;
        let part = match part.split_once('/') {
            None if part == "state" => Self::State,
            None if part == "holder" => Self::Holder,
            Some(("agents", node)) if is_name(node, MAX_NODE_BYTES) => Self::Agent(node),
            Some(("nodes", node)) if is_name(node, MAX_NODE_BYTES) => Self::Node(node),
            _ => return None,
        };
        Some((name.parse().ok()?, part))
    }
}

impl TryFrom<String> for ServiceName {
    type Error = Violation;

    fn try_from(name: String) -> Result<Self, Violation> {
        require(is_name(&name, MAX_BYTES), || {
            format!(
                "{name:?} is no name of a service; use up to {MAX_BYTES} letters, digits, -, _ and ., beginning with a letter or digit"
            )
        })?;
        Ok(Self(name))
    }
}

impl FromStr for ServiceName {
    type Err = Violation;

    fn from_str(name: &str) -> Result<Self, Violation> {
        name.to_owned().try_into()
    }
}

impl fmt::Display for ServiceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

const MAX_BYTES: usize = 64;
/// A host name with its domain.
const MAX_NODE_BYTES: usize = 253;
