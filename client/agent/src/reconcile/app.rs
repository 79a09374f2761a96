//! What a set does differently for an app: its files are at their real paths, are checked there, and may change locally.

use std::{future::pending, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use holdfast_app::{App, Changes, Definition, Scope};
use holdfast_os::FolderWatcher;
use tokio::time::{Instant, sleep_until};

use super::{Reconciler, error::InstallFailure, hook, installation::run_blocking};
use crate::{
    error::chain,
    install::{
        DesiredSet, Installed,
        app::{AppFiles, LocalChanges, Lost},
    },
    settings::SetSettings,
    values::Values,
};

/// What is known about the files on this node.
pub(super) struct LocalFiles {
    pub(super) scope: Arc<Scope>,
    /// Without one, changes are found only by the regular scans.
    pub(super) watcher: Option<FolderWatcher>,
    pub(super) next_scan: Instant,
    /// The changes that the last scan has found, and since when scans keep finding other ones.
    pub(super) seen: (Changes, Option<Instant>),
    /// Since when the files are known to have had those changes.
    pub(super) seen_at: Instant,
    /// When the watcher has last reported a change that no scan has seen yet.
    pub(super) changed_at: Option<Instant>,
    /// Why files differ from the store.
    pub(super) note: Option<String>,
    /// Set for an installation that replaces the changes that would otherwise be captured.
    pub(super) discards_changes: bool,
    /// The [echoes](holdfast_app::Entry::echoes) of the files that the service was last told to load.
    pub(super) echoes: Option<u8>,
    /// Whether changes may be left from a time as the holder, rather than made on a standby.
    pub(super) may_be_leftovers: bool,
    /// Until the service has the last installation.
    #[cfg(windows)]
    pub(super) reinstall: Option<Reinstall>,
    /// The digest of the files that the service had when an installation began.
    loaded: Option<String>,
    is_outdated: bool,
    /// Whether the service had loaded the last good files when others were installed.
    was_up_to_date: bool,
}

/// Repeats an installation. Other changes that the service has made since stay.
#[cfg(windows)]
pub(crate) type Reinstall = Arc<dyn Fn() -> Result<Changes, holdfast_app::AppError> + Send + Sync>;

impl LocalFiles {
    pub(super) fn of(settings: &SetSettings) -> Option<Self> {
        let scope = settings.app.as_ref()?.scope().ok()?;
        let watcher = FolderWatcher::new().inspect_err(|error| {
            tracing::warn!(%error, "cannot watch the files of an app; raise fs.inotify.max_user_instances");
        });
        Some(Self {
            scope: Arc::new(scope),
            watcher: watcher.ok(),
            next_scan: Instant::now(),
            seen: Default::default(),
            seen_at: Instant::now(),
            changed_at: None,
            note: None,
            discards_changes: false,
            echoes: None,
            may_be_leftovers: true,
            #[cfg(windows)]
            reinstall: None,
            loaded: None,
            is_outdated: false,
            was_up_to_date: false,
        })
    }

    pub(super) fn scan_within(&mut self, time: Duration) {
        self.next_scan = self.next_scan.min(Instant::now() + time);
    }
}

/// Waits until the files should be compared with the installed ones. Can be cancelled.
pub(super) async fn scan_due(local: &mut Option<LocalFiles>) {
    let Some(local) = local else {
        return pending().await;
    };
    while let Some(watcher) = &mut local.watcher {
        let changed = tokio::select! {
            () = sleep_until(local.next_scan) => return,
            changed = watcher.changed() => changed,
        };
        match changed {
            Ok(files) if files.iter().any(|file| local.scope.contains_file(file)) => {
                local.changed_at = Some(Instant::now());
                local.scan_within(SCAN_DELAY);
            }
            Ok(_) => {}
            Err(_) => local.watcher = None,
        }
    }
    sleep_until(local.next_scan).await;
}

impl Reconciler {
    /// The check and the reload follow as the hook, when all files are in place.
    pub(super) async fn replace_app_files(
        &mut self,
        desired: &DesiredSet,
        files: &AppFiles,
    ) -> Result<(), InstallFailure> {
        let (is_repair, is_loaded) = (self.is_installed(desired), !self.is_hook_pending());
        let (before, had_good_files) = (self.record.installed.clone(), self.has_good_files());
        let captures = self.settings.captures();
        // Whether the service uses what is on the disk. An interrupted first installation may have changed that.
        let is_in_use = match &before {
            None => self.record.serial == 0,
            Some(before) => captures && !has_pushed_files(before, files),
        };
        let (is_fallback, lost) = (
            self.is_failed_set_installed(),
            self.lost_contents(files).await,
        );
        let was_whole = before.iter().all(|it| it.interrupted.is_empty());
        let local = self
            .local
            .as_mut()
            .expect("the settings of an app were checked");
        if was_whole {
            let loaded = before.as_ref().filter(|_| is_loaded);
            local.loaded = loaded.map(|it| it.digest.clone());
        }
        // A full disk must not restart the service at each attempt.
        let is_undone = !was_whole && local.loaded.as_ref() == Some(&desired.digest);
        let merges = !std::mem::take(&mut local.discards_changes) && (captures || is_repair);
        let (scope, files, copies) = (Arc::clone(&local.scope), files.clone(), self.copies.clone());
        let node = self.place.node_name().unwrap_or_default().to_owned();
        #[cfg(windows)]
        {
            let (scope, files, copies, before) =
                (scope.clone(), files.clone(), copies.clone(), before.clone());
            // With its own name, the node would win against the store.
            let install = move || {
                files.install(
                    &scope,
                    before.as_ref(),
                    LocalChanges::Merge(""),
                    &Lost::default(),
                    &copies,
                )
            };
            local.reinstall = Some(Arc::new(install));
        }

        self.record.serial += 1;
        let mut pending = Installed::new(desired, self.record.serial, None);
        if let Some(before) = before.as_ref().filter(|_| is_repair) {
            pending.revision = pending.revision.max(before.revision);
        }
        self.record.pending = Some(pending);
        self.save_record().await?;
        crate::fault::crash_at("intended");
        let written = run_blocking(move || {
            let local = if merges {
                LocalChanges::Merge(&node)
            } else {
                LocalChanges::Replace
            };
            files.install(&scope, before.as_ref(), local, &lost, &copies)
        });
        let written = written.await;
        crate::fault::crash_at("installed");
        let written = written.inspect_err(|_| {
            self.resolve_pending_installation();
            (self.desired, self.needs_inspection) = (None, true);
        })?;
        self.record.installed = self.record.pending.take();

        let echoes = written
            .values()
            .flatten()
            .map(|entry| entry.echoes.unwrap_or(0))
            .min();
        let is_needless =
            was_whole && (echoes >= Some(MAX_ECHOES) || (written.is_empty() && is_in_use));
        self.skips_reload = is_loaded && (is_needless || is_undone);
        if let Some(local) = &mut self.local {
            // A fallback keeps what the failed installation has found.
            if !is_fallback {
                local.was_up_to_date = is_loaded && had_good_files;
            }
            local.echoes = (!self.skips_reload).then_some(echoes.unwrap_or(0));
            local.note = None;
            local.scan_within(Duration::ZERO);
        }
        let saved = self.save_record().await;
        crate::fault::crash_at("recorded");
        Ok(saved?)
    }

    /// Asks the store about the installed contents that `next` does not have.
    async fn lost_contents(&self, next: &AppFiles) -> Lost {
        let installed = self
            .record
            .installed
            .as_ref()
            .and_then(|it| it.manifest.as_ref());
        let (Some(installed), Some(settings)) = (installed, &self.settings.app) else {
            return Lost::default();
        };
        let mut replaced = installed.contents.clone();
        replaced.retain(|digest, _| !next.manifest.contents.contains_key(digest));
        let mut lost = Lost {
            perhaps: replaced.keys().cloned().collect(),
            ..Lost::default()
        };
        if self.status.is_offline {
            return lost;
        }
        let app = &App::new(
            &self.mirrors.client().with_timeout(HISTORY_TIMEOUT),
            &settings.name,
            "",
        );
        let ask =
            |(digest, name): (String, String)| async move { (app.remembers(&name).await, digest) };
        let mut answers = stream::iter(replaced)
            .map(ask)
            .buffer_unordered(HISTORY_REQUESTS);
        while let Some((Ok(is_remembered), digest)) = answers.next().await {
            lost.perhaps.remove(&digest);
            lost.certainly.extend((!is_remembered).then_some(digest));
        }
        lost
    }

    /// Runs the check of an app on the files as they are.
    pub(super) async fn check_app(&self, revision: u64) -> Result<(), String> {
        let Some(check) = self
            .settings
            .check
            .as_ref()
            .filter(|_| self.local.is_some())
        else {
            return Ok(());
        };
        let checked = hook::check(check, &self.hook_context(None, revision)).await;
        checked.map_err(|error| format!("the check failed: {}", chain(&error)))
    }

    /// Whether the service had the last good files before the ones that were just replaced by them.
    pub(super) fn was_up_to_date(&self) -> bool {
        self.local
            .as_ref()
            .is_some_and(|local| local.was_up_to_date)
    }

    /// A fallback removes no captured file.
    pub(super) fn with_captured_files(&self, good: DesiredSet, values: &Values) -> DesiredSet {
        let installed = self
            .record
            .installed
            .as_ref()
            .and_then(|it| it.manifest.as_ref());
        let (Some(installed), Some(files)) = (installed, good.app.clone()) else {
            return good;
        };
        let source = self.desired.as_ref().and_then(|it| it.app.as_ref());
        DesiredSet::of_app(
            &self.settings,
            files.with_captured(installed, source),
            values,
        )
    }

    pub(super) fn note_definition(&mut self, values: &Values) {
        if let (Some(app), Some(local)) = (&self.settings.app, &mut self.local) {
            let stored = values
                .plain(&app.name.definition_key().to_string())
                .ok()
                .flatten();
            let differs =
                |stored| !Definition::read(stored).is_ok_and(|it| it.digest() == app.definition);
            local.is_outdated = stored.is_some_and(differs);
        }
    }

    /// What needs a person, although the set is installed.
    pub(super) fn notes(&self) -> Vec<String> {
        let (Some(app), Some(local)) = (&self.settings.app, &self.local) else {
            return self.keystore_note().into_iter().collect();
        };
        let name = &app.name;
        let outdated = local.is_outdated.then(|| {
            format!(
                "the definition of {name} has changed; run `kvctl app attach {name}` on this node"
            )
        });
        let conflicts = Some(self.copies.conflicts()).filter(|count| *count > 0).map(|count| {
            format!(
                "a conflict: the stored files have replaced {count} local change(s); run `kvagent copies --app {name}` on this node, \
                 and restore or remove each copy"
            )
        });
        [outdated, conflicts, local.note.clone()]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// Whether a person has changed files, and not the service.
fn has_pushed_files(installed: &Installed, next: &AppFiles) -> bool {
    let changes = installed
        .manifest
        .iter()
        .flat_map(|it| it.changes_to(&next.manifest));
    changes
        .flat_map(|(_, entry)| entry)
        .any(|entry| entry.captured_by.is_none())
}

/// Lets a program finish most saves before the first scan.
const SCAN_DELAY: Duration = Duration::from_millis(50);
/// Nodes whose services rewrite a file at each reload stop here. Such a change is installed without a reload.
const MAX_ECHOES: u8 = 3;
/// It delays a fallback without a quorum.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(5);
const HISTORY_REQUESTS: usize = 16;
