//! Installs the last good state of a set while the newest one does not work.
//!
//! Invariants:
//! 1. The record names a failed set before its files are replaced, so that it stays away after a restart.
//! 2. A failed set stays away only while there is a last good state to use instead.
//! 3. Nothing is used that is older than what has worked on the holder of the service.
//! 4. Trusted CAs, revocations and decryption keys never go back.

use std::{sync::Arc, time::Duration};

use holdfast_client::ReadError;
use tokio::sync::watch;

use super::{Reconciler, error::InstallFailure, schedule::RejectedSet, trial::GoodFiles};
use crate::{
    install::{DesiredSet, FailedSet, Installed},
    monitor::Remedy,
    values::{Feed, TemplateReader},
};

impl Reconciler {
    /// Replaces the installed set with the last good one. Returns `false` if there is no other that may be used.
    /// `is_harmless`: another attempt with the installed set would leave the service running.
    pub(super) async fn fall_back(&mut self, feed: &Feed, cause: &str, is_harmless: bool) -> bool {
        let good = self
            .build_last_good(feed)
            .await
            .filter(|good| !self.is_installed(good));
        let (Some(good), Some(installed)) = (good, &self.record.installed) else {
            return false;
        };
        let (digest, offered) = (installed.digest.clone(), self.status.revision);
        let why = match self.settings.certificate {
            Some(_) => format!("the previous certificate was restored, because {cause}"),
            None => format!("the last good files were restored, because {cause}"),
        };
        self.retry = Some(RejectedSet::new(
            self.retry.take(),
            &digest,
            MAX_RETRY_DELAY,
        ));
        self.record.failed = Some(FailedSet {
            revision: offered,
            digest,
            why: why.clone(),
            is_harmless,
            is_proven: false,
        });
        if !self.install_last_good(&good).await {
            self.forget_failure().await;
            return false;
        }
        self.report_problem(offered, why);
        true
    }

    /// Lets a standby avoid the files with which the service has failed on its holder. Returns whether there are new ones.
    pub(super) async fn follow_rejection(&mut self, feed: &Feed) -> bool {
        let facts = self.usage().facts();
        let revision = facts.rejected;
        if revision <= facts.worked || revision == self.followed_rejection || !self.is_standby() {
            return false;
        }
        self.followed_rejection = revision;
        // If this fails, the node finds out by a start.
        let Ok(state) = feed.state_at(&self.mirrors, revision).await else {
            return false;
        };
        let built = self
            .build(
                &Arc::new(feed.values_of(&state)),
                self.record.installed.clone(),
                None,
            )
            .await;
        if let Ok(DesiredSet { digest, .. }) = built {
            let why =
                "the last good files were restored, because the service failed on the active node"
                    .to_owned();
            self.record.failed = Some(FailedSet {
                revision,
                digest,
                why,
                is_harmless: false,
                is_proven: true,
            });
        }
        true
    }

    /// A service cannot tell which of its sets has made it fail, so all fall back. When one is corrected, the others are tried
    /// again. Returns whether this one is.
    pub(super) async fn follow_corrections(&mut self) -> bool {
        let corrections = self.usage().facts().corrections;
        let is_new = std::mem::replace(&mut self.followed_corrections, corrections) < corrections;
        let retries = is_new && self.record.failed.is_some();
        if retries {
            self.forget_failure().await;
        }
        retries
    }

    /// The prefixes cannot be read. If they are new, that may be a mistake in the settings.
    pub(super) async fn do_without_feed(
        &mut self,
        error: &ReadError,
        stop: &mut watch::Receiver<bool>,
    ) {
        let good = self.record.good_layout.as_ref();
        if good.is_none_or(|good| good.prefixes == self.settings.prefixes) {
            if matches!(error, ReadError::Denied { .. }) {
                self.discard_last_good().await;
            }
            return;
        }
        let installs = self.status.installs;
        let feed = Feed::without_mirrors(self.settings.secrets, self.place.clone());
        self.ensure_working_files(&feed).await;
        if self.status.installs > installs && self.is_hook_pending() {
            self.run_hook_once(stop).await;
        }
    }

    /// Ends a fallback that has not helped. Returns whether there was one.
    pub(super) async fn return_to_newest(&mut self, feed: &mut Feed) -> bool {
        let has_fallen_back = self.record.failed.is_some();
        if has_fallen_back {
            tracing::warn!(set = %self.settings.name, "the last good files fail, too; trying the newest again");
            self.forget_failure().await;
            self.reconcile(feed).await;
        }
        has_fallen_back
    }

    /// Returns whether the stopped service gets other files.
    pub(super) async fn apply(&mut self, feed: &mut Feed, remedy: Remedy) -> bool {
        let facts = self.usage().facts();
        let has_reloaded =
            self.reloads() && !self.is_hook_pending() && self.loaded_at.elapsed() >= MIN_TRIAL_TIME;
        // A service that has merely ended gets another start with the same files.
        let is_tried = facts.started_with.as_ref() == Some(&self.status.digest)
            || (has_reloaded && facts.has_degraded);
        let has_changed = match remedy {
            Remedy::Publish => return Box::pin(self.publish_last_changes()).await,
            Remedy::Newest => is_tried && self.return_to_newest(feed).await,
            Remedy::LastGood(why) => {
                if let Some(failed) = &mut self.record.failed {
                    // Its hook may have stopped the service.
                    failed.is_harmless = false;
                }
                let cause = format!("the service failed: {why}");
                let has_fallen_back = is_tried && self.fall_back(feed, &cause, false).await;
                self.is_suspect = is_tried && !has_fallen_back && !self.has_good_files();
                has_fallen_back
            }
        };
        if has_changed {
            self.skip_hook().await;
        }
        has_changed
    }

