//! Keeps one set up to date: installs changes, runs the hook, and reverts changes on the disk.
//!
//! Invariants:
//! 1. The record on disk announces an installation before it starts, and the hook's success after the hook has
//!    run. After a crash, a hook may therefore run twice, but is never skipped.
//! 2. Nothing is installed if nothing has changed.
//! 3. An older revision than the installed one is accepted from an up-to-date server only, not from the cache.
//!    The same contents are restored from the cache whatever their revision.
//!    The exception is a reported [fallback](super::fallback).

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_client::{
    Place, ReadError,
    last_good::{HeldKeys, LastGood, Trial},
};
use tokio::sync::watch;

use super::{
    app::{self, LocalFiles},
    error::ReconcileError,
    rollout::Offer,
    schedule::{self, RejectedSet, Schedule},
    trial::GoodFiles,
};
use crate::{
    certificate::ExpiryNotice,
    error::chain,
    install::{Copies, DesiredSet, Installed, Record, RecordFile},
    monitor::{FileStatus, HookStatus, Progress, SetStatus, Statuses},
    settings::{Layout, SetSettings},
    values::{Feed, MirrorPool, Values},
};

/// Keeps one set up to date.
pub(crate) struct Reconciler {
    pub(super) settings: Arc<SetSettings>,
    pub(super) place: Place,
    pub(super) mirrors: Arc<MirrorPool>,
    record_file: Arc<RecordFile>,
    pub(super) record: Record,
    pub(super) copies: Copies,
    /// For an app.
    pub(super) local: Option<LocalFiles>,
    /// Whether the service has the installed files already, so that the next hook only checks them.
    pub(super) skips_reload: bool,
    /// The installed set, if this process has built it; used to restore it.
    pub(super) desired: Option<Arc<DesiredSet>>,
    /// Whether the files on disk must be inspected before the set counts as installed.
    pub(super) needs_inspection: bool,
    /// The set that the check command rejected, as long as that is the current problem.
    pub(super) rejected: Option<RejectedSet>,
    pub(super) last_good: LastGood,
    /// For an encryption certificate.
    pub(super) held_keys: Option<HeldKeys>,
    /// Whether the installed files have a key that has turned out to be retired.
    pub(super) has_retired_key: bool,
    /// The files of the last good state, if this process has built them.
    pub(super) good_files: Option<GoodFiles>,
    /// The values of the installed set, until they are kept as the last good state.
    pub(super) candidate: Option<Arc<Values>>,
    pub(super) trial: Trial,
    /// The last revision of the holder that this node has asked for since its last problem.
    pub(super) followed: u64,
    /// The last revision that has failed on the holder, and that this node has read.
    pub(super) followed_rejection: u64,
    /// The [corrections of other sets](crate::monitor::Progress::corrections) that this one has followed.
    pub(super) followed_corrections: u64,
    /// Whether the service has failed with the installed files, and there were no others to return to.
    pub(super) is_suspect: bool,
    /// When the service got the installed files.
    pub(super) loaded_at: Instant,
    /// When to try the set again that the record names as failed.
    pub(super) retry: Option<RejectedSet>,
    /// The digest of a set whose hook has failed, but also with the last good files.
    pub(super) excused: Option<String>,
    /// The last certificate that may be installed on other nodes first.
    pub(super) offer: Option<Offer>,
    /// Whether other nodes may install a new certificate first.
    pub(super) takes_turns: bool,
    pub(super) expiry_noticed: Option<ExpiryNotice>,
    /// Whether the cluster lacks the certificate but knows of no deletion, so that its files stay.
    pub(super) is_missing_undeleted: bool,
    /// Set while the cluster has lost the history of the values. It explains every other problem.
    reverted: Option<String>,
    pub(super) statuses: Statuses,
    pub(super) status: SetStatus,
}

