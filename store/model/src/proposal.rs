//! Changes that need the approval of a second person.
//!
//! A proposal is a key such as `changes/billing/3f9a1c2b`. A server applies it when another identity, which may write the
//! keys or `approvals/` followed by them, approves exactly the revision that it has seen. Together with a role that denies
//! direct writes, this is the rule that no one changes a prefix alone.
//!
//! A proposed secret is an ordinary encrypted key beside the proposal, such as
//! `changes/billing/password@role:proposal-3f9a1c2b`. It is written with the proposal and deleted with the decision.

use std::{collections::BTreeSet, fmt};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_proto::{Key, KeyError, Revision, Value, limits};
use serde::{Deserialize, Serialize};

use crate::{
    format,
    record::{Violation, require},
    rollout, secret,
    transaction::{Condition, Operation, Transaction},
};

/// A proposed change of keys, as the cluster stores it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProposedChange {
    /// The keys that the proposal changes.
    pub keys: Vec<ProposedKey>,
    /// The comment for the history.
    pub note: String,
    /// Whether the proposal was decided, and how.
    pub state: ChangeState,
    /// Why the proposal was rejected, or applied without approval. Empty otherwise.
    #[serde(default)]
    pub reason: String,
    /// Who made the proposal, once it is decided. Empty if an earlier release decided it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub proposer: String,
    /// Who approved the proposal. Empty if nobody did, or if an earlier release applied it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub approver: String,
}

/// A key that a proposal changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProposedKey {
    /// The key to write or delete.
    pub key: String,
    /// The revision of the version that the proposal replaces; 0 if the key did not exist.
    pub replaces: u64,
    /// The new value; `None`: the key is deleted. A secret is an empty [`Value::Sealed`].
    #[serde(with = "stored_value")]
    pub value: Option<Value>,
}

/// The state of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ChangeState {
    /// Nobody has decided about the proposal yet.
    Proposed,
    /// The proposal was approved and applied.
    Approved,
    /// The proposal was applied by its author alone, in an emergency.
    Emergency,
    /// The proposal was rejected, and not applied.
    Rejected,
}

impl ChangeState {
    /// Returns the state as a word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Proposed => "proposed",
            Self::Approved => "approved",
            Self::Emergency => "emergency",
            Self::Rejected => "rejected",
        }
    }
}

impl ProposedChange {
    /// The prefix of all proposals.
    pub const PREFIX: &'static str = "changes/";

    /// Parses a stored proposal.
    pub fn from_json(json: &str) -> Result<Self, serde_json::Error> {
        format::read(json)
    }

    /// Returns the proposal as JSON, as the cluster stores it.
    pub fn to_json(&self) -> String {
        format::write(self)
    }
}

#[doc(hidden)]
impl ProposedChange {
    /// An open proposal. Each key has the revision that it replaces, and its new value.
    pub fn new(keys: Vec<(Key, u64, Option<Value>)>, note: String) -> Self {
        let keys = keys.into_iter().map(|(key, replaces, value)| ProposedKey {
            key: key.to_string(),
            replaces,
            value,
        });
        Self {
            keys: keys.collect(),
            note,
            state: ChangeState::Proposed,
            reason: String::new(),
            proposer: String::new(),
            approver: String::new(),
        }
    }

    /// The key of a proposal for a prefix.
    pub fn key(prefix: &str, id: u32) -> Result<Key, KeyError> {
        let folder = prefix.trim_end_matches('/');
        let separator = if folder.is_empty() { "" } else { "/" };
        Key::new(format!("{}{folder}{separator}{id:08x}", Self::PREFIX))
    }

    /// Parses the proposal at this key. Fails if it reaches beyond the prefix that the key names.
    pub fn stored_at(key: &Key, json: &str) -> Result<Self, Violation> {
        let change = Self::from_json(json)?;
        let name = key.as_str().and_then(|key| key.strip_prefix(Self::PREFIX));
        let name = name.ok_or_else(|| Violation("its name is not text".to_owned()))?;
        let folder = name.rsplit_once('/').map_or("", |(folder, _)| folder);
        require(!change.keys.is_empty(), || "it changes no key".to_owned())?;
        for ProposedKey { key, .. } in &change.keys {
            require(key.starts_with(folder), || {
                format!("{key} is not under {folder}")
            })?;
            Key::new(key)?;
        }
        Ok(change)
    }

    /// The keys that hold the secrets of this proposal, which is stored at `key`.
    pub fn secret_keys(&self, key: &Key) -> Result<Vec<Key>, KeyError> {
        self.secrets()
            .map(|proposed| secret_key(key, proposed.key.as_bytes()))
            .collect()
    }

    fn secrets(&self) -> impl Iterator<Item = &ProposedKey> {
        self.keys
            .iter()
            .filter(|proposed| matches!(proposed.value, Some(Value::Sealed(_))))
    }

    /// Checks that one transaction can write its keys together with the decision.
    pub fn check_applicable(&self) -> Result<(), Violation> {
        let count = self.keys.len() + self.secrets().count();
        let max = limits::TRANSACTION_OPERATIONS - 1;
        require(count <= max, || {
            format!(
                "a proposal changes at most {max} keys, and this one has {count}; split it. A secret counts twice"
            )
        })?;
        let mut seen = BTreeSet::new();
        self.keys.iter().try_for_each(|ProposedKey { key, .. }| {
            require(seen.insert(key), || format!("it names {key} twice"))?;
            require(rollout::unstaged(key.as_bytes()).is_none(), || {
                format!("{key} is reserved for rollouts")
            })?;
            require(unstaged(key.as_bytes()).is_none(), || {
                format!("{key} is reserved for proposals")
            })
        })
    }

