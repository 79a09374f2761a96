//! The status of each set. Contains no values and no secrets.

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use super::Usage;
use crate::{certificate::CertificateSummary, values::Extent};

/// The status of all sets, by name.
pub(crate) type Sets = BTreeMap<String, SetStatus>;

/// Distributes the status of sets to everything that reports it.
#[derive(Clone, Debug)]
pub(crate) struct Statuses {
    sets: Arc<watch::Sender<Sets>>,
    /// For each set that services need: whether each of them runs here.
    users: Arc<watch::Sender<BTreeMap<String, BTreeMap<String, bool>>>>,
    progress: Arc<Mutex<BTreeMap<String, Progress>>>,
}

/// How far a set follows the cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The keys that it was last built from; `None` until then. Its status says whether that has worked.
    pub(crate) extents: Option<Vec<Extent>>,
    /// Set while it is being built, checked and installed.
    pub(crate) busy_since: Option<Instant>,
    /// The revision of the last files that have worked on this node; 0: none.
    pub(crate) worked: u64,
    /// The digest of their templates.
    pub(crate) templates: Option<String>,
    /// Whether the installed files are others than the last good ones, to which it could return.
    pub(crate) is_untried: bool,
    /// The revision with which its service has failed, while that is healthy with the last good files; or 0.
    pub(crate) rejected: u64,
    /// How often other files have replaced some that had failed.
    pub(crate) corrections: u64,
    /// While it has a problem: whether it has a last good state that it may use.
    pub(crate) has_fallback: bool,
    /// Whether it publishes the changes that its service makes.
    pub(crate) captures: bool,
    pub(crate) usage: Arc<Usage>,
}

/// The status of a set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SetStatus {
    /// The prefixes from which it is built.
    pub(crate) prefixes: Vec<String>,
    /// The installed revision, or 0.
    pub(crate) revision: u64,
    /// A newer revision that could not be installed because of `problem`, or 0.
    pub(crate) offered: u64,
    /// Hash of the installed files, from which secrets cannot be guessed. Empty if nothing is installed.
    pub(crate) digest: String,
    /// The installed files.
    pub(crate) files: Vec<FileStatus>,
    pub(crate) hook: HookStatus,
    /// For a set with a certificate.
    pub(crate) certificate: Option<CertificateStatus>,
    /// When the cluster last confirmed the values; `None` if it never did.
    pub(crate) confirmed: Option<Instant>,
    /// Whether the values come from the cache because no server has responded yet.
    pub(crate) is_offline: bool,
    /// Why the set is not up to date.
    pub(crate) problem: Option<String>,
    /// Whether files are changed or missing, and cannot be restored because of `problem`.
    pub(crate) is_damaged: bool,
    /// Whether the hook has succeeded with the files that stay because of `problem`, if only before a reboot.
    pub(crate) has_working_fallback: bool,
    /// Whether the newest files are known not to work, and are not merely held up.
    pub(crate) has_failed: bool,
    /// The node that installs a new certificate first.
    pub(crate) waits_for: Option<String>,
    /// Installations since the agent started.
    pub(crate) installs: u64,
    /// How often installed files were found changed since the agent started.
    pub(crate) drifts: u64,
    /// The last change that was found.
    pub(crate) last_drift: Option<String>,
    /// What needs a person, although the set is installed.
    pub(crate) notes: Vec<String>,
    /// `None`: the set has no check.
    pub(crate) health: Option<ServiceHealth>,
    /// Whether it is for services that do not run on this node now. Its hook, probe and health check then do not run.
    pub(crate) is_standby: bool,
}

/// Whether the service of a set works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ServiceHealth {
    /// No check has ended that began with the installed files, after their hook.
    Unchecked,
    Healthy,
    Unhealthy(String),
    /// Like `Unchecked`, and the last check before has failed.
    WasUnhealthy(String),
}

impl ServiceHealth {
    /// What is known after the service has got other files.
    fn outdated(self) -> Self {
        match self {
            Self::Unchecked | Self::Healthy => Self::Unchecked,
            Self::Unhealthy(why) | Self::WasUnhealthy(why) => Self::WasUnhealthy(why),
        }
    }
}

impl SetStatus {
    /// What the service runs with. A check counts only if this is the same at its start and its end.
    pub(crate) fn generation(&self) -> (String, bool) {
        (
            self.digest.clone(),
            self.hook == HookStatus::Pending || self.is_standby,
        )
    }
}

/// An installed file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileStatus {
    pub(crate) path: String,
    pub(crate) digest: String,
}

