//! The name of a receiver, and the keys that belong to it.

use std::{fmt, str::FromStr, time::Duration};

use holdfast_proto::{Key, KeyRange};

use super::{AlertError, invalid};

/// The name of a receiver of alerts: 1 to 63 of `a-z`, `0-9` and `-`, not beginning with `-`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReceiverName(String);

impl ReceiverName {
    /// Nodes end a silence after this time, whatever its key says.
    #[doc(hidden)]
    pub const MAX_SILENCE: Duration = Duration::from_secs(30 * 24 * 60 * 60);

    /// All settings of alerts are keys below this prefix.
    pub const PREFIX: &str = holdfast_model::record::ALERTS;

    /// The keys of all receivers.
    #[doc(hidden)]
    pub fn receivers() -> KeyRange {
        KeyRange::prefix(format!("{}receivers/", Self::PREFIX))
    }

    /// The key that stores the receiver.
    pub fn receiver_key(&self) -> Key {
        self.key("receivers")
    }

    /// The key that stores the receiver's rule.
    pub fn rule_key(&self) -> Key {
        self.key("rules")
    }

    /// The key of its silence: a number of milliseconds, which count from the write.
    #[doc(hidden)]
    pub fn silence_key(&self) -> Key {
        self.key("silences")
    }

    /// The key in which the leader records what it has sent.
    #[doc(hidden)]
    pub fn ledger_key(&self) -> Key {
        self.key("sent")
    }

    fn key(&self, folder: &str) -> Key {
        Key::new(format!("{}{folder}/{self}", Self::PREFIX)).expect("a name is shorter than a key")
    }
}

impl FromStr for ReceiverName {
    type Err = AlertError;

    fn from_str(name: &str) -> Result<Self, AlertError> {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if (1..=63).contains(&name.len()) && name.bytes().all(is_allowed) && !name.starts_with('-')
        {
            Ok(Self(name.to_owned()))
        } else {
            Err(invalid(
                "the name of a receiver has 1 to 63 of a-z, 0-9 and '-', such as on-call",
            ))
        }
    }
}

impl fmt::Display for ReceiverName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