impl Reconciler {
    pub(crate) fn new(
        settings: Arc<SetSettings>,
        place: Place,
        mirrors: Arc<MirrorPool>,
        file: RecordFile,
        copies: Copies,
        statuses: Statuses,
    ) -> Self {
        let status = SetStatus {
            prefixes: settings.prefixes.clone(),
            ..SetStatus::default()
        };
        let mut reconciler = Self {
            record: file.load(),
            record_file: Arc::new(file),
            copies,
            local: LocalFiles::of(&settings),
            skips_reload: false,
            last_good: mirrors.last_good_in_memory(),
            settings,
            place,
            mirrors,
            desired: None,
            // Files may have changed while no agent was running.
            needs_inspection: true,
            rejected: None,
            good_files: None,
            held_keys: None,
            has_retired_key: false,
            candidate: None,
            trial: Trial::default(),
            followed: 0,
            followed_rejection: 0,
            followed_corrections: 0,
            is_suspect: false,
            loaded_at: Instant::now(),
            retry: None,
            excused: None,
            offer: None,
            takes_turns: false,
            expiry_noticed: None,
            is_missing_undeleted: false,
            reverted: None,
            statuses,
            status,
        };
        reconciler.resolve_pending_installation();
        let installed = reconciler.record.installed.as_ref();
        reconciler.status.revision = installed.map_or(0, |installed| installed.revision);
        reconciler.publish_progress(|progress| progress.captures = reconciler.settings.captures());
        reconciler.publish();
        reconciler
    }

