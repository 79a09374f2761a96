//! Running the hook of an installed set, and its status. For a certificate, the hook has succeeded when the service
//! uses it.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use holdfast_client::{Report, ReportState};
use tokio::{sync::watch, time::timeout};

use super::{
    ReconcileError, Reconciler,
    hook::{self, HookContext},
    probe::{self, ProbeError},
    reconciler::stopped,
};
use crate::{
    certificate::CertificateSummary,
    error::chain,
    install::{self, HookRun, Installed},
    monitor::{FALLBACK_ITEM, HookStatus},
    values::Feed,
};

/// The result of one attempt.
#[derive(Default)]
pub(super) struct Attempt {
    failure: Option<String>,
    was_skipped: bool,
    /// Whether the hook itself has failed.
    is_refused: bool,
    /// Whether the check of an app has failed, so that the service has not seen the files.
    is_invalid: bool,
    /// Whether the hook succeeded, but the service does not use the certificate, or clients would refuse it.
    is_unused: bool,
    /// The certificate that the service uses.
    served: Option<CertificateSummary>,
}

impl Reconciler {
    /// Runs the hook once and records the result. If new files fail, the last good ones are restored and the hook runs
    /// again. A probe ends when `stop` becomes true, and is repeated at the next start.
    pub(super) async fn run_hook(
        &mut self,
        feed: &mut Feed,
        stop: &mut watch::Receiver<bool>,
    ) -> Result<(), ReconcileError> {
        let Some(attempt) = self.run_hook_once(stop).await else {
            return Ok(());
        };
        let Some(why) = attempt.failure else {
            if self.is_failed_set_installed() {
                self.forget_failure().await;
            }
            return Ok(());
        };
        let digest = self
            .record
            .installed
            .as_ref()
            .map(|installed| installed.digest.clone());
        let has_failed_before = self.is_failed_set_installed();
        let is_known_bad = attempt.is_refused && self.is_rejected_elsewhere(feed).await;
        let cause = match attempt {
            Attempt {
                is_unused: true, ..
            } => format!("the service did not use the new one: {why}"),
            Attempt {
                is_refused: true, ..
            } if is_known_bad || self.excused != digest => match attempt.is_invalid {
                true => why.clone(),
                false => format!("the hook failed: {why}"),
            },
            _ => return Err(ReconcileError::Hook(why)),
        };
        let restarts = self
            .settings
            .hook
            .as_ref()
            .is_some_and(|hook| hook.restarts());
        // A service that starts during another attempt would find the files of an app at their real paths.
        let is_harmless = self.settings.app.is_none() && (attempt.is_unused || !restarts);
        if self.fall_back(feed, &cause, is_harmless).await {
            self.skips_reload = attempt.is_invalid && self.was_up_to_date();
            let again = self.run_hook_once(stop).await;
            // The change is not the cause. The service may be stopped, and wait for exactly this change.
            if attempt.is_refused
                && !has_failed_before
                && !is_known_bad
                && again.is_some_and(|again| again.is_refused)
            {
                self.excused = digest;
                self.return_to_newest(feed).await;
            }
        }
        Err(ReconcileError::Hook(why))
    }

    /// Whether a node has rejected a change that the installed files still have, and its service has taken older files.
    async fn is_rejected_elsewhere(&self, feed: &Feed) -> bool {
        let Some(values) = self.candidate.as_ref().filter(|_| !feed.is_offline()) else {
            return false;
        };
        let reports = timeout(FLEET_TIMEOUT, self.mirrors.fleet(values.first_prefix())).await;
        let rejects = |report: &Report| {
            report.subject.set_name() == Some(self.settings.name.as_str())
                && report.state == ReportState::Rejected
                && values.has_change_of(report.revision.saturating_add(1)..=report.offered)
                && report.items.iter().any(|item| item.name == FALLBACK_ITEM)
        };
        matches!(reports, Ok(Ok(entries)) if entries.iter().any(|entry| rejects(&entry.report)))
    }

    /// A service that is about to start reads the installed files without the hook.
    pub(super) async fn skip_hook(&mut self) {
        if let Some(installed) = &self.record.installed {
            self.record_attempt(installed.serial, &Attempt::default())
                .await;
        }
    }

    /// `None` if the agent stops first, or nothing is installed.
    pub(super) async fn run_hook_once(
        &mut self,
        stop: &mut watch::Receiver<bool>,
    ) -> Option<Attempt> {
        let installed = self.record.installed.clone()?;
        let skips_reload = std::mem::take(&mut self.skips_reload);
        let attempt = self.attempt(&installed, skips_reload, stop).await?;
        self.record_attempt(installed.serial, &attempt).await;
        Some(attempt)
    }

