//! Finds out whether the installed files work, and keeps their values, settings and templates as the last good state.
//!
//! Files have worked when their hook has succeeded, and the service has passed the checks that the settings name. A standby
//! cannot find that out, so it keeps the values that have worked on the holder, and its own templates if they are the same.

use std::{sync::Arc, time::Instant};

use holdfast_client::{
    ReadError,
    last_good::{SavedState, Trial},
};

use super::Reconciler;
use crate::{
    error::chain,
    monitor::{ServiceHealth, Usage},
    settings::{Action, DurationSetting, HookSettings},
    values::{Feed, Templates},
};

/// The files that the last good state gives.
pub(super) struct GoodFiles {
    pub(super) digest: String,
    /// The newest revision that is known to give the same files. A rollback to it undoes no earlier change.
    pub(super) until: u64,
}

impl Reconciler {
    /// Returns whether the set must be reconciled now.
    pub(super) async fn follow_trial(&mut self, feed: &mut Feed) -> bool {
        let is_holder = self.usage().facts().fence.is_some();
        if let Some(local) = &mut self.local {
            local.may_be_leftovers |= is_holder;
        }
        if let Some((remedy, answer)) = self.usage().take_request() {
            // Fails only if the service no longer waits.
            let _ = answer.send(self.apply(feed, remedy).await);
            return true;
        }
        let health = self.service_health();
        self.trial.observe(health.as_ref().map(Result::is_ok));
        if self.trial.has_passed()
            || !self.has_checks()
            || !self.last_good.is_intact()
            || self.has_good_files()
        {
            self.keep_if_passing().await;
        }
        self.follow_templates(feed).await;
        if self.status.notes != self.notes() {
            self.publish();
        }
        self.publish_trial();
        let was_intact = self.last_good.is_intact();
        let mirrors = feed.mirrors(&self.good_prefixes(feed));
        self.last_good.maintain(&mirrors).await;
        if (was_intact && !self.last_good.is_intact())
            || self.follow_holder(feed).await
            || self.follow_rejection(feed).await
            || self.follow_corrections().await
        {
            return true;
        }
        let timeout = self
            .settings
            .start_timeout
            .map_or(Trial::START_TIMEOUT, DurationSetting::get);
        let Some(Err(why)) = health.filter(|_| self.trial.has_failed(timeout)) else {
            return false;
        };
        let cause = format!("the service was unhealthy: {why}");
        match self.return_to_newest(feed).await || self.fall_back(feed, &cause, false).await {
            true => self.trial.switch(),
            false => self.trial.observe(None),
        }
        true
    }

    /// Tells the service what is known about the installed files.
    pub(super) fn publish_trial(&self) {
        let failed = self.record.failed.as_ref();
        let proven = failed.filter(|failed| !failed.is_harmless && self.trial.is_passing());
        self.publish_progress(|progress| {
            progress.rejected = proven.map_or(0, |failed| failed.revision);
            progress.is_untried = self.good_files.is_some() && !self.has_good_files();
        });
    }

    /// Other files have been installed.
    pub(super) fn begin_trial(&mut self) {
        self.trial.observe(None);
        (self.candidate, self.loaded_at) = (None, Instant::now());
    }

    /// Keeps the values of the installed files if the service has been healthy with them so far.
    pub(super) async fn keep_if_passing(&mut self) {
        if self.service_health() != Some(Ok(())) {
            return;
        }
        let (Some(values), Some(installed)) = (self.candidate.take(), &self.record.installed)
        else {
            return;
        };
        let (digest, first_revision) = (installed.digest.clone(), installed.revision);
        let templates = values.templates.templates();
        // A change that leaves the files as they are needs no write.
        if !self.has_good_files()
            || !self.last_good.is_intact()
            || templates != self.record.good_templates
            || self.settings.layout() != self.record.good_layout
        {
            self.keep_state(values.to_state(values.revision)).await;
            self.keep_templates(templates).await;
        }
        self.good_files = Some(GoodFiles {
            digest,
            until: values.revision,
        });
        self.publish_progress(|progress| {
            (progress.worked, progress.has_fallback) = (first_revision, true);
            progress.templates = self.record.good_templates.digest();
        });
    }

    /// `state` has the prefixes of the current settings.
    async fn keep_state(&mut self, state: SavedState) {
        self.last_good.keep(state).await;
        let layout = self.settings.layout();
        if self.record.good_layout != layout {
            self.record.good_layout = layout;
            self.try_save_record().await;
        }
    }

    pub(super) fn good_prefixes(&self, feed: &Feed) -> Vec<String> {
        let layout = self.record.good_layout.as_ref();
        layout.map_or_else(|| feed.prefixes(), |layout| layout.prefixes.clone())
    }

    async fn keep_templates(&mut self, templates: Templates) {
        if self.record.good_templates != templates {
            self.record.good_templates = templates;
            self.try_save_record().await;
        }
    }

