//! Joins what the planner reports of a set with what only its executor knows.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_app::{Loaded, windows_path::shown};
use holdfast_plan::set::{Evidence, Progress, Report, Unpublished};

use super::{
    commands::Commands,
    journal::Journal,
    repeated_probe::RepeatedProbe,
    source::{FeedState, Source},
    summarize,
};
use crate::{
    certificate::{CertificateSummary, ExpiryNotice},
    install::Installed,
    monitor::{AppStatus, CertificateStatus, FileStatus, HookStatus, SetStatus, Statuses},
    settings::SetSettings,
};

/// What the planner has no use for.
#[derive(Clone, Default)]
pub(super) struct Details {
    pub(super) feed: FeedState,
    pub(super) installed_at: Option<SystemTime>,
    pub(super) hook_error: Option<String>,
    pub(super) notes: Vec<String>,
    pub(super) conflict_at: Option<SystemTime>,
    pub(super) is_incomplete: bool,
    files: Vec<FileStatus>,
    digest: String,
    certificate: Option<CertificateStatus>,
    expiry_noticed: Option<ExpiryNotice>,
    record_problem: Option<String>,
    installs: u64,
    drifts: u64,
    /// The last damage that was found, and whether it is still there.
    last_drift: Option<(String, bool)>,
}

impl Details {
    pub(super) fn update(
        &mut self,
        settings: &SetSettings,
        journal: &Journal,
        source: &Source,
        commands: &Commands,
    ) {
        let installed = journal.record.installed.as_ref();
        let files = installed.iter().flat_map(|installed| &installed.files);
        self.files = Vec::from_iter(files.map(|file| FileStatus {
            path: file.path.display().to_string(),
            digest: file.public_digest.clone(),
        }));
        self.digest = installed.map_or_else(String::new, Installed::public_digest);
        self.installed_at = installed.map(|it| UNIX_EPOCH + Duration::from_millis(it.at_ms));
        self.certificate = settings
            .certificate
            .as_ref()
            .map(|source| CertificateStatus {
                installed: installed.and_then(|installed| installed.certificate.clone()),
                served: source
                    .probe
                    .as_ref()
                    .map(|probe| probe.address.clone())
                    .zip(commands.served.clone()),
            });
        self.feed = source.state.clone();
        self.hook_error = commands.first_error.clone();
        self.record_problem = journal.problem.clone();
        self.notice_expiry(settings);
    }

    pub(super) fn installed_certificate(&self) -> Option<&CertificateSummary> {
        self.certificate.as_ref()?.installed.as_ref()
    }

    pub(super) fn note_installation(&mut self) {
        self.installs += 1;
        if let Some((_, is_there)) = &mut self.last_drift {
            *is_there = false;
        }
    }

    /// Damage that cannot be repaired is found again by every inspection, but counts once.
    pub(super) fn note_damage(&mut self, settings: &SetSettings, damage: Option<&str>) {
        let Some(drift) = damage.map(|it| (it.to_owned(), true)) else {
            return;
        };
        if self.last_drift.as_ref() != Some(&drift) {
            tracing::warn!(set = %settings.name, drift = drift.0, "installed files were changed");
            self.drifts += 1;
            self.last_drift = Some(drift);
        }
    }

    /// Logs once that the installed certificate expires within 30, 7 or 1 days, or has expired.
    fn notice_expiry(&mut self, settings: &SetSettings) {
        let now = SystemTime::now();
        let certificate = self
            .certificate
            .as_ref()
            .and_then(|it| it.installed.as_ref());
        let notice = certificate.and_then(|certificate| certificate.expiry_notice(now));
        if let (Some(certificate), Some(_)) = (certificate, notice)
            && notice != self.expiry_noticed
        {
            let certificate = certificate.describe(now);
            tracing::warn!(set = %settings.name, certificate, "a certificate must be renewed");
        }
        self.expiry_noticed = notice;
    }
}

