//! Named keys with which services encrypt their own data.
//!
//! | key below `holdfast/transit/NAME/` | value |
//! |---|---|
//! | `versions/N` | a secret of [`KEY_BYTES`] random bytes, written once |
//! | `active` | the version that encrypts, and whether the key is derived; version 1 if it is missing |
//! | `retired/N` | the digest of a destroyed version. Only that same version may have the number again |
//! | `lost/…` | see [`lost_key`](crate::lost_key) |
//!
//! [`key_life`](crate::key_life) says when a version becomes active, and when it may be removed.

use std::{collections::BTreeMap, fmt, str::FromStr};

use holdfast_proto::{Key, KeyRange, Timestamp, Value};
use serde::{Deserialize, Serialize};

use crate::{
    format,
    key_life::LastLoss,
    lost_key::KeyId,
    record::{Stored, Violation, is_name, require},
    transaction::{Condition, Operation, Transaction},
};

/// Contains a folder for each key.
pub const FOLDER: &str = "holdfast/transit/";
/// The length of a version.
pub const KEY_BYTES: usize = 32;

/// The name of a named key: up to 64 letters, digits, `-`, `_` and `.`, beginning with a letter or a digit.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct TransitName(String);

/// The versions of a named key, without their secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyVersions {
    /// The name of the key.
    pub name: TransitName,
    /// The versions that are not retired, each with the revision and the time of its creation.
    pub versions: BTreeMap<u32, (u64, Timestamp)>,
    /// The version that encrypts.
    pub active: u32,
    /// The revision that has activated the active version; 0 for the first version.
    pub activated: u64,
    /// Whether each context has a key of its own.
    pub is_derived: bool,
    /// The highest number of a version that clients have reported as lost, or 0.
    highest_lost: u32,
    /// The same for destroyed versions.
    highest_retired: u32,
}

#[derive(Serialize, Deserialize)]
struct Active {
    version: u32,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    derived: bool,
}

impl TransitName {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the prefix under which the store keeps this named key.
    pub fn prefix(&self) -> String {
        format!("{FOLDER}{self}/")
    }

    /// Returns the range in which the store keeps this named key.
    pub fn range(&self) -> KeyRange {
        KeyRange::prefix(self.prefix())
    }

    /// Returns the key in the store that holds the secret of a version.
    pub fn version_key(&self, version: u32) -> Key {
        Key::new(format!("{}versions/{version}", self.prefix())).expect("names are short")
    }

    /// Returns the key in the store that names the active version.
    pub fn active_key(&self) -> Key {
        Key::new(format!("{}active", self.prefix())).expect("names are short")
    }

    /// Returns the key in the store that stays when a version is destroyed.
    pub fn retired_key(&self, version: u32) -> Key {
        Key::new(format!("{}retired/{version}", self.prefix())).expect("names are short")
    }

    /// Returns the name and the version in a [`Self::retired_key`].
    pub fn of_retired_key(key: &Key) -> Option<(Self, u32)> {
        let (name, version) = key
            .as_str()?
            .strip_prefix(FOLDER)?
            .split_once("/retired/")?;
        Some((name.parse().ok()?, parse_version(version)?))
    }

    /// Returns the name and the version to which a key of the store belongs. The version is `None` for the
    /// [`Self::active_key`].
    pub fn of_key(key: &Key) -> Option<(Self, Option<u32>)> {
        let (name, part) = key.as_str()?.strip_prefix(FOLDER)?.split_once('/')?;
        let version = match part {
            "active" => None,
            _ => Some(parse_version(part.strip_prefix("versions/")?)?),
        };
        Some((name.parse().ok()?, version))
    }
}

/// A number from 1, in its only spelling.
pub fn parse_version(text: &str) -> Option<u32> {
    text.parse().ok().filter(|_| !text.starts_with(['0', '+']))
}

/// The value of the key `active`.
pub fn active_value(version: u32, derived: bool) -> Value {
    let active = Active { version, derived };
    Value::Json(if derived {
        format::write_as(&active, DERIVED_FORMAT)
    } else {
        format::write(&active)
    })
}

