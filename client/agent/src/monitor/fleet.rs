//! Reports the installed sets of this node to the cluster, where `kvctl fleet` shows them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_client::{Client, Place, Report, ReportItem, Reporter, Subject, default_instance};
use holdfast_model::report::ItemKind;
use holdfast_plan::set::StepBack;
use holdfast_proto::limits;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::status::{AppStatus, HookStatus, ServiceHealth, SetStatus, Sets};
use crate::certificate::CertificateSummary;

/// Reports every change of a status, until it is dropped.
pub(crate) struct FleetReporting {
    reporter: Reporter,
    place: Place,
    sets: watch::Receiver<Sets>,
    task: AbortOnDropHandle<()>,
}

impl FleetReporting {
    pub(crate) fn start(client: &Client, place: Place, sets: watch::Receiver<Sets>) -> Self {
        let reporter = client.reporter(default_instance(place.node_name()));
        let task = tokio::spawn(follow(reporter.clone(), place.clone(), sets.clone()));
        Self {
            reporter,
            place,
            sets,
            task: AbortOnDropHandle::new(task),
        }
    }

    /// Says that nothing watches the apps any more, if the cluster answers in time.
    pub(crate) async fn report_stop(self) {
        self.task.abort();
        let _ = self.task.await;
        let mut apps = self.sets.borrow().clone();
        apps.retain(|_, status| status.app.is_some());
        for (name, status) in &apps {
            let mut last = report(name, status, &self.place);
            last.items
                .insert(0, item(ItemKind::Stopped, "the agent has stopped"));
            self.reporter.tell(last);
        }
        if !apps.is_empty() {
            self.reporter.sent(LAST_REPORT_TIMEOUT).await;
        }
    }
}

async fn follow(reporter: Reporter, place: Place, mut sets: watch::Receiver<Sets>) {
    let mut reported = Sets::new();
    loop {
        let now = sets.borrow_and_update().clone();
        for (name, status) in &now {
            if reported.get(name) != Some(status) {
                reporter.tell(report(name, status, &place));
            }
        }
        reported = now;
        if sets.changed().await.is_err() {
            return;
        }
    }
}

fn report(name: &str, status: &SetStatus, place: &Place) -> Report {
    let prefix = status.prefixes.first().map_or("", String::as_str);
    let subject = Subject::set(name, prefix);
    let mut report = match (&status.problem, &status.waits_for) {
        (None, None) => Report::applied(subject, status.revision),
        (None, Some(node)) => {
            let why = format!("a new certificate is installed on {node} first");
            Report::pending(subject, status.revision, status.offered, why)
        }
        (Some(why), _) => {
            let consequence = match status.is_damaged {
                _ if status.files.is_empty() => "; no files are installed",
                true => "; its files are missing or changed",
                false => "",
            };
            let why = format!("{why}{consequence}");
            Report::rejected(subject, status.revision, status.offered, why)
        }
    };
    report.age = status.confirmed.map(|confirmed| confirmed.elapsed());
    report.offline = status.is_offline;
    report.node = place.node_name().map(str::to_owned);
    report.roles = place.roles().to_vec();
    let files = status.files.iter().map(|file| ReportItem {
        name: file.path.clone(),
        digest: hex::decode(&file.digest).unwrap_or_default(),
        ..ReportItem::default()
    });
    report.items = prefix_items(&status.prefixes).chain(files).collect();
    let certificate = status.certificate.as_ref();
    if let Some(installed) = certificate.and_then(|certificate| certificate.installed.as_ref()) {
        report.items.insert(0, certificate_item(installed));
        if let Some(newest) = installed.decrypts.last() {
            // A service may read its keys only when the hook tells it to.
            let is_loaded = status.is_standby
                || matches!(status.hook, HookStatus::None | HookStatus::Succeeded);
            let item = ReportItem {
                name: ItemKind::Decrypts.name().to_owned(),
                digest: hex::decode(newest)
                    .ok()
                    .filter(|_| is_loaded)
                    .unwrap_or_default(),
                ..ReportItem::default()
            };
            report.items.insert(0, item);
        }
    } else if certificate.is_some() && status.problem.is_none() && reads_private_key(status) {
        // This report may replace the announcement of the first installation.
        report.items.insert(0, ItemKind::Decrypts.into());
    }
    if let Some(served) = served_item(status).filter(|_| !status.is_standby) {
        report.items.insert(0, served);
    }
    let notes = status.notes.iter().map(|note| item(ItemKind::Note, note));
    report
        .items
        .splice(..0, notes.chain(status.app.iter().flat_map(app_items)));
    // First in the list, because a long list of files is truncated.
    report.items.insert(0, ItemKind::Rollouts.into());
    if status.has_working_fallback {
        report.items.insert(
            0,
            item(
                ItemKind::Fallback,
                "the hook has succeeded with the last good files",
            ),
        );
    }
    if status.is_searching {
        let result = "the agent tries which files work, so the stored ones may still be good";
        report.items.insert(0, item(ItemKind::Search, result));
    }
    if cfg!(windows) {
        let failed = status.step_back.map(|step| match step {
            StepBack::First => item(ItemKind::Failed, "the newest files do not work"),
            StepBack::Unconfirmed => ItemKind::FailedOnce.into(),
            StepBack::Second => ItemKind::FailedTwoSteps.into(),
        });
        let proven = item(ItemKind::Proven, &status.proven.to_string());
        report.items.splice(
            ..0,
            failed
                .into_iter()
                .chain([proven, item(ItemKind::Proof, "by a start")]),
        );
    }
    if status.is_incomplete {
        report.items.insert(0, ItemKind::Incomplete.into());
    }
    if let Some(health) = status.health.as_ref().filter(|_| !status.is_standby) {
        if matches!(health, ServiceHealth::WasUnhealthy(_)) {
            report
                .items
                .insert(0, health_item(&ServiceHealth::Unchecked));
        }
        report.items.insert(0, health_item(health));
    }
    let (result, failed) = match &status.hook {
        HookStatus::None => return report,
        _ if status.is_standby => (ItemKind::HookNotNeeded.result(), false),
        HookStatus::Pending => (ItemKind::HookNotRun.result(), false),
        HookStatus::Succeeded => (ItemKind::HookSucceeded.result(), false),
        HookStatus::Failed {
            attempts,
            why,
            gave_up,
        } => {
            let end = if *gave_up { ", no more retries" } else { "" };
            (format!("{why} (attempt {attempts}{end})"), true)
        }
    };
    let hook = ReportItem {
        name: ItemKind::Hook.name().to_owned(),
        result,
        failed,
        ..ReportItem::default()
    };
    report.items.insert(0, hook);
    report
}