/// Also logs what is new and needs attention.
pub(super) fn publish(
    statuses: &Statuses,
    settings: &SetSettings,
    details: &Details,
    report: &Report,
    probe: Option<&RepeatedProbe>,
) {
    let name = settings.name.as_str();
    let mut status = join(settings, details, report);
    if let Some(probe) = probe {
        probe.update(&mut status);
    }
    let before = statuses.publish(name, status.clone()).unwrap_or_default();
    if let Some(why) = status
        .problem
        .filter(|why| before.problem.as_ref() != Some(why))
    {
        tracing::warn!(set = name, why, "a set is not up to date");
    }
    for note in status
        .notes
        .iter()
        .filter(|note| !before.notes.contains(note))
    {
        tracing::warn!(set = name, note, "a set needs attention");
    }
}

fn join(settings: &SetSettings, details: &Details, report: &Report) -> SetStatus {
    let problem = report.problem.as_ref().or(details.record_problem.as_ref());
    let problem = problem.map(|why| details.feed.reverted.as_ref().unwrap_or(why).clone());
    let edits = report.unpublished.as_ref().map(|it| describe(settings, it));
    SetStatus {
        prefixes: settings.prefixes.clone(),
        revision: report.revision,
        offered: report.offered,
        digest: details.digest.clone(),
        files: details.files.clone(),
        hook: hook(settings, details, &report.progress),
        certificate: details.certificate.clone(),
        probe_failure: None,
        is_incomplete: details.is_incomplete,
        // Units that are ordered after the agent start when it has these.
        confirmed: details.feed.confirmed.filter(|_| report.is_tried),
        is_offline: details.feed.is_offline && report.is_tried,
        is_damaged: problem.is_some() && report.damage.is_some(),
        problem,
        has_working_fallback: report.has_working_fallback && settings.hook.is_some(),
        is_searching: report.is_searching,
        step_back: report.step_back,
        proven: report.proven,
        waits_for: report.waits_for.clone(),
        installs: details.installs,
        drifts: details.drifts,
        last_drift: details.last_drift.clone().map(|(drift, _)| drift),
        notes: details.notes.iter().cloned().chain(edits).collect(),
        health: report.health.clone(),
        is_standby: report.is_spare,
        app: settings.app.as_ref().map(|_| AppStatus {
            loaded: match report.evidence {
                Some(Evidence::Started) => Loaded::Started,
                Some(Evidence::Checked) => Loaded::Checked,
                Some(Evidence::Signalled) => Loaded::Signalled,
                _ => Loaded::Not,
            },
            lacks_proof: report.lacks_proof,
            conflict_at: details.conflict_at,
            has_pending_save: matches!(report.unpublished, Some(Unpublished::Delayed(..))),
        }),
    }
}

/// An app always reports one, since rollouts learn from it which nodes run the service.
fn hook(settings: &SetSettings, details: &Details, progress: &Progress) -> HookStatus {
    match progress {
        _ if details.files.is_empty() || (settings.hook.is_none() && settings.app.is_none()) => {
            HookStatus::None
        }
        Progress::Pending => HookStatus::Pending,
        Progress::Done => HookStatus::Succeeded,
        Progress::Failed {
            attempts,
            why,
            has_given_up,
        } => HookStatus::Failed {
            attempts: *attempts,
            why: why.clone(),
            gave_up: *has_given_up,
        },
    }
}

fn describe(settings: &SetSettings, unpublished: &Unpublished) -> String {
    let name = &settings.name;
    let list = |paths: &[String]| summarize(&Vec::from_iter(paths.iter().map(|path| shown(path))));
    match unpublished {
        Unpublished::NotPushed(paths) => {
            format!(
                "local changes were not pushed: {}; `kvctl app push {name}` publishes them",
                list(paths)
            )
        }
        Unpublished::Packaged(paths) => format!(
            "a package manager has changed {}; `kvctl app push {name}` publishes that, and `kvctl app discard {name}` undoes it",
            list(paths)
        ),
        Unpublished::Delayed(paths, why) => {
            format!(
                "local changes are not published yet, because {why}: {}",
                list(paths)
            )
        }
        Unpublished::Refused(why) => {
            format!(
                "local changes are not published, because {why}; correct that, or use `kvctl app push {name}`"
            )
        }
    }
}