    /// Runs until `stop` becomes true.
    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) {
        self.last_good = self.mirrors.last_good(self.settings.name.as_str()).await;
        let Some(mut feed) = self.open_feed(&mut stop).await else {
            return;
        };
        self.takes_turns = true;
        self.recall_installed(&mut feed).await;
        let mut schedule = Schedule::new(&self.settings);
        loop {
            self.publish_progress(|progress| progress.busy_since = Some(Instant::now()));
            self.reconcile(&mut feed).await;
            self.publish_progress(|progress| progress.busy_since = None);
            self.note_damage().await;
            // A takeover must know whether the installed files are the ones that have worked.
            if self.is_standby() && self.good_files.is_none() {
                self.build_last_good(&feed).await;
            }
            if *stop.borrow() {
                return;
            }
            if schedule.is_hook_due(&self.record) {
                // The status includes the error.
                let _ = self.run_hook(&mut feed, &mut stop).await;
                schedule.hook_ran(&self.settings, &self.record);
            }
            if !self.wait(&mut feed, &mut schedule, &mut stop).await {
                return;
            }
        }
    }

    /// Follows the service until there is something to install or to run. Returns `false` if the agent stops.
    async fn wait(
        &mut self,
        feed: &mut Feed,
        schedule: &mut Schedule,
        stop: &mut watch::Receiver<bool>,
    ) -> bool {
        let hook = schedule.next_hook().filter(|_| self.is_hook_pending());
        let retry = self
            .is_unfinished()
            .then(|| schedule::retry_at(self.rejected.as_ref()));
        let usage = self.usage();
        while !self.follow_trial(feed).await && !self.review_keys(feed).await {
            tokio::select! {
                changed = feed.changed() => return changed && tokio::select! {
                    () = feed.until_quiet(self.settings.settle.get()) => true,
                    () = stopped(stop) => false,
                },
                () = schedule::until(Some(schedule.next_inspection())) => {
                    schedule.inspected();
                    self.inspect_and_repair().await;
                    break;
                }
                () = app::scan_due(&mut self.local) => if Box::pin(self.follow_local_changes(feed)).await {
                    break;
                },
                () = schedule::until(hook) => break,
                () = schedule::until(retry) => break,
                () = stopped(stop) => return false,
                _ = tokio::time::timeout(Trial::TICK, usage.changed()) => {}
            }
        }
        true
    }

    /// Installs the current values once, and runs the hook if it is pending.
    pub(crate) async fn run_once(mut self) -> Result<(), ReconcileError> {
        let mut feed = self.new_feed().await?;
        self.recall_installed(&mut feed).await;
        // An operator asks for it, so a set that has failed is tried again.
        self.record.failed = None;
        self.reconcile(&mut feed).await;
        if self.status.problem.is_none() {
            self.inspect_and_repair().await;
        }
        if let Some(problem) = &self.status.problem {
            return Err(ReconcileError::NotInstalled(problem.clone()));
        }
        let (_running, mut stop) = watch::channel(false);
        match self.is_hook_pending() {
            true => self.run_hook(&mut feed, &mut stop).await,
            false => Ok(()),
        }
    }

    async fn new_feed(&self) -> Result<Feed, ReadError> {
        let settings = &self.settings;
        let place = self.place.clone();
        let feed = Feed::open(&self.mirrors, &settings.prefixes, settings.secrets, place).await?;
        Ok(match settings.certificate {
            Some(_) => feed.mix_cached(),
            None => feed,
        })
    }

    /// Opens the feed, and retries until that succeeds. `None` if the agent stops first.
    async fn open_feed(&mut self, stop: &mut watch::Receiver<bool>) -> Option<Feed> {
        loop {
            let opened = tokio::select! {
                opened = self.new_feed() => opened,
                () = stopped(stop) => return None,
            };
            match opened {
                Ok(feed) => return Some(feed),
                Err(error) => {
                    self.report_problem(0, chain(&error));
                    Box::pin(self.do_without_feed(&error, stop)).await;
                }
            }
            self.note_damage().await;
            tokio::select! {
                () = tokio::time::sleep(FEED_RETRY_DELAY) => {}
                () = stopped(stop) => return None,
            }
        }
    }

    pub(super) async fn follow_versions(&self, feed: &mut Feed) {
        if let Some(certificate) = self.settings.certificate.as_ref().filter(|it| !it.trust) {
            feed.follow_versions(&self.mirrors, &certificate.name).await;
        }
    }

    /// Installs the current values if they differ from the installed set, or else keeps the last good ones in place.
    pub(super) async fn reconcile(&mut self, feed: &mut Feed) {
        self.follow_versions(feed).await;
        let values = feed.values().await;
        self.status.confirmed = Instant::now().checked_sub(feed.age());
        self.status.is_offline = feed.is_offline();
        self.reverted = feed.reverted();
        let values = match values {
            Ok(values) => Arc::new(self.with_lost_keys(feed, values).await),
            Err(not_ready) => {
                self.report_problem(0, not_ready.to_string());
                return self.ensure_working_files(feed).await;
            }
        };
        self.remove_if_deleted(&values).await;
        self.note_definition(&values);
        let revision = values.revision;
        if values.is_confirmed {
            self.lower_revision(revision).await;
        }
        let installed = self.record.installed.as_ref();
        let may_be_older = !values.is_confirmed
            && installed.is_some_and(|installed| revision < installed.revision);
        let built = self
            .build(&values, self.record.installed.clone(), None)
            .await;
        if may_be_older && !built.as_ref().is_ok_and(|built| self.is_installed(built)) {
            let why = format!(
                "the available values are of revision {revision}, which is older than the installed one; \
                 waiting for a server that is up to date"
            );
            return self.report_problem(0, why);
        }
        match built {
            Err(why) => self.report_problem(revision, why),
            Ok(desired) => match self.objection(feed, &desired).await {
                Some(why) => self.report_problem(revision, why),
                None => self.install_if_changed(Arc::new(desired), &values).await,
            },
        }
        if let (None, Some(problem)) = (&self.status.problem, feed.problem()) {
            self.report_problem(0, problem);
        }
        if self.is_unfinished() {
            self.ensure_working_files(feed).await;
        }
        self.notice_expiry();
        self.publish_progress(|progress| progress.extents = Some(values.extents.clone()));
    }

    /// After an accepted revert, the installed revision would hide that the set is behind, and outrank the cache.
    async fn lower_revision(&mut self, newest: u64) {
        self.status.revision = self.status.revision.min(newest);
        if let Some(installed) = &mut self.record.installed
            && installed.revision > newest
        {
            installed.revision = newest;
            self.discard_last_good().await;
            if let Err(why) = self.save_record().await {
                self.report_problem(0, why);
            }
        }
    }

    /// `layout` replaces that of the settings.
    pub(super) async fn build(
        &self,
        values: &Arc<Values>,
        installed: Option<Installed>,
        layout: Option<Layout>,
    ) -> Result<DesiredSet, String> {
        let (settings, values) = (Arc::clone(&self.settings), Arc::clone(values));
        let building = tokio::task::spawn_blocking(move || {
            let files = layout.as_ref().map_or(&settings.files, |it| &it.files);
            DesiredSet::build_files(&settings, files, &values, installed.as_ref())
        });
        match building.await {
            Ok(built) => built.map_err(|error| chain(&error)),
            Err(_) => Err("building the files panicked; this is a bug in kvagent".to_owned()),
        }
    }

    /// Whether the installed set has the same contents.
    pub(super) fn is_installed(&self, desired: &DesiredSet) -> bool {
        let installed = self.record.installed.as_ref();
        installed.is_some_and(|installed| installed.digest == desired.digest)
    }

    async fn install_if_changed(&mut self, desired: Arc<DesiredSet>, values: &Arc<Values>) {
        let held_back = desired.held_back.join("; ");
        if self.is_installed(&desired) {
            // The installed contents are those of the newer revision as well.
            self.status.revision = self.status.revision.max(desired.revision);
            if let Some(installed) = &mut self.record.installed {
                // Another certificate of a bundle may be the next one that expires.
                installed.certificate = desired.certificate.clone();
                // The same files may have been captured meanwhile.
                installed.manifest = desired.app.as_ref().map(|app| app.manifest.clone());
            }
            self.desired = Some(desired);
            if !self.needs_inspection || self.inspect_and_repair().await {
                self.finish(values, held_back).await;
            }
            return;
        }
        self.keep_if_passing().await;
        if self.install(desired).await {
            if std::mem::take(&mut self.is_suspect) {
                self.publish_progress(|progress| progress.corrections += 1);
            }
            self.finish(values, held_back).await;
        }
    }

    /// The set is installed, perhaps without the changes of some files.
    async fn finish(&mut self, values: &Arc<Values>, held_back: String) {
        if self.record.failed.is_some() && !self.is_failed_set_installed() {
            self.publish_progress(|progress| progress.corrections += 1);
            self.forget_failure().await;
        }
        // Otherwise the files could not be built again from these values alone.
        self.candidate = held_back.is_empty().then(|| Arc::clone(values));
        match held_back.is_empty() {
            true => self.clear_problem(),
            false => self.report_problem(values.revision, held_back),
        }
    }

    fn is_unfinished(&self) -> bool {
        self.status.problem.is_some() || self.status.waits_for.is_some()
    }

    fn clear_problem(&mut self) {
        if self.status.problem.is_some() {
            self.followed = 0;
        }
        self.rejected = None;
        self.status.problem = self.reverted.clone();
        self.status.waits_for = None;
        self.status.offered = 0;
        self.publish();
    }

    pub(super) async fn save_record(&self) -> Result<(), String> {
        let (file, record) = (Arc::clone(&self.record_file), self.record.clone());
        let saved = tokio::task::spawn_blocking(move || file.save(&record)).await;
        match saved {
            Ok(saved) => saved.map_err(|error| chain(&error)),
            Err(_) => Err(super::WRITE_PANICKED.to_owned()),
        }
    }

    /// For changes whose loss costs only another attempt after a restart.
    pub(super) async fn try_save_record(&self) {
        if let Err(why) = self.save_record().await {
            tracing::warn!(set = %self.settings.name, why, "cannot save the record of a set");
        }
    }

    /// Reports why the set is not up to date. `offered` is the revision that was not installed, or 0.
    pub(super) fn report_problem(&mut self, offered: u64, why: String) {
        let why = self.reverted.clone().unwrap_or(why);
        if self.status.problem.as_ref() != Some(&why) {
            tracing::warn!(set = %self.settings.name, why, "a set is not up to date");
        }
        self.rejected = None;
        self.status.problem = Some(why);
        self.status.offered = offered;
        self.publish();
    }

    pub(super) fn publish_progress(&self, change: impl FnOnce(&mut Progress)) {
        self.statuses
            .publish_progress(self.settings.name.as_str(), change);
    }

    pub(super) fn publish(&mut self) {
        let installed = self.record.installed.as_ref();
        let files = installed.map_or(&[][..], |installed| &installed.files);
        self.status.files = files
            .iter()
            .map(|file| FileStatus {
                path: file.path.display().to_string(),
                digest: file.public_digest.clone(),
            })
            .collect();
        self.status.digest = installed.map_or_else(String::new, Installed::public_digest);
        self.status.hook = self.hook_status();
        let is_proven = self.record.failed.as_ref().is_some_and(|it| it.is_proven);
        self.status.has_working_fallback = self.status.problem.is_some()
            && (is_proven || self.status.hook == HookStatus::Succeeded);
        self.status.has_failed = self.record.failed.is_some() && !self.is_failed_set_installed();
        self.status.certificate = self.certificate_status();
        self.status.notes = self.notes();
        self.publish_trial();
        self.statuses
            .publish(self.settings.name.as_str(), self.status.clone());
    }
}

/// Returns when `stop` becomes true or its sender is gone.
pub(super) async fn stopped(stop: &mut watch::Receiver<bool>) {
    let _ = stop.wait_for(|stop| *stop).await;
}

const FEED_RETRY_DELAY: Duration = Duration::from_secs(1);