/// Names the further prefixes that fit into a report. The mark comes last, so that a truncated report lacks it.
fn prefix_items(prefixes: &[String]) -> impl Iterator<Item = ReportItem> {
    let fits = |prefix: &&String| {
        let is_one_line = prefix.trim() == *prefix && !prefix.contains(char::is_control);
        is_one_line && prefix.len() <= limits::FLEET_NAME_BYTES
    };
    let further = prefixes.iter().skip(1);
    let mark = further.clone().all(|prefix| fits(&prefix));
    let named = further.filter(fits).map(|it| item(ItemKind::Prefix, it));
    named.chain(mark.then(|| ItemKind::AllPrefixes.into()))
}

/// What the latest probe has found.
fn served_item(status: &SetStatus) -> Option<ReportItem> {
    let served = status.certificate.as_ref()?.served.as_ref();
    let found = served.map(|(address, served)| {
        let mut item = certificate_item(served);
        item.name = ItemKind::Served.name().to_owned();
        item.result = format!("{address}: {}", item.result);
        item
    });
    let Some(why) = &status.probe_failure else {
        return found;
    };
    Some(ReportItem {
        digest: found.unwrap_or_default().digest,
        failed: true,
        ..item(ItemKind::Served, why)
    })
}

fn app_items(app: &AppStatus) -> impl Iterator<Item = ReportItem> {
    let unproven = app
        .lacks_proof
        .then(|| item(ItemKind::Unproven, "no files are proven"));
    let saving = app
        .has_pending_save
        .then(|| item(ItemKind::Saving, "a save waits to be published"));
    let since_epoch = app
        .conflict_at
        .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let conflict = since_epoch.map(|time| item(ItemKind::Conflict, &time.as_millis().to_string()));
    [
        Some(item(ItemKind::Loaded, app.loaded.as_str())),
        unproven,
        saving,
        conflict,
    ]
    .into_iter()
    .flatten()
}

fn item(kind: ItemKind<'_>, result: &str) -> ReportItem {
    ReportItem {
        result: result.to_owned(),
        ..kind.into()
    }
}

pub(crate) fn health_item(health: &ServiceHealth) -> ReportItem {
    ReportItem {
        name: ItemKind::Health.name().to_owned(),
        result: match health {
            ServiceHealth::Unchecked => ItemKind::HealthUnchecked.result(),
            ServiceHealth::Healthy => "healthy".to_owned(),
            ServiceHealth::Unhealthy(why) | ServiceHealth::WasUnhealthy(why) => {
                format!("unhealthy: {why}")
            }
        },
        failed: matches!(
            health,
            ServiceHealth::Unhealthy(_) | ServiceHealth::WasUnhealthy(_)
        ),
        ..ReportItem::default()
    }
}

fn reads_private_key(status: &SetStatus) -> bool {
    status.prefixes.iter().any(|it| it.ends_with("/key"))
}

/// The installed certificate, by its fingerprint.
fn certificate_item(installed: &CertificateSummary) -> ReportItem {
    let is_expired = installed.seconds_left(SystemTime::now()) <= 0;
    let verb = if is_expired {
        "expired on"
    } else {
        "valid until"
    };
    ReportItem {
        name: ItemKind::Certificate.name().to_owned(),
        digest: hex::decode(&installed.fingerprint).unwrap_or_default(),
        result: format!("{}, {verb} {}", installed.subject, installed.expiry_date()),
        failed: is_expired,
    }
}

/// Reports are sent at most once a second.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(2);