/// A certificate that belongs on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertificateStatus {
    pub(crate) installed: Option<CertificateSummary>,
    /// The address of the service that was probed, and the certificate that it used.
    pub(crate) served: Option<(String, CertificateSummary)>,
}

/// The result of the hook for the installed set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum HookStatus {
    /// The set has no hook.
    #[default]
    None,
    /// The hook has not run yet.
    Pending,
    Succeeded,
    /// The last attempt failed. The hook is retried unless `gave_up`.
    Failed {
        attempts: u32,
        why: String,
        gave_up: bool,
    },
}

impl HookStatus {
    /// How a success is reported to the fleet.
    pub(crate) const SUCCEEDED: &str = "succeeded";
    /// What a standby reports instead.
    pub(crate) const STANDBY: &str = holdfast_model::rollout::STANDBY;
}

impl Statuses {
    pub(crate) fn new() -> Self {
        Self {
            sets: Arc::default(),
            users: Arc::default(),
            progress: Arc::default(),
        }
    }

    /// Notes whether a service that needs these sets runs on this node.
    pub(crate) fn publish_use(&self, service: &str, needs: &[String], runs_here: bool) {
        for set in needs {
            self.users.send_modify(|users| {
                users
                    .entry(set.clone())
                    .or_default()
                    .insert(service.to_owned(), runs_here);
            });
            self.sets.send_modify(|sets| {
                if let Some(status) = sets
                    .get_mut(set)
                    .filter(|status| status.is_standby != self.is_standby(set))
                {
                    status.is_standby = !status.is_standby;
                    status.health = status.health.as_ref().map(|_| ServiceHealth::Unchecked);
                }
            });
        }
    }

    /// Notes whether the service of a set runs here, if something else than the agent starts it.
    #[cfg(windows)]
    pub(crate) fn publish_outside_use(&self, set: &str, runs_here: bool) {
        if self.is_standby(set) == runs_here {
            self.publish_use(OUTSIDE, &[set.to_owned()], runs_here);
        }
    }

    /// Whether a service of the agent needs a set.
    pub(crate) fn is_needed(&self, set: &str) -> bool {
        let users = self.users.borrow();
        users
            .get(set)
            .is_some_and(|users| !users.contains_key(OUTSIDE))
    }

    /// See [`SetStatus::is_standby`].
    pub(crate) fn is_standby(&self, set: &str) -> bool {
        let users = self.users.borrow();
        users
            .get(set)
            .is_some_and(|users| !users.values().any(|runs_here| *runs_here))
    }

    /// Waits until a set is a standby, or is none.
    pub(crate) async fn standby(&self, set: &str, is_so: bool) {
        let mut users = self.users.subscribe();
        while self.is_standby(set) != is_so && users.changed().await.is_ok() {}
    }

    pub(crate) fn publish_progress(&self, set: &str, change: impl FnOnce(&mut Progress)) {
        change(self.progress.lock().entry(set.to_owned()).or_default());
    }

    pub(crate) fn progress(&self, set: &str) -> Progress {
        self.progress
            .lock()
            .entry(set.to_owned())
            .or_default()
            .clone()
    }

    /// Receives the status of all sets when it changes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Sets> {
        self.sets.subscribe()
    }

    /// Updates the health of a set's service, and notifies subscribers if it has changed.
    pub(crate) fn publish_health(
        &self,
        set: &str,
        health: ServiceHealth,
        checked: &(String, bool),
    ) {
        self.sets.send_if_modified(|sets| {
            // Without a status there is nothing to report yet.
            let Some(status) = sets.get_mut(set) else {
                return false;
            };
            let is_current = status.generation() == *checked && status.hook != HookStatus::Pending;
            let health = if is_current {
                health
            } else {
                health.outdated()
            };
            let has_changed = status.health.as_ref() != Some(&health);
            status.health = Some(health);
            has_changed
        });
    }

    /// Updates the status of a set except for its health, and notifies subscribers if it has changed.
    pub(crate) fn publish(&self, set: &str, mut status: SetStatus) {
        self.sets.send_if_modified(|sets| {
            status.is_standby = self.is_standby(set);
            status.health =
                sets.get(set)
                    .and_then(|known| match known.generation() == status.generation() {
                        true => known.health.clone(),
                        false => known.health.clone().map(ServiceHealth::outdated),
                    });
            let has_changed = sets.get(set) != Some(&status);
            if has_changed {
                sets.insert(set.to_owned(), status);
            }
            has_changed
        });
    }
}

/// No service has this name.
const OUTSIDE: &str = "";
