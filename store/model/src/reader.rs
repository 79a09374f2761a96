//! The readers of a key, and whether each has loaded a revision of it.

use serde::{Deserialize, Serialize};

/// A service, a set of files or a command that reports on a prefix of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reader {
    /// Its identity and instance, for people. `None`: the caller may not list it.
    pub name: Option<String>,
    /// How far it has come with the revision.
    pub progress: Progress,
    /// Whether it counts.
    pub presence: Presence,
    /// Since when its report has been as it is, in ms of cluster time.
    pub since_ms: u64,
}

/// How far a reader has come with a revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// It has not loaded it, or has gone back.
    Pending,
    /// It has rejected it.
    Rejected,
    /// It has the value and has run its hook, but has no health check or probe.
    Loaded,
    /// It has also passed its health check or probe.
    Healthy,
}

/// What is known of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    /// It reports.
    Reporting,
    /// Its last report is older than three minutes, but not older than a week.
    Silent,
    /// Its identity is revoked, so it cannot load anything.
    Revoked,
}

impl Reader {
    /// Whether an older value must go on working because of it.
    pub fn is_awaited(&self) -> bool {
        let has_loaded = matches!(self.progress, Progress::Loaded | Progress::Healthy);
        self.presence != Presence::Revoked && !has_loaded
    }
}
