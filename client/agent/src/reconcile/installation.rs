//! Installing a set, and restoring it if its files were changed.

use std::{sync::Arc, time::Duration};

use super::{Reconciler, error::InstallFailure, hook, schedule::RejectedSet};
use crate::{
    error::chain,
    install::{self, DesiredSet, InstallError, Installed, Staged},
};

impl Reconciler {
    /// Returns whether the set was installed; otherwise the status has the reason.
    pub(super) async fn install(&mut self, desired: Arc<DesiredSet>) -> bool {
        let revision = desired.revision;
        let rejected = self.rejected.as_ref();
        if rejected.is_some_and(|rejected| rejected.is_too_early(&desired.digest)) {
            // The status already has the reason.
            self.status.offered = revision;
            self.publish();
            return false;
        }
        self.status.waits_for = self.awaited_node(&desired).await;
        if self.status.waits_for.is_some() {
            self.status.problem = None;
            self.status.offered = revision;
            self.publish();
            return false;
        }
        match self.try_install(&desired).await {
            Ok(()) => true,
            Err(InstallFailure::Rejected(why)) => {
                let previous = self.rejected.take();
                let rejected = RejectedSet::new(previous, &desired.digest, MAX_RETRY_DELAY);
                self.report_problem(revision, format!("the check command rejected it: {why}"));
                self.rejected = Some(rejected);
                false
            }
            Err(InstallFailure::Failed(why)) => {
                let previous = self.rejected.take();
                self.report_problem(revision, why);
                // Each attempt may change files that the service uses.
                self.rejected = (desired.app.is_some())
                    .then(|| RejectedSet::new(previous, &desired.digest, MAX_RETRY_DELAY));
                false
            }
        }
    }

    /// Checks and installs a set, whatever other nodes or earlier attempts suggest.
    pub(super) async fn try_install(
        &mut self,
        desired: &Arc<DesiredSet>,
    ) -> Result<(), InstallFailure> {
        let (revision, is_repair) = (desired.revision, self.is_installed(desired));
        match &desired.app {
            Some(files) => Box::pin(self.replace_app_files(desired, files)).await?,
            None => self.replace_files(desired).await?,
        }
        tracing::info!(set = %self.settings.name, revision, "installed a set");
        for warning in &desired.warnings {
            tracing::warn!(set = %self.settings.name, "{warning}");
        }
        if !is_repair {
            self.begin_trial();
        }
        self.desired = Some(Arc::clone(desired));
        self.needs_inspection = false;
        self.status.installs += 1;
        let installed = self.record.installed.as_ref();
        self.status.revision = installed.map_or(revision, |installed| installed.revision);
        Ok(())
    }

    async fn replace_files(&mut self, desired: &Arc<DesiredSet>) -> Result<(), InstallFailure> {
        let settings = Arc::clone(&self.settings);
        let (to_stage, last_serial) = (Arc::clone(desired), self.record.serial);
        let staged = blocking(move || {
            let serial = install::next_serial(&settings, last_serial)?;
            Ok((serial, install::stage(&settings, serial, &to_stage)?))
        });
        let (serial, staged) = staged.await?;
        self.record.serial = serial;
        if let Some(check) = &self.settings.check
            && !self.restores_lost_files(desired).await
        {
            let context = self.hook_context(staged.folder(), desired.revision);
            if let Err(error) = hook::check(check, &context).await {
                // If this fails, the next installation removes the staged files.
                let _ = blocking(move || staged.discard()).await;
                return Err(InstallFailure::Rejected(chain(&error)));
            }
        }
        if let Err(why) = self.copy_foreign_files(desired).await {
            let _ = blocking(move || staged.discard()).await;
            return Err(why.into());
        }
        #[cfg(windows)]
        if let Err(why) = crate::windows::certificates::add(&self.settings, staged.folder()).await {
            let _ = blocking(move || staged.discard()).await;
            return Err(why.into());
        }
        let mut pending = Installed::new(desired, serial, staged.version());
        if let Some(installed) = &self.record.installed
            && self.is_installed(desired)
        {
            // Restored from the cache, which may not know the latest revision with these contents.
            pending.revision = pending.revision.max(installed.revision);
        }
        self.record.pending = Some(pending);
        self.save_record().await?;
        crate::fault::crash_at("intended");
        // The older folders contain a key that was retired.
        let present = self
            .record
            .installed
            .as_ref()
            .and_then(|installed| installed.certificate.as_ref());
        let has_retired = present
            .zip(desired.certificate.as_ref())
            .is_some_and(|(present, next)| present.decrypts_more_than(next));
        // Without a record, only the held keys tell.
        let has_retired = has_retired || (present.is_none() && self.has_retired_key);
        let keep = if has_retired { 0 } else { self.settings.keep };
        let installed = blocking(move || Staged::install(staged, keep)).await;
        #[cfg(windows)]
        crate::windows::certificates::remove_unused(&self.settings);
        crate::fault::crash_at("installed");
        if let Err(why) = installed {
            // It may have failed after the files were replaced, so the disk is inspected.
            self.resolve_pending_installation();
            self.desired = None;
            self.needs_inspection = true;
            return Err(why.into());
        }
        self.record.installed = self.record.pending.take();
        let saved = self.save_record().await;
        crate::fault::crash_at("recorded");
        Ok(saved?)
    }