    /// This proposal of `proposer` after a decision.
    pub fn decided(&self, proposer: &str, state: ChangeState, reason: String) -> Self {
        Self {
            state,
            reason,
            proposer: proposer.to_owned(),
            ..self.clone()
        }
    }

    /// Checks that this is `open`, the proposal of `proposer`, with nothing changed but its decision.
    pub fn check_decision(&self, open: &Self, proposer: &str) -> Result<(), Violation> {
        let is_decision = self.state != ChangeState::Proposed
            && (&self.keys, &self.note) == (&open.keys, &open.note)
            && (self.approver.is_empty() || self.state == ChangeState::Approved)
            && ["", proposer].contains(&self.proposer.as_str());
        require(is_decision, || {
            "a proposal cannot be edited; reject it and make a new one".to_owned()
        })
    }

    /// Stores this decision and deletes the proposal's secrets, if its key was last written at `read_at`.
    pub fn change(&self, key: &Key, read_at: Revision) -> Transaction {
        let decision = Transaction::new()
            .when(Condition::modified_at(key, read_at))
            .then(Operation::put(key, Value::Json(self.to_json())));
        // No secret is stored at an invalid key.
        let secrets = self.secret_keys(key).unwrap_or_default();
        secrets
            .iter()
            .map(Operation::delete)
            .fold(decision, Transaction::then)
    }

    /// Adds the proposed values to a transaction, which then fails if one of their keys has changed.
    pub fn apply(&self, mut change: Transaction) -> Result<Transaction, KeyError> {
        for proposed in &self.keys {
            let key = Key::new(&proposed.key)?;
            change = change
                .when(Condition::unchanged(&key, proposed.replaces))
                .then(match &proposed.value {
                    Some(value) => Operation::put(&key, value.clone()),
                    None => Operation::delete(&key),
                });
        }
        Ok(change)
    }
}

impl fmt::Display for ChangeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The key with the secret that the proposal at `proposal` has for `key`.
pub fn secret_key(proposal: &Key, key: &[u8]) -> Result<Key, KeyError> {
    let mut parts = proposal.as_bytes().rsplit(|byte| *byte == b'/');
    Key::new([&secrets_prefix(key)[..], parts.next().unwrap_or_default()].concat())
}

/// The prefix of the secrets that all proposals have for a key.
pub fn secrets_prefix(key: &[u8]) -> Vec<u8> {
    [ProposedChange::PREFIX.as_bytes(), key, STAGED].concat()
}

/// The inverse of [`secret_key`]. `None`: this is no secret of a proposal.
pub fn unstaged(key: &[u8]) -> Option<&[u8]> {
    let name = key.strip_prefix(ProposedChange::PREFIX.as_bytes())?;
    let (name, id) = name.split_last_chunk::<8>()?;
    name.strip_suffix(STAGED)
        .filter(|_| id.iter().all(u8::is_ascii_hexdigit))
}

const STAGED: &[u8] = b"@role:proposal-";

/// A value with its type as JSON: `{"type": "integer", "value": 30}`.
mod stored_value {
    use serde::{Deserializer, Serializer, de::Error as _};

    use super::*;

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type", content = "value", rename_all = "snake_case")]
    enum Stored {
        Text(String),
        Integer(i64),
        Float(f64),
        Boolean(bool),
        Json(String),
        List(Vec<String>),
        /// Base64.
        Bytes(String),
        /// Earlier releases cannot parse it, so nobody approves a secret without seeing that there is one.
        Secret,
    }

    pub(super) fn serialize<S: Serializer>(
        value: &Option<Value>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let stored = value.as_ref().map(|value| match value {
            Value::Text(text) => Stored::Text(text.clone()),
            Value::Integer(number) => Stored::Integer(*number),
            Value::Float(number) => Stored::Float(*number),
            Value::Boolean(flag) => Stored::Boolean(*flag),
            Value::Json(text) => Stored::Json(text.clone()),
            Value::List(items) => Stored::List(items.clone()),
            Value::Bytes(bytes) => Stored::Bytes(BASE64_STANDARD.encode(bytes)),
            Value::Sealed(_) => Stored::Secret,
        });
        stored.serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Value>, D::Error> {
        let stored = Option::<Stored>::deserialize(from)?;
        let value = stored.map(|stored| {
            Ok(match stored {
                Stored::Text(text) => Value::Text(text),
                Stored::Integer(number) => Value::Integer(number),
                Stored::Float(number) => Value::Float(number),
                Stored::Boolean(flag) => Value::Boolean(flag),
                Stored::Json(text) => Value::Json(text),
                Stored::List(items) => Value::List(items),
                Stored::Secret => secret::placeholder(),
                Stored::Bytes(text) => {
                    let bytes = BASE64_STANDARD.decode(text);
                    Value::Bytes(bytes.map_err(D::Error::custom)?.into())
                }
            })
        });
        value.transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposal_that_no_approval_could_apply_is_refused() {
        let check = |keys: Vec<String>| {
            let keys = keys
                .into_iter()
                .map(|key| (Key::new(key).unwrap(), 0, None));
            ProposedChange::new(keys.collect(), String::new()).check_applicable()
        };
        let numbered = |count: usize| (0..count).map(|number| number.to_string()).collect();
        check(numbered(511)).unwrap();
        check(numbered(512)).unwrap_err();
        check(vec!["a".to_owned(); 2]).unwrap_err();
        check(vec!["a@role:rollout".to_owned()]).unwrap_err();
    }
}
