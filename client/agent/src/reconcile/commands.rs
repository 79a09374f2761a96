//! Checks, reloads, stops, starts and probes the service of a set.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use holdfast_client::{Report, ReportState};
use holdfast_model::report::ItemKind;
use holdfast_plan::set::{Outcome, Task};
use parking_lot::Mutex;
use tokio::{sync::OwnedMutexGuard, time::timeout};

use super::{
    Context,
    hook::{self, HookContext, HookError},
    journal::Journal,
    probe::{self, ProbeError},
    source::Source,
    unit,
};
use crate::{
    certificate::CertificateSummary,
    error::chain,
    install::{self, Installed},
    settings::SetSettings,
};

pub(super) struct Commands {
    context: Context,
    /// The certificate that the service used at the last probe of the installed one.
    pub(super) served: Option<CertificateSummary>,
    /// The first failure of a check or a hook.
    pub(super) first_error: Option<String>,
    /// The output of the check on a spare, while that fails.
    spare_failure: Option<String>,
    /// Held from the stop of the unit to its start.
    turn: Option<OwnedMutexGuard<()>>,
}

impl Commands {
    pub(super) fn new(context: Context, served: Option<CertificateSummary>) -> Self {
        Self {
            context,
            served,
            first_error: None,
            spare_failure: None,
            turn: None,
        }
    }

    /// Can be cancelled, which kills the program that runs.
    pub(super) async fn run(
        &mut self,
        task: &Task,
        journal: &mut Journal,
        source: &Source,
    ) -> Outcome {
        let Some(installed) = journal.record.installed.clone() else {
            return Outcome::Succeeded;
        };
        let settings = Arc::clone(&self.context.settings);
        let context = hook_context(
            &settings,
            install::current_folder(&settings),
            installed.revision,
        );
        let outcome = match task {
            Task::Check { is_spare: true } => return self.check_spare(&context).await,
            Task::Check { is_spare: false } => self.check(&context).await,
            Task::Stop => self.stop(journal, &context).await,
            Task::Start => self.start(journal, &context).await,
            Task::Probe => self.probe(&installed).await,
            _ => self.reload(&context).await,
        };
        if let Outcome::Refused(why) | Outcome::Failed(why) = &outcome {
            tracing::warn!(set = %settings.name, why, "a hook failed");
            self.first_error.get_or_insert_with(|| why.clone());
        }
        match outcome {
            Outcome::Refused(why)
                if *task != Task::Probe && self.is_rejected_elsewhere(journal, source).await =>
            {
                Outcome::RefusedElsewhere(why)
            }
            outcome => outcome,
        }
    }

    async fn check(&self, context: &HookContext) -> Outcome {
        let Some(check) = &self.context.settings.check else {
            return Outcome::Succeeded;
        };
        match hook::check(check, context).await {
            Ok(()) => Outcome::Succeeded,
            Err(error) => Outcome::Refused(format!("the check failed: {}", chain(&error))),
        }
    }

    /// It is repeated, so its output is logged only when it fails in a new way.
    async fn check_spare(&mut self, context: &HookContext) -> Outcome {
        let Some(check) = &self.context.settings.check else {
            return Outcome::Succeeded;
        };
        let failure = hook::check_quietly(check, context).await.err();
        // A server that opens its ports in its check cannot have the floating address here.
        let failure = failure
            .filter(|(_, output)| !(self.context.has_addresses && output.contains(NO_ADDRESS)));
        let Some((error, output)) = failure else {
            self.spare_failure = None;
            return Outcome::Succeeded;
        };
        let why = chain(&error);
        if self.spare_failure.replace(why.clone()).is_none() {
            eprint!("{output}");
            tracing::warn!(set = %self.context.settings.name, why, "the check fails on this spare");
        }
        Outcome::Refused(why)
    }

    async fn reload(&self, context: &HookContext) -> Outcome {
        let Some(hook) = &self.context.settings.hook else {
            return Outcome::Succeeded;
        };
        let _turn = self.wait_for_turn().await;
        let outcome = unit::reload(hook, &self.context.settings.units(), context).await;
        crate::fault::crash_at("hook ran");
        outcome
    }

    async fn stop(&mut self, journal: &mut Journal, context: &HookContext) -> Outcome {
        let settings = &self.context.settings;
        let units = settings.units();
        if units.is_empty() {
            return Outcome::Succeeded;
        }
        let turn = self.wait_for_turn().await;
        // After a failed start, those of the last stop are still waiting.
        let dependents = dependents(&units, context).await;
        if let Some(dependents) = dependents.filter(|it| *it != journal.record.dependents) {
            journal.record.dependents = dependents;
            journal.try_save().await;
        }
        for name in units.iter().rev() {
            if let Err(error) = unit::stop(name, context, restart_limit(settings)).await {
                return Outcome::Failed(chain(&error));
            }
        }
        crate::fault::crash_at("stopped");
        self.turn = turn;
        Outcome::Succeeded
    }

