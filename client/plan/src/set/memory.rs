//! What a set remembers after a crash.

use serde::{Deserialize, Serialize};

use super::{Digest, EditMemory, Evidence, Label, Search, Slot};

/// The part of the state that cannot be found out again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    /// How far the service has got the installed files.
    pub load: Load,
    /// Whether the service has yet to be healthy for ten minutes since the last change. A save is no change.
    pub has_recent_change: bool,
    /// The slots of the shelf, from the newest state to the oldest.
    pub kept: Vec<(Slot, Label)>,
    /// The newest published files, and those before them. Going back to any others takes more than the last change.
    pub last_stored: [Option<Digest>; 2],
    /// The revision of the last [secret](super::Files::secret) that has worked, or 0.
    pub worked_secret: u64,
    /// Which files have failed, and which are used instead.
    pub search: Search,
    /// Who has made the edits of an app, and whether some are set aside.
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