    /// Why the newest set is not to be installed now.
    pub(super) async fn objection(&mut self, feed: &Feed, newest: &DesiredSet) -> Option<String> {
        let failed = self
            .record
            .failed
            .clone()
            .filter(|failed| failed.digest == newest.digest)?;
        if self
            .build_last_good(feed)
            .await
            .is_none_or(|good| good.digest == newest.digest)
        {
            self.forget_failure().await;
            return None;
        }
        // Only a service that works with the installed files can tell whether others do.
        let is_working = !self.is_hook_pending() || self.settings.certificate.is_some();
        let can_tell = is_working && !self.is_standby() && !self.needs_inspection;
        let attempts = self.settings.hook.as_ref().and_then(|hook| hook.attempts);
        let retry = self
            .retry
            .get_or_insert_with(|| RejectedSet::new(None, &failed.digest, MAX_RETRY_DELAY));
        let is_due =
            !retry.is_too_early(&failed.digest) && attempts.is_none_or(|max| retry.times() < max);
        (!(failed.is_harmless && can_tell && is_due)).then_some(failed.why)
    }

    /// While the newest state is not installed: installs the last good one over files that are missing, older or have failed.
    pub(super) async fn ensure_working_files(&mut self, feed: &Feed) {
        let Some(good) = self.build_last_good(feed).await else {
            return;
        };
        if self.is_installed(&good) {
            self.status.revision = self.status.revision.max(good.revision);
        }
        // With `desired`, inspections restore the files.
        let is_lost = self.desired.is_none() && self.has_drift().await;
        if is_lost || self.status.revision < good.revision || self.is_failed_set_installed() {
            self.install_last_good(&good).await;
        } else if self.desired.is_none() && self.is_installed(&good) {
            (self.desired, self.needs_inspection) = (Some(good), false);
        }
        self.publish();
    }

    pub(super) fn is_failed_set_installed(&self) -> bool {
        let both = self
            .record
            .failed
            .as_ref()
            .zip(self.record.installed.as_ref());
        both.is_some_and(|(failed, installed)| failed.digest == installed.digest)
    }

    pub(super) async fn forget_failure(&mut self) {
        self.retry = None;
        if self.record.failed.take().is_some() {
            self.try_save_record().await;
        }
    }

    /// The files of the last good state, if they may be used. Publishes whether they may.
    pub(super) async fn build_last_good(&mut self, feed: &Feed) -> Option<Arc<DesiredSet>> {
        let built = self.build_if_allowed(feed).await;
        let revision = built.as_ref().map_or(0, |good| good.revision);
        self.publish_progress(|progress| progress.has_fallback = revision > 0);
        let known = self.good_files.take();
        let Some(mut good) = built else {
            // Inspections must not bring back what the cluster has withdrawn.
            self.desired
                .take_if(|desired| known.is_some_and(|known| known.digest == desired.digest));
            return None;
        };
        let known = known.filter(|known| known.digest == good.digest);
        good.revision = known.map_or(revision, |known| known.until.max(revision));
        self.good_files = Some(GoodFiles {
            digest: good.digest.clone(),
            until: good.revision,
        });
        Some(Arc::new(good))
    }

    async fn build_if_allowed(&mut self, feed: &Feed) -> Option<DesiredSet> {
        let prefixes = self.good_prefixes(feed);
        let mut values = feed.last_good(&mut self.last_good, &prefixes).await?;
        values.templates = TemplateReader::with(self.record.good_templates.clone());
        values.lost_keys = self.lost_keys();
        let values = Arc::new(values);
        // The keys that a failed change has added do not vanish by mistake.
        let installed = self.record.installed.clone().map(|installed| Installed {
            keys: 0,
            ..installed
        });
        let layout = self.record.good_layout.clone();
        let layout = layout.filter(|layout| self.settings.can_install(layout));
        let good = self.build(&values, installed, layout).await.ok()?;
        let good = self.with_captured_files(good, &values);
        let goes_back = !self.is_installed(&good) && good.revision < self.status.revision;
        let only_advances = self
            .settings
            .certificate
            .as_ref()
            .is_some_and(|source| source.trust)
            || good
                .certificate
                .as_ref()
                .is_some_and(|it| !it.decrypts.is_empty())
            || values.has_trust_or_decryption_keys()
            || self
                .candidate
                .as_ref()
                .is_some_and(|it| it.has_trust_or_decryption_keys());
        let is_outdated =
            good.revision < self.usage().facts().worked || (goes_back && only_advances);
        (!is_outdated).then_some(good)
    }

    async fn install_last_good(&mut self, good: &Arc<DesiredSet>) -> bool {
        let installed = self.try_install(good).await;
        if let Err(InstallFailure::Rejected(why) | InstallFailure::Failed(why)) = &installed {
            tracing::warn!(set = %self.settings.name, why, "cannot install the last good files");
        }
        installed.is_ok()
    }
}

/// Limit of the delay between attempts with the same failed set. Each attempt runs the hook twice.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(600);
/// Files that arrive later than this before a failure may be its correction.
const MIN_TRIAL_TIME: Duration = Duration::from_secs(2);
