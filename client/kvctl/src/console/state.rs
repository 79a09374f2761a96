//! What the requests of one person share. A served console has one of these for each session.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use holdfast_app::{AppName, Manifest};
use holdfast_client::{
    Capability, Client, Key, KeyRange,
    formats::{ImportPlan, Wanted},
};
use maud::Html;
use parking_lot::Mutex;

use super::{
    monitor::Monitor,
    operator::{Operator, section_of},
    pending::Pending,
    progress::Progress,
};
use crate::error::CommandError;

/// An import that waits for its confirmation.
pub(super) struct DryRun {
    pub(super) prefix: String,
    pub(super) wanted: Wanted,
    /// What the operator has seen, without the choices about secrets.
    pub(super) plan: ImportPlan,
}

/// The names of an app's files at one revision, or why they cannot be read.
pub(super) struct ListedFiles {
    pub(super) written: u64,
    pub(super) manifest: Result<Manifest, String>,
}

pub(super) struct Console {
    pub(super) client: Client,
    pub(super) monitor: Mutex<Monitor>,
    pub(super) operator: Mutex<Operator>,
    /// Results of actions, for the page that follows the redirect.
    pub(super) results: Pending<Html>,
    /// Actions that have outlasted their requests.
    pub(super) running: Pending<Progress>,
    /// Listing the files of an app is a reveal, and the audit log would record each refresh.
    pub(super) listed_files: Mutex<BTreeMap<AppName, Arc<ListedFiles>>>,
    /// Imports that the operator has seen and may confirm.
    pub(super) dry_runs: Pending<DryRun>,
    /// `None` in a console on loopback.
    pub(super) session_end: Option<SystemTime>,
    /// Whether the person's groups are recent enough for a reveal. Always true on loopback.
    pub(super) is_confirmed: AtomicBool,
    operator_asked: Mutex<Instant>,
}

impl Console {
    /// Succeeds if any node responds.
    pub(super) async fn connect(
        client: Client,
        session_end: Option<SystemTime>,
    ) -> Result<Self, CommandError> {
        let health = client.cluster().health().await?;
        let has_quorum = health.status.has_quorum();
        let console = Self {
            // Its pages ask for the remarks before they write.
            client: client.encrypting_overrides().with_remarks(drop),
            monitor: Mutex::new(Monitor::new(health)),
            operator: Mutex::default(),
            results: Pending::new(),
            running: Pending::new(),
            listed_files: Mutex::default(),
            dry_runs: Pending::new(),
            session_end,
            is_confirmed: AtomicBool::new(true),
            operator_asked: Mutex::new(Instant::now()),
        };
        if has_quorum || session_end.is_some() {
            console.refresh_operator().await;
        }
        Ok(console)
    }

    /// The first page after the sign-in. In a console that has started without a quorum, it is one that needs none.
    pub(super) fn home(&self) -> &'static str {
        let has_apps = !self.monitor.lock().health.assessments.is_empty();
        let operator = self.operator.lock();
        let mut pages = operator.sections.iter().map(|(page, _)| *page);
        let first = pages.find(|page| has_apps || *page != "apps");
        first
            .filter(|_| !operator.identity.is_empty())
            .unwrap_or("overview")
    }

    /// The names of an app's files are the only secret that a page contains.
    pub(super) fn may_list_files(&self) -> bool {
        self.is_confirmed.load(Ordering::Relaxed)
    }

    /// Polls the cluster's health and the operator's capabilities. Never returns.
    pub(super) async fn keep_current(&self) {
        let health = async {
            loop {
                tokio::time::sleep(HEALTH_INTERVAL).await;
                self.refresh_health().await;
            }
        };
        let operator = async {
            loop {
                tokio::time::sleep(OPERATOR_INTERVAL).await;
                self.refresh_operator().await;
            }
        };
        futures::future::join(health, operator).await;
    }

    /// Instead of [`Self::keep_current`], so that idle sessions cause no requests.
    pub(super) async fn refresh_for(self: &Arc<Self>, page: &str) {
        let shows_health = matches!(section_of(page), "" | "overview" | "apps" | "audit");
        let needs_health = shows_health || self.monitor.lock().has_no_role();
        if needs_health && self.monitor.lock().received.elapsed() > HEALTH_INTERVAL / 2 {
            self.refresh_health().await;
        }
        let mut asked = self.operator_asked.lock();
        if asked.elapsed() > OPERATOR_INTERVAL {
            *asked = Instant::now();
            let console = Arc::clone(self);
            tokio::spawn(async move { console.refresh_operator().await });
        }
    }

    pub(super) async fn refresh_health(&self) {
        let asked = Instant::now();
        let health = self.client.cluster().health().await;
        let mut monitor = self.monitor.lock();
        // Several pages may have asked at once. Two answers of the same moment give no rate.
        if asked >= monitor.received {
            monitor.record(health);
        }
    }

    /// Keeps the previous answer if the cluster gives none.
    pub(super) async fn refresh_operator(&self) {
        if let Ok(operator) = Operator::ask(self).await {
            *self.operator.lock() = operator;
        }
    }

    /// Whether the operator has a capability for a key. Unlike a refused call, asking leaves no audit record.
    pub(super) async fn may(
        &self,
        capability: Capability,
        key: &Key,
    ) -> Result<bool, CommandError> {
        self.may_in(capability, KeyRange::single(key)).await
    }

    /// Whether the operator has a capability for all keys with a prefix.
    pub(super) async fn may_below(
        &self,
        capability: Capability,
        prefix: &[u8],
    ) -> Result<bool, CommandError> {
        self.may_in(capability, KeyRange::prefix(prefix)).await
    }

    /// Whether the operator has a capability for any key with a prefix.
    pub(super) async fn may_somewhere(
        &self,
        capability: Capability,
        prefix: &[u8],
    ) -> Result<bool, CommandError> {
        Ok(!self.allowed(capability, prefix).await?.is_empty())
    }

    /// The parts of a prefix in which the operator has a capability.
    pub(super) async fn allowed(
        &self,
        capability: Capability,
        prefix: &[u8],
    ) -> Result<Vec<KeyRange>, CommandError> {
        let range = KeyRange::prefix(prefix);
        Ok(self.client.access().allowed(capability, range).await?)
    }

    /// Those of the [allowed](Self::allowed) parts that are prefixes themselves.
    pub(super) async fn allowed_prefixes(
        &self,
        capability: Capability,
        prefix: &[u8],
    ) -> Result<Vec<Vec<u8>>, CommandError> {
        let parts = self.allowed(capability, prefix).await?.into_iter();
        let whole = parts.filter(|part| *part == KeyRange::prefix(part.start().clone()));
        Ok(whole.map(|part| part.start().to_vec()).collect())
    }

    async fn may_in(&self, capability: Capability, range: KeyRange) -> Result<bool, CommandError> {
        Ok(self
            .client
            .access()
            .can("", capability, Some(range))
            .await?
            .allowed)
    }
}

const HEALTH_INTERVAL: Duration = Duration::from_secs(2);
const OPERATOR_INTERVAL: Duration = Duration::from_secs(10);
