//! What a set remembers after a crash.

use serde::{Deserialize, Serialize};

use super::{EditMemory, Evidence, Rejection, Slot};

/// The part of the state that cannot be found out again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    /// How far the service has got the installed files.
    pub load: Load,
    /// Whether the installed files have a change that may turn out to be bad.
    pub doubt: Doubt,
    /// The slot with the files from just before the last change. Without one, these are the proven files.
    pub previous: Option<Slot>,
    /// The files that have failed, while others are used instead.
    pub rejection: Option<Rejection>,
    /// About the edits of an app.
    pub edits: EditMemory,
}

/// How far the service has got the installed files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Load {
    /// The check and the hook have yet to run.
    #[default]
    Pending,
    /// The service may be stopped for a restart, and may have written over the files.
    Restarting,
    /// The last attempt has failed.
    Failed {
        /// How many there were.
        attempts: u32,
        /// The error.
        why: String,
    },
    /// Nothing is left to do.
    Done(Evidence),
}

/// Whether files have a change that is not proven. A save by the service is no change on its own node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Doubt {
    /// They have none.
    #[default]
    None,
    /// They have one, but the service has not loaded them in the last ten minutes.
    Unproven,
    /// It has, so an end or ill health counts against them.
    OnTrial,
}
