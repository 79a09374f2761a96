//! Running the hook of an installed set, and its status. For a certificate, the hook has succeeded when the service
//! uses it.

use std::path::PathBuf;

use tokio::sync::watch;

use super::{
    Reconciler,
    hook::{self, HookContext},
    probe::{self, ProbeError},
    reconciler::stopped,
    schedule::RejectedSet,
};
use crate::{
    certificate::CertificateSummary,
    error::chain,
    install::{self, HookRun, Installed},
    monitor::HookStatus,
};

/// The result of one attempt.
#[derive(Default)]
struct Attempt {
    failure: Option<String>,
    /// Whether the hook succeeded, but the service does not use the certificate, or clients would refuse it.
    is_unused: bool,
    /// The certificate that the service uses.
    served: Option<CertificateSummary>,
}

impl Reconciler {
    /// Runs the hook once and records the result. If the service does not use a new certificate, the previous one is
    /// restored and the hook runs again. A probe ends when `stop` becomes true, and is repeated at the next start.
    pub(super) async fn run_hook(
        &mut self,
        stop: &mut watch::Receiver<bool>,
    ) -> Result<(), String> {
        let Some(attempt) = self.run_hook_once(stop).await else {
            return Ok(());
        };
        let Some(why) = attempt.failure else {
            let installed = self.record.installed.as_ref();
            let is_used = |rejected: &mut RejectedSet| {
                installed.is_some_and(|installed| rejected.is_of(&installed.digest))
            };
            self.rolled_back.take_if(is_used);
            return Ok(());
        };
        if attempt.is_unused && self.roll_back(&why).await {
            // The status has the result.
            self.run_hook_once(stop).await;
        }
        Err(why)
    }

    /// `None` if the agent stops first, or nothing is installed.
    async fn run_hook_once(&mut self, stop: &mut watch::Receiver<bool>) -> Option<Attempt> {
        let installed = self.record.installed.clone()?;
        let attempts = self.record.attempts() + 1;
        let attempt = self.attempt(&installed, stop).await?;
        if let Some(why) = &attempt.failure {
            tracing::warn!(set = %self.settings.name, attempts, why, "a hook failed");
        }
        self.record.hook_run = Some(HookRun {
            serial: installed.serial,
            attempts,
            failure: attempt.failure.clone(),
            at_ms: install::now_ms(),
            served: attempt.served.clone(),
        });
        if let Err(why) = self.save_record().await {
            self.report_problem(0, why);
        }
        self.publish();
        Some(attempt)
    }

    async fn attempt(
        &self,
        installed: &Installed,
        stop: &mut watch::Receiver<bool>,
    ) -> Option<Attempt> {
        let mut attempt = Attempt::default();
        // The service reads the files when it starts. A reload would fail here, and a restart would start it.
        if self.is_standby() {
            return Some(attempt);
        }
        if let Some(hook) = &self.settings.hook {
            let folder = install::current_folder(&self.settings);
            let context = self.hook_context(folder, installed.revision);
            let result = hook::run(hook, &context).await;
            crate::fault::crash_at("hook ran");
            attempt.failure = result.err().map(|error| chain(&error));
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
        HookContext::of_set(&self.settings.name, folder, revision)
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
