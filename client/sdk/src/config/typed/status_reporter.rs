//! Reports the status of a configuration to the cluster: after each change, and regularly with its
//! current age.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior},
};

use super::{ConfigError, Shared, layers::Place, loader::ConfigLoader, plain_secrets};
use crate::{
    CacheStatus, Mirror, Origin, Report, ReportItem, ReportState, ReportedOverride, Reporter,
    Rollout, Subject, cache::ReportShare,
};

/// Reports on one configuration.
pub(super) struct StatusReporter<T> {
    pub(super) reporter: Reporter,
    /// Only with an embedded replica.
    pub(super) share: Option<ReportShare>,
    pub(super) subject: Subject,
    pub(super) place: Place,
    /// The key of the schema that this process uses.
    pub(super) schema: Option<String>,
    /// Without reveals, it could not read its plain secrets once they are encrypted.
    pub(super) reveals: bool,
    pub(super) mirror: Mirror,
    pub(super) cache: watch::Receiver<CacheStatus>,
    pub(super) shared: Arc<Shared<T>>,
}

impl<T: Send + Sync> StatusReporter<T> {
    /// Waits until the cluster knows this reader, so that no later save encrypts a value that it reads as plain.
    pub(super) async fn announce(&self) {
        if self.mirror.is_confirmed() {
            self.tell();
            self.reporter.announced().await;
        }
    }

    pub(super) async fn run(mut self) {
        let mut processed = self.shared.processed.subscribe();
        let mut pending = self.shared.pending.subscribe();
        let mut override_problem = self.shared.override_problem.subscribe();
        let mut health = self.shared.health.subscribe();
        // Only the age has changed then, which is sent with the next repetition.
        let mut ticks = tokio::time::interval(AGE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut pending_since = None;
        loop {
            let now = Instant::now();
            pending_since = match *pending.borrow_and_update() {
                0 => None,
                _ => pending_since.or(Some(now)),
            };
            // Most secrets are revealed within a second, so wait that long before reporting a
            // pending state.
            let report_at = pending_since.map(|since: Instant| since + PENDING_DELAY);
            let wake_at = report_at.filter(|at| *at > now);
            if wake_at.is_none() {
                self.tell();
            }
            let changed = tokio::select! {
                changed = processed.changed() => changed,
                changed = pending.changed() => changed,
                changed = override_problem.changed() => changed,
                changed = health.changed() => changed,
                () = others_changed(&mut self.share) => Ok(()),
                _ = ticks.tick() => Ok(()),
                () = sleep_until(wake_at) => Ok(()),
            };
            if changed.is_err() {
                return;
            }
        }
    }

    fn tell(&self) {
        self.reporter.tell(match &self.share {
            Some(share) => share.record(self.report()),
            None => self.report(),
        });
    }

    fn report(&self) -> Report {
        let loaded = self.shared.loaded.load_full();
        let revision = loaded.revision;
        let problem = self.mirror.failure();
        let problem = problem.or_else(|| self.shared.override_problem.borrow().clone());
        let problem = problem.or_else(|| self.cache.borrow().problem.clone());
        let rejected = self.shared.rejected.lock().clone();
        let pending = *self.shared.pending.borrow();
        let report = match (rejected, pending) {
            (_, offered @ 1..) => Report {
                state: ReportState::Pending,
                offered,
                detail: "a secret is being revealed".to_owned(),
                ..Report::applied(self.subject.clone(), revision)
            },
            (Some(rejected), 0) => Report::rejected(
                self.subject.clone(),
                revision,
                rejected.revision,
                rejected.error,
            ),
            (None, 0) => Report {
                detail: problem.unwrap_or_default(),
                ..Report::applied(self.subject.clone(), revision)
            },
        };
        let age = self.shared.age(&self.mirror);
        Report {
            age: (age != Duration::MAX).then_some(age),
            offline: self.mirror.origin() == Origin::Disk,
            items: self.items(),
            override_in_use: loaded.active_override.as_ref().map(|active_override| {
                ReportedOverride {
                    signer: active_override.signer().to_owned(),
                    expires: active_override.expires(),
                    reason: active_override.reason().to_owned(),
                }
            }),
            ..with_place(report, &self.place)
        }
    }
}

impl<T> StatusReporter<T> {
    /// The schema, the service's own health and its plain secrets, which servers of every version store as items.
    fn items(&self) -> Vec<ReportItem> {
        let schema = self.schema.as_deref().map(schema_item);
        let health = self.shared.health.borrow().items();
        let rollouts = ReportItem {
            name: Rollout::ITEM.to_owned(),
            ..ReportItem::default()
        };
        let all = schema.into_iter().chain(health).chain([rollouts]);
        let loaded = self.shared.loaded.load();
        let plain_secrets = plain_secrets::items(&loaded.plain_secrets);
        all.chain(plain_secrets.filter(|_| self.reveals)).collect()
    }
}

/// The report of a service that did not start because of its configuration. `schema` is the key of its schema.
pub(super) fn rejection<T>(
    loader: &ConfigLoader<T>,
    offered: u64,
    error: &ConfigError,
    schema: Option<&str>,
) -> Report {
    let subject = Subject::config(&loader.prefix);
    Report {
        items: Vec::from_iter(schema.map(schema_item)),
        ..with_place(Report::rejected(subject, 0, offered, error), &loader.place)
    }
}

/// Waits briefly for the delivery, since the process may exit.
pub(super) async fn report_rejected(
    reporter: &Reporter,
    share: Option<&ReportShare>,
    report: Report,
) {
    reporter.tell(match share {
        Some(share) => share.unless_outranked(report),
        None => report,
    });
    reporter.sent(FINAL_REPORT_TIMEOUT).await;
}

fn schema_item(key: &str) -> ReportItem {
    ReportItem {
        name: key.to_owned(),
        ..ReportItem::default()
    }
}

fn with_place(report: Report, place: &Place) -> Report {
    Report {
        node: place.selector.node.clone(),
        roles: place.selector.roles.clone(),
        ..report
    }
}

/// Waits for a change of the replica's rejections, or forever without a replica.
async fn others_changed(share: &mut Option<ReportShare>) {
    match share {
        Some(share) => share.changed().await,
        None => std::future::pending().await,
    }
}

/// Waits until a time, or forever if there is none.
async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

const PENDING_DELAY: Duration = Duration::from_secs(1);
const AGE_INTERVAL: Duration = Duration::from_secs(10);
const FINAL_REPORT_TIMEOUT: Duration = Duration::from_secs(3);
