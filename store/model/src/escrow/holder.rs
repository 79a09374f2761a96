//! The record of a machine: what each of its copies has last said.

use holdfast_proto::Value;
use serde::{Deserialize, Serialize};

/// The value of `holdfast/escrow/MACHINE`, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineRecord {
    /// The host names that it has had, the latest first.
    pub hosts: Vec<String>,
    pub(super) holders: Vec<Holder>,
}

/// A host and the secret that it uses. Several holders of one name are copies of the machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Holder {
    pub(super) name: String,
    /// Empty for a holder that follows from markers, because its agent or script does not check in.
    pub(super) host: String,
    pub(super) hardware: String,
    /// Empty: it has not put a secret to use yet.
    pub(super) id: String,
    /// The revision of that secret. A secret that was written again may have another value.
    pub(super) deposited: u64,
    /// Whether the secret is on its disk. `None`: it cannot look.
    pub(super) is_present: Option<bool>,
    pub(super) confirmed_ms: u64,
    pub(super) heard: Heard,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) problem: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<Next>,
}

/// A point in the cluster's history. Revisions order it across a restore, and times across a revert.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heard {
    /// The revision of the store.
    pub revision: u64,
    /// Cluster time.
    pub at_ms: u64,
}

/// A secret that waits for a backup. The machine's pad turns `masked` back into it after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Next {
    pub(super) id: String,
    /// Base64.
    pub(super) masked: String,
}

impl MachineRecord {
    /// Any other value counts as an empty record, which the next check-in replaces.
    pub fn read(value: &Value) -> Self {
        let parsed = value.as_str().map(serde_json::from_str);
        parsed.and_then(Result::ok).unwrap_or_default()
    }

    /// The value to store.
    pub fn to_value(&self) -> Value {
        let text = serde_json::to_string(self).expect("a record has only texts and numbers");
        Value::from(text)
    }
}

impl Heard {
    pub(super) fn is_before(self, other: Self) -> bool {
        self.revision < other.revision || self.at_ms < other.at_ms
    }
}