impl KeyVersions {
    /// Builds the versions of a named key from its entries in the store.
    pub fn read<'a>(
        name: TransitName,
        keys: impl Iterator<Item = Stored<'a>>,
    ) -> Result<Self, Violation> {
        let mut this = Self {
            name,
            versions: BTreeMap::new(),
            active: 1,
            activated: 0,
            is_derived: false,
            highest_lost: 0,
            highest_retired: 0,
        };
        for stored in keys {
            match TransitName::of_key(stored.key) {
                Some((_, Some(version))) => {
                    this.versions.insert(version, (stored.revision, stored.at));
                }
                Some((_, None)) => {
                    let active: Active = format::read_up_to(stored.text, DERIVED_FORMAT)
                        .map_err(|why| Violation(format!("{} is not valid: {why}", stored.key)))?;
                    (this.active, this.activated) = (active.version, stored.revision);
                    this.is_derived = active.derived;
                }
                None => {
                    if let Some(KeyId::Named(_, number, _)) = KeyId::of_record(stored.key) {
                        this.highest_lost = this.highest_lost.max(number);
                    }
                    if let Some((_, number)) = TransitName::of_retired_key(stored.key) {
                        this.highest_retired = this.highest_retired.max(number);
                    }
                }
            }
        }
        Ok(this)
    }

    /// Whether the key was created and not removed.
    pub fn exists(&self) -> bool {
        !self.versions.is_empty() || self.activated > 0
    }

    /// Returns the highest number among the active version and those that are not retired.
    pub fn latest(&self) -> u32 {
        self.versions.keys().copied().fold(self.active, u32::max)
    }

    /// Returns the number of the next version, when the store has this revision and has last lost history before
    /// `lost_before`.
    ///
    /// A recovery or revert may have lost versions. Their numbers stay free, so that a backup can bring them back.
    pub fn next_version(&self, revision: u64, lost_before: u64) -> Option<u32> {
        let written = self
            .versions
            .last_key_value()
            .map_or(self.activated, |(_, written)| written.0);
        let is_recovered = LastLoss {
            revision,
            lost_before,
        }
        .follows(written);
        let next = self
            .latest()
            .checked_add(if is_recovered { LOSS_GAP } else { 1 })?;
        Some(next.max(self.highest_lost.max(self.highest_retired).checked_add(1)?))
    }

    /// Returns the number of a new key's first version. It is above the lost and destroyed versions of an earlier key
    /// of this name.
    pub fn first_version(&self) -> u32 {
        let above_lost = match self.highest_lost {
            0 => 1,
            lost => lost.saturating_add(LOSS_GAP),
        };
        above_lost.max(self.highest_retired.saturating_add(1))
    }

    /// The same in a cluster that may have lost a whole key of this name. It leaves the gap of a rotation.
    #[doc(hidden)]
    pub fn first_version_after(&self, loss: LastLoss) -> u32 {
        if !loss.follows(0) {
            return self.first_version();
        }
        let highest = self.highest_lost.max(self.highest_retired).max(1);
        highest.saturating_add(LOSS_GAP)
    }

    /// Returns the version that waits to become active, with its revision and time.
    pub fn pending(&self) -> Option<(u32, u64, Timestamp)> {
        let (version, (revision, at)) = self.versions.last_key_value()?;
        (*version > self.active).then_some((*version, *revision, *at))
    }

    /// Returns the transaction that activates the pending version, unless the key has changed since it was read.
    pub fn activation(&self) -> Option<Transaction> {
        let ((version, revision, _), key) = (self.pending()?, self.name.active_key());
        let transaction = Transaction::new()
            .when(Condition::unchanged(&key, self.activated))
            .when(Condition::unchanged(
                &self.name.version_key(version),
                revision,
            ));
        Some(transaction.then(Operation::put(&key, active_value(version, self.is_derived))))
    }

    /// Checks that one write may change the key from this state to `after`.
    pub fn check_change_to(&self, after: &Self) -> Result<(), Violation> {
        let name = &self.name;
        for (version, written) in &self.versions {
            require(after.versions.get(version) == Some(written), || {
                format!(
                    "what version {version} has encrypted would be lost; only `kvctl transit retire {name}` removes it"
                )
            })?;
        }
        require(
            self.is_derived == after.is_derived || !self.exists() || !after.exists(),
            || format!("the data of {name} depends on whether it is derived; create another key"),
        )?;
        let is_forward = after.active >= self.active && after.versions.contains_key(&after.active);
        require(
            after.activated == self.activated || is_forward || !after.exists(),
            || {
                format!(
                    "the active version must exist and cannot go back; use `kvctl transit rotate {name}`, or restore only {FOLDER}{name}/versions/"
                )
            },
        )
    }
}

impl TryFrom<String> for TransitName {
    type Error = Violation;

    fn try_from(name: String) -> Result<Self, Violation> {
        require(is_name(&name, MAX_NAME_BYTES), || {
            format!(
                "the name of a key has up to {MAX_NAME_BYTES} letters, digits, -, _ and ., and begins with a letter or digit"
            )
        })?;
        Ok(Self(name))
    }
}

impl FromStr for TransitName {
    type Err = Violation;

    fn from_str(name: &str) -> Result<Self, Violation> {
        name.to_owned().try_into()
    }
}

impl fmt::Display for TransitName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

const MAX_NAME_BYTES: usize = 64;
/// Earlier releases refuse it. They would encrypt without the context.
const DERIVED_FORMAT: u32 = 2;
/// Leaves room for lost versions that nobody has reported yet.
const LOSS_GAP: u32 = 100;