    async fn start(&mut self, journal: &Journal, context: &HookContext) -> Outcome {
        let settings = &self.context.settings;
        let _turn = self.turn.take();
        let (units, limit) = (settings.units(), restart_limit(settings));
        let Some((last, others)) = units.split_last() else {
            return Outcome::Succeeded;
        };
        for name in others {
            match unit::start(name, &[], context, limit).await {
                Outcome::Succeeded => {}
                failure => return failure,
            }
        }
        let outcome = unit::start(last, &journal.record.dependents, context, limit).await;
        crate::fault::crash_at("hook ran");
        outcome
    }

    async fn probe(&mut self, installed: &Installed) -> Outcome {
        let source = self.context.settings.certificate.as_ref();
        let (Some(probe), Some(certificate)) = (
            source.and_then(|it| it.probe.as_ref()),
            &installed.certificate,
        ) else {
            return Outcome::Succeeded;
        };
        let result = probe::until_served(probe, certificate).await;
        let outcome = match &result {
            Ok(_) => Outcome::Succeeded,
            Err(error @ ProbeError::Setup(_)) => Outcome::Failed(chain(error)),
            Err(error) => Outcome::Refused(chain(error)),
        };
        self.served = match result {
            Ok(served) | Err(ProbeError::OtherCertificate { served, .. }) => Some(served),
            Err(_) => None,
        };
        outcome
    }

    /// An app and its certificate have the same unit.
    async fn wait_for_turn(&self) -> Option<OwnedMutexGuard<()>> {
        let name = self.context.settings.unit()?.to_lowercase();
        let turn = Arc::clone(TURNS.lock().entry(name).or_default());
        Some(turn.lock_owned().await)
    }

    /// Whether a node has rejected a change that the installed files still have, and its service has taken older files.
    async fn is_rejected_elsewhere(&self, journal: &Journal, source: &Source) -> bool {
        let newest = source
            .newest()
            .filter(|it| journal.has_installed(&it.desired));
        let Some(values) = newest
            .map(|built| &built.values)
            .filter(|_| !source.is_offline())
        else {
            return false;
        };
        let reports = timeout(
            FLEET_TIMEOUT,
            self.context.mirrors.fleet(values.first_prefix()),
        )
        .await;
        let rejects = |report: &Report| {
            report.subject.set_name() == Some(self.context.settings.name.as_str())
                && report.state == ReportState::Rejected
                && values.has_change_of(report.revision.saturating_add(1)..=report.offered)
                && ItemKind::Fallback.is_in(&report.items)
        };
        matches!(reports, Ok(Ok(entries)) if entries.iter().any(|entry| rejects(&entry.report)))
    }
}

/// What else a stop of these units ends. `None` unless they all run.
async fn dependents(units: &[&str], context: &HookContext) -> Option<Vec<String>> {
    let mut all = Vec::new();
    for name in units {
        all.extend(unit::dependents(name, context).await?);
    }
    all.retain(|it| !units.contains(&it.as_str()));
    Some(all)
}

pub(super) fn hook_context(
    settings: &SetSettings,
    folder: Option<PathBuf>,
    revision: u64,
) -> HookContext {
    let context = HookContext::of_set(&settings.name, folder, revision);
    #[cfg(windows)]
    let context = crate::windows::certificates::with_thumbprint(settings, context);
    context
}

/// The outcome of a hook or a start. Its failure counts against the files.
pub(crate) fn verdict(result: Result<(), HookError>) -> Outcome {
    result.map_or_else(
        |error| Outcome::Refused(chain(&error)),
        |()| Outcome::Succeeded,
    )
}

/// A unit may say that it has started only when it serves.
fn restart_limit(settings: &SetSettings) -> Duration {
    let of_hook = settings.hook.as_ref().map(|hook| hook.timeout.get());
    settings.start_timeout().max(of_hook.unwrap_or_default())
}

static TURNS: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>> = Mutex::new(BTreeMap::new());
/// The message of `EADDRNOTAVAIL`.
const NO_ADDRESS: &str = "Cannot assign requested address";
/// It delays going back without a quorum.
const FLEET_TIMEOUT: Duration = Duration::from_secs(1);
