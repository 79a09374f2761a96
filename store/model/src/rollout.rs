//! Rollouts: new values reach a few instances of a service first, and are reverted if these do not work with them.
//!
//! While `billing/timeout` is rolled out, its new value is in `billing/timeout@role:rollout`, and
//! `billing/_rollout@role:rollout` lists the instances that use it. Clients without this feature know no role of that name
//! and keep the present value until the rollout ends. The progress is in `rollouts/billing`; the leader advances it.

mod plan;
mod rules;
mod step;

use std::collections::BTreeMap;

pub use holdfast_proto::overrides::unstaged;
use holdfast_proto::{Key, KeyError, overrides::STAGED};
use serde::{Deserialize, Serialize};

use crate::{format, report::ItemKind};

pub use self::{
    plan::NewValue,
    rules::Transition,
    step::{RolloutStep, RolloutStepError},
};

/// The progress of a rollout. There is one for each prefix; a new one replaces the record of the previous one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rollout {
    /// The prefix of the configuration, as the services name it.
    pub prefix: String,
    /// How many instances use the new values, step by step.
    pub steps: Vec<RolloutStep>,
    /// How long the instances of a step must work with the new values before the next one begins, in ms.
    pub wait_ms: u64,
    /// Whether the rollout is running, is paused or has ended.
    pub state: RolloutState,
    /// The number of steps that have begun.
    pub step: usize,
    /// The instances with the new values, by their names in the fleet.
    #[serde(default)]
    pub instances: Vec<String>,
    /// Why the rollout was reverted. Empty if it was not.
    #[serde(default)]
    pub reason: String,
    /// When the latest step began or its instances were asked to report again, in cluster time (ms).
    #[serde(default)]
    pub step_began_ms: u64,
    /// Since when all instances of the latest step work with the new values, in cluster time (ms); 0: not yet.
    #[serde(default)]
    pub working_since_ms: u64,
    /// The keys that the rollout changes, with their revisions before it; 0 if the key did not exist.
    pub keys: BTreeMap<String, u64>,
    /// The comment for the history.
    #[serde(default)]
    pub note: String,
    /// Whether the rollout writes its values even if a schema refuses them. `None` if a program of 0.2.2 or earlier wrote
    /// the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignores_schemas: Option<bool>,
}

/// The state of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RolloutState {
    /// The next step begins as soon as the present one has worked for long enough.
    Running,
    /// No further step begins. Problems still revert the rollout.
    Paused,
    /// All instances use the new values, which replaced the previous ones.
    Finished,
    /// All instances use the previous values again.
    Reverted,
}

impl RolloutState {
    /// Returns the state as a word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Finished => "finished",
            Self::Reverted => "reverted",
        }
    }

    /// Whether some instances may use the new values.
    pub fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Paused)
    }
}

impl Rollout {
    /// The prefix of the keys that hold the records of rollouts.
    pub const PREFIX: &'static str = "rollouts/";
    /// The name of the item in reports with which a client says that it supports rollouts.
    #[doc(hidden)]
    pub const ITEM: &'static str = ItemKind::Rollouts.name();

    /// Parses the stored record of a rollout.
    pub fn from_json(json: &str) -> Result<Self, serde_json::Error> {
        format::read(json)
    }

    pub(crate) fn to_json(&self) -> String {
        format::write(self)
    }
}

/// The key of the record for a prefix.
pub fn record_key(prefix: &str) -> Result<Key, KeyError> {
    let name = match prefix.trim_end_matches('/') {
        "" => "all",
        name => name,
    };
    Key::new(format!("{}{name}", Rollout::PREFIX))
}

/// The key with the names of the selected instances.
pub fn instances_key(prefix: &str) -> String {
    staged_key(&format!("{prefix}{INSTANCES_FIELD}"))
}

/// The key with the new value of a key.
pub fn staged_key(key: &str) -> String {
    format!("{key}{STAGED}")
}

/// The role whose values the selected instances use.
pub const ROLE: &str = "rollout";
/// The field with the names of the selected instances.
pub const INSTANCES_FIELD: &str = "_rollout";
/// An instance that has not reported for this time, in ms, has ended. Reports are repeated every minute.
pub const SILENT_MS: u64 = holdfast_proto::limits::FLEET_REPEAT_MS * 3 / 2;
