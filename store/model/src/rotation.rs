//! The replacement of a password, in steps that can be interrupted and repeated. [`steps`] decides them.
//!
//! Invariants:
//! 1. Every password that works is in the store: one at its key, and the other as the [spare](Part::Spare).
//! 2. A login ends only after every reader that counts has loaded the other one, unless the rotation is urgent.
//! 3. Only nodes write these records.

pub mod steps;
mod wire;

use holdfast_proto::{Key, KeyError};
use serde::{Deserialize, Serialize};

use crate::format;

/// The rotations of one secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// The key with the name of the user.
    pub user_key: Option<String>,
    /// The revision that has created the key of the secret. A deletion of that key therefore ends its rotations.
    pub created: u64,
    /// That of the latest rotation, from 1.
    pub number: u64,
    /// The interval that the last command has named.
    pub every_ms: Option<u64>,
    /// When the last complete rotation has begun, in cluster time.
    pub rotated_at_ms: Option<u64>,
    /// Whether the latest rotation is or was cancelled.
    pub is_cancelled: bool,
    /// Whether the password of the latest rotation has leaked too, so that an urgent one has to follow.
    pub has_leaked: bool,
    /// The rotation that runs.
    pub run: Option<Run>,
}

/// A rotation in progress. A cancellation exchanges the users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// What comes next.
    pub phase: Phase,
    /// The user that stays; empty: there is none.
    pub user: String,
    /// The user whose login ends; empty: there is none.
    pub old_user: String,
    /// Whether the store had a password at the start.
    pub had_login: bool,
    /// Whether it has stored a password at the key of the secret.
    pub has_exchanged: bool,
    /// Whether it waits for nobody.
    pub is_urgent: bool,
    /// In cluster time.
    pub started_at_ms: u64,
    /// The lease under which the program was last started in this phase.
    pub runner: Option<u64>,
}

/// The next step of a [`Run`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The program makes the spare password work.
    Setting,
    /// The store has the new login. The program ends the old one when the readers have had the new one for long enough.
    Waiting,
    /// The program ends a login that no reader has ever got.
    Withdrawing,
    /// The node destroys the passwords that have ended.
    Destroying,
}

/// The keys that belong to a rotated login. Each is a folder followed by a key of that login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The [`Rotation`] of a secret.
    Record,
    /// The secret's other password, which no reader gets: first the new one, and then the old one.
    Spare,
    /// For the key of a user: the key of its secret, as bytes.
    User,
}

impl Rotation {
    /// Parses a stored record.
    pub fn from_json(json: &str) -> Result<Self, serde_json::Error> {
        format::read(json)
    }

    /// The text to store.
    pub fn to_json(&self) -> String {
        format::write(self)
    }

    /// When the next rotation is due, in cluster time.
    pub fn due_at_ms(&self) -> Option<u64> {
        Some(self.rotated_at_ms?.saturating_add(self.every_ms?))
    }
}

impl Part {
    /// The folder of all keys of this kind.
    pub fn folder(self) -> &'static str {
        match self {
            Self::Record => "holdfast/rotations/record/",
            Self::Spare => "holdfast/rotations/spare/",
            Self::User => "holdfast/rotations/user/",
        }
    }

    /// This part for a key of a login.
    pub fn key(self, owner: &[u8]) -> Result<Key, KeyError> {
        Key::new([self.folder().as_bytes(), owner].concat())
    }

    /// The inverse of [`Self::key`].
    pub fn owner(self, key: &[u8]) -> Option<&[u8]> {
        key.strip_prefix(self.folder().as_bytes())
    }
}

/// The folder of all parts.
pub const FOLDER: &str = "holdfast/rotations/";
