//! The status of each set. Contains no values and no secrets.

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use holdfast_app::Loaded;
pub(crate) use holdfast_plan::set::Health as ServiceHealth;
use holdfast_plan::set::StepBack;
use tokio::sync::watch;

use crate::certificate::CertificateSummary;

/// The status of all sets, by name.
pub(crate) type Sets = BTreeMap<String, SetStatus>;

/// Distributes the status of sets to everything that reports it.
#[derive(Clone, Debug)]
pub(crate) struct Statuses {
    sets: Arc<watch::Sender<Sets>>,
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
    /// Why the latest repetition of its probe has failed.
    pub(crate) probe_failure: Option<String>,
    /// Whether some installed files are older than `revision`, because their new content cannot be built.
    pub(crate) is_incomplete: bool,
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
    /// Whether a search has yet to decide if the newest files are the cause of `problem`.
    pub(crate) is_searching: bool,
    /// How far it has gone back, because the newest files have failed.
    pub(crate) step_back: Option<StepBack>,
    /// The revision of the proven files, or 0.
    pub(crate) proven: u64,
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
    pub(crate) app: Option<AppStatus>,
}

/// What `kvctl app` needs to know of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AppStatus {
    pub(crate) loaded: Loaded,
    /// Whether no files are proven, and only a restart can change that.
    pub(crate) lacks_proof: bool,
    /// Whether a save waits to be published.
    pub(crate) has_pending_save: bool,
    /// When the newest conflict arose that is not resolved.
    pub(crate) conflict_at: Option<std::time::SystemTime>,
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

impl Statuses {
    pub(crate) fn new() -> Self {
        Self {
            sets: Arc::default(),
        }
    }

    /// Receives the status of all sets when it changes.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Sets> {
        self.sets.subscribe()
    }

    /// Updates the status of a set, and notifies subscribers if it has changed. Returns the one before.
    pub(crate) fn publish(&self, set: &str, status: SetStatus) -> Option<SetStatus> {
        let mut before = None;
        self.sets.send_if_modified(|sets| {
            let has_changed = sets.get(set) != Some(&status);
            before = sets.insert(set.to_owned(), status);
            has_changed
        });
        before
    }
}