    /// Lets a standby keep the templates that have worked on the holder as soon as it has them, and no others.
    async fn follow_templates(&mut self, feed: &Feed) {
        let worked = self.usage().facts().templates;
        if !self.is_standby() || worked.is_none() || worked == self.record.good_templates.digest() {
            return;
        }
        let installed = self.candidate.as_ref().map(|it| it.templates.templates());
        let templates = installed.filter(|it| it.digest() == worked);
        if templates.is_some() || !self.record.good_templates.is_empty() {
            self.keep_templates(templates.unwrap_or_default()).await;
            self.build_last_good(feed).await;
        }
    }

    pub(super) async fn discard_last_good(&mut self) {
        self.last_good.discard().await;
        self.keep_templates(Templates::default()).await;
        (self.candidate, self.good_files) = (None, None);
        self.publish_progress(|progress| (progress.worked, progress.has_fallback) = (0, false));
    }

    /// Reads the state of the installed files from the cluster if none was kept, as after an upgrade.
    pub(super) async fn recall_installed(&mut self, feed: &mut Feed) {
        let is_known_to_work = !self.is_hook_pending() && !self.is_needed();
        let revision = self.status.revision;
        if self.last_good.revision() > 0 || revision == 0 || !is_known_to_work || feed.is_offline()
        {
            return;
        }
        self.follow_versions(feed).await;
        if let Ok(state) = feed.state_at(&self.mirrors, revision).await {
            self.keep_state(state).await;
        }
    }

    /// Takes the state that has worked on another node. Returns whether there was a newer one.
    async fn follow_holder(&mut self, feed: &Feed) -> bool {
        let worked = self.usage().facts().worked;
        let own = self.last_good.revision();
        // A state that has lost a secret is read again once the set works, since the right may be back.
        let may_be_whole = !self.last_good.is_intact() && self.status.problem.is_none();
        if worked == 0
            || (worked <= own && !may_be_whole)
            || worked == self.followed
            || feed.problem().is_some()
        {
            return false;
        }
        let state = match feed.state_at(&self.mirrors, worked.max(own)).await {
            Ok(state) => Some(state),
            // The history no longer has it, but the installed values are the same except for deletions.
            Err(ReadError::Refused { .. })
                if let Some(values) = &self.candidate
                    && (values.last_change..=values.revision).contains(&worked) =>
            {
                Some(values.to_state(worked))
            }
            Err(ReadError::Unreachable { .. }) => return false,
            Err(error) => {
                let why = chain(&error);
                tracing::warn!(set = %self.settings.name, why, "cannot read the state that has worked on another node");
                None
            }
        };
        self.followed = worked;
        if let Some(state) = state {
            self.keep_state(state).await;
            self.build_last_good(feed).await;
        }
        true
    }

    /// How the service does with the installed files; `None`: not known.
    fn service_health(&self) -> Option<Result<(), String>> {
        let sets = self.statuses.subscribe();
        let health = sets
            .borrow()
            .get(self.settings.name.as_str())?
            .health
            .clone();
        match health {
            _ if self.is_standby() => return None,
            Some(ServiceHealth::Unhealthy(why)) => return Some(Err(why)),
            Some(ServiceHealth::Healthy) => {}
            _ if self.settings.health.is_some() => return None,
            _ => {}
        }
        let facts = self.usage().facts();
        let has_read_files =
            self.reloads() || facts.started_with.as_ref() == Some(&self.status.digest);
        let has_passed = has_read_files && facts.passed_at.is_some_and(|at| at >= self.loaded_at);
        (!self.is_hook_pending() && (has_passed || !self.is_needed())).then_some(Ok(()))
    }

    /// Whether the running service is known to take new files. After a signal, it may silently keep the old ones.
    pub(super) fn reloads(&self) -> bool {
        let settings = &self.settings;
        let is_verified = settings.check.is_some() || settings.certificate.is_some();
        let is_taken = |hook: &HookSettings| match hook.action() {
            Action::Nothing => settings.app.is_none(),
            Action::Signal(_) => is_verified,
            _ => true,
        };
        let was_skipped = self
            .record
            .hook_run
            .as_ref()
            .is_some_and(|it| it.was_skipped);
        settings.watched || (!was_skipped && settings.hook.as_ref().is_some_and(is_taken))
    }

    /// Whether anything tells how the service does after the hook.
    pub(super) fn has_checks(&self) -> bool {
        self.settings.health.is_some() || self.is_needed()
    }

    pub(super) fn has_good_files(&self) -> bool {
        let both = self.good_files.as_ref().zip(self.record.installed.as_ref());
        both.is_some_and(|(good, installed)| good.digest == installed.digest)
    }

    fn is_needed(&self) -> bool {
        self.statuses.is_needed(self.settings.name.as_str())
    }

    pub(super) fn usage(&self) -> Arc<Usage> {
        self.statuses.progress(self.settings.name.as_str()).usage
    }
}
