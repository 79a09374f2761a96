//! The readers of a key, and whether each has loaded a revision of it.

#[cfg(test)]
mod tests;
mod uptake;

use holdfast_proto::v1::{FleetPresence, FleetProgress, FleetReader};
use serde::{Deserialize, Serialize};

pub use self::uptake::{Evidence, Uptake};

/// A service, a set of files or a command that reports on a prefix of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reader {
    /// Its identity and instance, for people. `None`: the caller may not list it.
    pub name: Option<String>,
    /// How far it has come with the revision.
    pub progress: Progress,
    /// Whether it counts.
    pub presence: Presence,
    /// Since when its report has been as it is, apart from later revisions, in ms of cluster time.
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
        self.presence != Presence::Revoked && !self.progress.has_loaded()
    }
}

impl Progress {
    /// Whether the reader no longer needs an older value.
    pub fn has_loaded(self) -> bool {
        matches!(self, Self::Loaded | Self::Healthy)
    }
}

/// Without its entry.
impl From<Reader> for FleetReader {
    fn from(reader: Reader) -> Self {
        Self {
            entry: None,
            name: reader.name.unwrap_or_default(),
            progress: FleetProgress::from(reader.progress).into(),
            presence: FleetPresence::from(reader.presence).into(),
            since_ms: reader.since_ms,
        }
    }
}

impl From<&FleetReader> for Reader {
    fn from(wire: &FleetReader) -> Self {
        Self {
            name: (!wire.name.is_empty()).then(|| wire.name.clone()),
            progress: wire.progress().into(),
            presence: wire.presence().into(),
            since_ms: wire.since_ms,
        }
    }
}

impl From<Progress> for FleetProgress {
    fn from(other: Progress) -> Self {
        match other {
            Progress::Pending => Self::Pending,
            Progress::Rejected => Self::Rejected,
            Progress::Loaded => Self::Loaded,
            Progress::Healthy => Self::Healthy,
        }
    }
}

impl From<FleetProgress> for Progress {
    fn from(other: FleetProgress) -> Self {
        match other {
            FleetProgress::Pending => Self::Pending,
            FleetProgress::Rejected => Self::Rejected,
            FleetProgress::Loaded => Self::Loaded,
            FleetProgress::Healthy => Self::Healthy,
        }
    }
}

impl From<Presence> for FleetPresence {
    fn from(other: Presence) -> Self {
        match other {
            Presence::Reporting => Self::Reporting,
            Presence::Silent => Self::Silent,
            Presence::Revoked => Self::Revoked,
        }
    }
}

impl From<FleetPresence> for Presence {
    fn from(other: FleetPresence) -> Self {
        match other {
            FleetPresence::Reporting => Self::Reporting,
            FleetPresence::Silent => Self::Silent,
            FleetPresence::Revoked => Self::Revoked,
        }
    }
}