    async fn copy_foreign_files(&self, desired: &Arc<DesiredSet>) -> Result<(), String> {
        let (settings, desired) = (Arc::clone(&self.settings), Arc::clone(desired));
        let (installed, copies) = (self.record.installed.clone(), self.copies.clone());
        run_blocking(move || {
            install::keep_foreign_files(&settings, installed.as_ref(), &desired, &copies)
        })
        .await
    }

    /// These have passed the check before, and no files are there for it to protect. It may fail now for another reason, such
    /// as a typo in its command.
    async fn restores_lost_files(&self, desired: &DesiredSet) -> bool {
        let installed = self.record.installed.clone();
        let Some(installed) = installed.filter(|_| self.is_installed(desired)) else {
            return false;
        };
        let settings = Arc::clone(&self.settings);
        blocking(move || Ok(install::is_gone(&settings, &installed))).await == Ok(true)
    }

    /// Decides by the disk whether an interrupted installation took place. If single files were replaced only in
    /// part, it counts as installed, and the inspection finds the remaining files.
    pub(super) fn resolve_pending_installation(&mut self) {
        let Some(pending) = self.record.pending.take() else {
            return;
        };
        // The files of an app are then neither the old nor the new ones, so that any revision is installed again.
        if let (Some(manifest), Some(installed)) = (&pending.manifest, &mut self.record.installed) {
            installed.digest.clear();
            installed.interrupted.push(manifest.clone());
            installed
                .interrupted
                .dedup_by(|one, other| one.entries == other.entries);
        }
        // An unreadable disk is reported by the next installation.
        if install::is_in_use(&self.settings, &pending).unwrap_or(false) {
            self.record.installed = Some(pending);
        }
    }

    /// Compares the disk with the installed set and restores changed files. Returns whether the files are correct;
    /// otherwise the status has the reason.
    pub(super) async fn inspect_and_repair(&mut self) -> bool {
        let is_correct = self.try_repair().await;
        self.needs_inspection = !is_correct;
        is_correct
    }

    /// While the set has a problem, finds out whether at least its earlier files are there.
    pub(super) async fn note_damage(&mut self) {
        let is_damaged = self.status.problem.is_some() && self.has_drift().await;
        if std::mem::replace(&mut self.status.is_damaged, is_damaged) != is_damaged {
            self.publish();
        }
    }

    /// Whether installed files are changed or missing.
    pub(super) async fn has_drift(&self) -> bool {
        let Some(installed) = self.record.installed.clone() else {
            return false;
        };
        let settings = Arc::clone(&self.settings);
        let drift = blocking(move || install::find_drift(&settings, &installed)).await;
        drift.is_ok_and(|differences| !differences.is_empty())
    }

    async fn try_repair(&mut self) -> bool {
        let Some(installed) = self.record.installed.clone() else {
            return true;
        };
        let settings = Arc::clone(&self.settings);
        let drift = match blocking(move || install::find_drift(&settings, &installed)).await {
            Ok(differences) if differences.is_empty() => return true,
            Ok(differences) => summarize(&differences),
            Err(why) => {
                self.report_problem(0, why);
                return false;
            }
        };
        // A difference that cannot be repaired is found again by every inspection, but reported once.
        if !self.needs_inspection || self.status.last_drift.as_ref() != Some(&drift) {
            tracing::warn!(set = %self.settings.name, drift, "installed files were changed");
            self.status.drifts += 1;
            self.status.last_drift = Some(drift.clone());
        }
        let is_correct = match self.desired.clone() {
            Some(desired) => self.install(desired).await,
            None => {
                let why =
                    format!("{drift}; the files are restored when the set can be built again");
                self.report_problem(0, why);
                false
            }
        };
        self.publish();
        is_correct
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, InstallError> + Send + 'static,
) -> Result<T, String> {
    run_blocking(work).await
}

pub(super) async fn run_blocking<T: Send + 'static, E: std::error::Error + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done.map_err(|error| chain(&error)),
        Err(_) => Err(super::WRITE_PANICKED.to_owned()),
    }
}

/// The first few differences, and how many more there are.
pub(super) fn summarize(differences: &[String]) -> String {
    let shown = differences.iter().take(MAX_SHOWN).map(String::as_str);
    let shown = shown.collect::<Vec<_>>().join(", ");
    match differences.len().saturating_sub(MAX_SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

const MAX_SHOWN: usize = 5;
/// Limit of the delay between attempts with the same rejected contents.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
