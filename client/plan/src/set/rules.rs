//! What the planner needs of the settings of a set.

use std::time::Duration;

use holdfast_proto::Backoff;

/// The settings of a set.
#[derive(Clone, Debug)]
pub struct Rules {
    /// The name by which services need the set.
    pub name: String,
    /// What its files are.
    pub kind: Kind,
    /// Whether a command checks the files: those of an app in place, and others before they are installed.
    pub has_check: bool,
    /// How the service learns of new files.
    pub hook: Hook,
    /// The service with failover that a restart is meant for. Without one, the executor restarts a unit.
    pub service: Option<usize>,
    /// The unit that the executor can observe and restart.
    pub unit: Option<UnitKind>,
    /// How often to check the health of the service, if there is a check.
    pub health_interval: Option<Duration>,
    /// How long the service may be unhealthy.
    pub start_timeout: Duration,
    /// How often a failing hook is run.
    pub attempts: Option<u32>,
    /// The pauses between these attempts.
    pub backoff: Backoff,
    /// How long the values must be unchanged before files are built from them.
    pub settle: Duration,
    /// How often the disk is compared with the installed files.
    pub inspect: Duration,
}

/// What the files of a set are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// They are made from keys. Local changes are undone.
    Rendered,
    /// They are a certificate with its key.
    Certificate {
        /// Whether the executor can ask the service which certificate it uses.
        has_probe: bool,
    },
    /// They are stored as they are, and may be edited on each node.
    App {
        /// Whether the agent publishes what the service saves.
        captures: bool,
    },
}

/// How a service learns of new files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hook {
    /// It reads them when it starts.
    None,
    /// By a command or a signal, or because it watches them.
    Reload,
    /// It is stopped and started.
    Restart,
}

/// Who decides whether a unit runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnitKind {
    /// It is meant to run on this node.
    Local,
    /// Another program moves it between the nodes. While it is stopped, this node is a spare.
    Clustered,
}

impl Rules {
    pub(crate) fn is_app(&self) -> bool {
        matches!(self.kind, Kind::App { .. })
    }

    pub(crate) fn is_certificate(&self) -> bool {
        matches!(self.kind, Kind::Certificate { .. })
    }

    pub(crate) fn captures(&self) -> bool {
        self.kind == Kind::App { captures: true }
    }

    pub(crate) fn checks_in_place(&self) -> bool {
        self.is_app() && self.has_check
    }

    /// Whether the set itself observes its service.
    pub(crate) fn is_monitored(&self) -> bool {
        self.health_interval.is_some() || self.unit.is_some()
    }

    pub(crate) fn can_restart(&self) -> bool {
        self.service.is_some() || self.unit.is_some()
    }
}