    async fn record_attempt(&mut self, serial: u64, attempt: &Attempt) {
        let attempts = self.record.attempts() + 1;
        self.loaded_at = Instant::now();
        #[cfg(windows)]
        if let Some(local) = self.local.as_mut().filter(|_| attempt.failure.is_none()) {
            local.reinstall = None;
        }
        if let Some(why) = &attempt.failure {
            tracing::warn!(set = %self.settings.name, attempts, why, "a hook failed");
        }
        self.record.hook_run = Some(HookRun {
            serial,
            attempts,
            failure: attempt.failure.clone(),
            at_ms: install::now_ms(),
            served: attempt.served.clone(),
            was_skipped: attempt.was_skipped,
        });
        let has_fallen_back = attempt.failure.is_none() && !self.is_failed_set_installed();
        if let Some(failed) = &mut self.record.failed {
            failed.is_proven |= has_fallen_back;
        }
        // First, so that no crash leaves an older state as the last good one.
        if !self.has_checks() {
            self.keep_if_passing().await;
        }
        if let Err(why) = self.save_record().await {
            self.report_problem(0, why);
        }
        self.publish();
    }

    async fn attempt(
        &self,
        installed: &Installed,
        skips_reload: bool,
        stop: &mut watch::Receiver<bool>,
    ) -> Option<Attempt> {
        let mut attempt = Attempt::default();
        #[cfg(windows)]
        crate::windows::unit::publish_state(&self.settings, &self.statuses);
        // The service reads the files when it starts. A reload would fail here, and a restart would start it.
        if self.is_standby() {
            return Some(attempt);
        }
        if let Err(why) = self.check_app(installed.revision).await {
            (attempt.failure, attempt.is_refused, attempt.is_invalid) = (Some(why), true, true);
            return Some(attempt);
        }
        attempt.was_skipped = skips_reload;
        if let Some(hook) = self.settings.hook.as_ref().filter(|_| !skips_reload) {
            let folder = install::current_folder(&self.settings);
            let context = self.hook_context(folder, installed.revision);
            #[cfg(windows)]
            let result = {
                let again = self.local.as_ref().and_then(|it| it.reinstall.clone());
                crate::windows::unit::run_hook(hook, &context, again).await
            };
            #[cfg(not(windows))]
            let result = hook::run(hook, &context).await;
            crate::fault::crash_at("hook ran");
            attempt.failure = result.err().map(|error| chain(&error));
            attempt.is_refused = attempt.failure.is_some();
        }
        let source = self.settings.certificate.as_ref();
        let probe = source.and_then(|source| source.probe.as_ref());
        if let (None, Some(probe), Some(certificate)) =
            (&attempt.failure, probe, &installed.certificate)
        {
            let probed = tokio::select! {
                probed = probe::until_served(probe, certificate) => probed,
                () = stopped(stop) => return None,
                () = self.statuses.standby(self.settings.name.as_str(), true) => return Some(attempt),
            };
            match probed {
                Ok(served) => attempt.served = Some(served),
                Err(error) => {
                    attempt.failure = Some(chain(&error));
                    attempt.is_unused = !matches!(error, ProbeError::Setup(_));
                    attempt.served = match error {
                        ProbeError::OtherCertificate { served, .. } => Some(served),
                        _ => None,
                    };
                }
            }
        }
        Some(attempt)
    }

    pub(super) fn is_standby(&self) -> bool {
        self.statuses.is_standby(self.settings.name.as_str())
    }

    pub(super) fn is_hook_pending(&self) -> bool {
        self.settings.hook.is_some() && self.record.is_hook_pending()
    }

    pub(super) fn hook_context(&self, folder: Option<PathBuf>, revision: u64) -> HookContext {
        let context = HookContext::of_set(&self.settings.name, folder, revision);
        #[cfg(windows)]
        let context = crate::windows::certificates::with_thumbprint(&self.settings, context);
        context
    }

    pub(super) fn hook_status(&self) -> HookStatus {
        let (Some(hook), Some(installed)) = (&self.settings.hook, &self.record.installed) else {
            return HookStatus::None;
        };
        match &self.record.hook_run {
            Some(run) if run.serial == installed.serial => match &run.failure {
                None => HookStatus::Succeeded,
                Some(why) => HookStatus::Failed {
                    attempts: run.attempts,
                    why: why.clone(),
                    gave_up: hook.attempts.is_some_and(|max| run.attempts >= max),
                },
            },
            _ => HookStatus::Pending,
        }
    }
}

/// It delays a fallback without a quorum.
const FLEET_TIMEOUT: Duration = Duration::from_secs(1);
