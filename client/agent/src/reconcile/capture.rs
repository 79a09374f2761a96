//! Follows the local changes of an app: reports them, or with `capture` publishes them.
//!
//! Invariants:
//! 1. A change is published only when two scans agree on it, no program has its file open, and the check passes.
//! 2. With failover, only the holder publishes, on the condition that it still is the holder.
//! 3. A change counts as local until the store has delivered it back. So a lost answer or a crash loses nothing.

use std::{path::Path, sync::Arc, time::Duration};

use holdfast_app::{
    App, AppError, Changes, Files, Kind, Manifest, Scan, scan, windows_path::shown,
};
use holdfast_client::{Condition, Transaction};
use tokio::time::Instant;

use super::{
    Reconciler,
    app::LocalFiles,
    installation::{run_blocking, summarize},
};
use crate::{error::chain, install::app::local_changes, values::Feed};

/// The result of a scan.
struct Local {
    base: Manifest,
    scan: Scan,
    changes: Changes,
}

/// Why changes are not published now.
enum Delay {
    /// It passes by itself.
    Briefly(String),
    /// Until the files change again.
    Lasting(String),
}

impl Reconciler {
    /// Returns whether the set must be reconciled now.
    pub(super) async fn follow_local_changes(&mut self, feed: &Feed) -> bool {
        let installs = self.status.installs;
        let note = match self.scan_local().await {
            Ok(Some(mut found)) => {
                let Some(settled) = self
                    .local
                    .as_mut()
                    .and_then(|local| local.settled(&found.changes))
                else {
                    return false;
                };
                let refusal = found
                    .scan
                    .refusal()
                    .map(|why| format!("{why}, and cannot be stored; add it to --exclude"));
                found.changes = settled;
                self.handle_changes(feed, found).await.or(refusal)
            }
            Ok(None) => None,
            Err(why) => Some(format!("cannot look for local changes: {why}")),
        };
        if let Some(local) = &mut self.local {
            if note.is_some() && note != local.note {
                tracing::warn!(set = %self.settings.name, note, "files differ from the store");
            }
            local.note = note;
        }
        self.publish();
        self.status.installs > installs
    }

    /// The service has stopped, and another node is about to take over. Returns whether nothing is left to publish.
    pub(super) async fn publish_last_changes(&mut self) -> bool {
        let Ok(Some(found)) = self.scan_local().await else {
            return false;
        };
        let published = self.capture(found, true).await;
        if let Err(Delay::Briefly(why) | Delay::Lasting(why)) = &published {
            tracing::warn!(set = %self.settings.name, why, "the last changes were not published");
        }
        published.is_ok()
    }

    /// `None` while no installation has ended.
    async fn scan_local(&mut self) -> Result<Option<Local>, String> {
        let Some(local) = &mut self.local else {
            return Ok(None);
        };
        local.next_scan = Instant::now() + self.settings.inspect.get();
        let installed = self
            .record
            .installed
            .clone()
            .filter(|it| it.interrupted.is_empty());
        let Some((base, installed)) = installed.and_then(|it| Some((it.manifest.clone()?, it)))
        else {
            return Ok(None);
        };
        let scope = Arc::clone(&local.scope);
        let found = run_blocking(move || {
            let scan = scan(&scope, &base)?;
            let changes = local_changes(&scope, &installed, &scan.manifest);
            Ok::<_, AppError>(Local {
                base,
                scan,
                changes,
            })
        });
        let found = found.await?;
        local.watch(&found.scan.manifest);
        Ok(Some(found))
    }

    /// Returns a note if they stay unpublished.
    async fn handle_changes(&mut self, feed: &Feed, found: Local) -> Option<String> {
        let is_holder = self.usage().facts().fence.is_some();
        let local = self.local.as_mut()?;
        local.may_be_leftovers = is_holder || (local.may_be_leftovers && !found.changes.is_empty());
        let is_standby = !is_holder && self.statuses.is_needed(self.settings.name.as_str());
        let is_edited_on_standby = is_standby && !local.may_be_leftovers;
        if found.changes.is_empty() {
            return None;
        }
        let (name, paths) = (
            self.settings.name.clone(),
            summarize(&Vec::from_iter(
                found.changes.keys().map(|path| shown(path)),
            )),
        );
        if !self.settings.captures() || is_edited_on_standby {
            return Some(format!(
                "local changes were not pushed; `kvctl app push {name}` publishes them: {paths}"
            ));
        }
        let published = match is_standby {
            _ if feed.is_offline() => Err(Delay::Briefly("no server answers".to_owned())),
            true => self.yield_to_holder().await,
            false => self.capture(found, false).await,
        };
        match published.err()? {
            Delay::Briefly(why) => {
                self.local.as_mut()?.scan_within(RETRY_DELAY);
                Some(format!(
                    "local changes are not published yet, because {why}: {paths}"
                ))
            }
            Delay::Lasting(why) => Some(format!(
                "local changes are not published, because {why}; correct that, or use `kvctl app push {name}`"
            )),
        }
    }

    /// What a holder has left waits for its return. If another node runs the service, they are a conflict.
    async fn yield_to_holder(&mut self) -> Result<(), Delay> {
        let waits = || Delay::Briefly("this node does not run the service".to_owned());
        let name = self.settings.name.as_str().parse().map_err(|_| waits())?;
        let services = self.mirrors.client().with_timeout(TIMEOUT).services();
        let holder = services
            .get(&name)
            .await
            .ok()
            .and_then(|(service, _)| service.holder);
        let is_elsewhere =
            holder.is_some_and(|it| Some(it.node.as_str()) != self.place.node_name());
        let (Some(desired), Some(local), true) =
            (self.desired.clone(), &mut self.local, is_elsewhere)
        else {
            return Err(waits());
        };
        local.discards_changes = true;
        self.try_install(&desired).await.map_err(|_| waits())?;
        if let Some(local) = &mut self.local {
            local.may_be_leftovers = false;
        }
        Ok(())
    }

    /// Merges the changes into the stored files. Conflicts are resolved when the other side's change is installed here.
    async fn capture(&mut self, mut found: Local, is_last: bool) -> Result<(), Delay> {
        let (Some(settings), Some(local)) = (&self.settings.app, &mut self.local) else {
            return Ok(());
        };
        let node = self.place.node_name().unwrap_or_default();
        let echoes = local
            .echoes
            .filter(|_| self.loaded_at.elapsed() < ECHO_TIME);
        let held = hold_back(local, &mut found);
        for entry in found.changes.values_mut().flatten() {
            (entry.captured_by, entry.echoes) =
                (Some(node.to_owned()), echoes.map(|it| it.saturating_add(1)));
        }
        if !found.changes.is_empty() {
            let client = self.mirrors.client().with_timeout(TIMEOUT);
            self.merge_into_store(&App::new(&client, &settings.name, REASON), &found, is_last)
                .await?;
        }
        held.map_or(Ok(()), |why| Err(Delay::Lasting(why)))
    }

    /// If the stored files have failed, all files of the node that runs the service take their place. Otherwise its changes would
    /// return with the failed ones, and be undone with them.
    async fn instead_of_rejected(
        &self,
        stored: &Files,
        found: &Local,
    ) -> Result<Option<Local>, Delay> {
        let failed = self
            .record
            .failed
            .as_ref()
            .filter(|_| !self.is_failed_set_installed());
        let runs_alone = cfg!(windows) || self.usage().facts().fence.is_some();
        let (Some(local), true) = (
            &self.local,
            runs_alone && failed.is_some_and(|it| stored.written <= it.revision),
        ) else {
            return Ok(None);
        };
        let own = found.base.merge(&found.base, &found.changes, None).manifest;
        let base = stored.manifest.within(&local.scope);
        // The store has deleted the contents that the failed change has replaced.
        let scope = Arc::clone(&local.scope);
        let scan = run_blocking(move || scan(&scope, &Manifest::default())).await;
        Ok(Some(Local {
            changes: base.changes_to(&own),
            scan: scan.map_err(Delay::Briefly)?,
            base,
        }))
    }

    async fn merge_into_store(&self, app: &App, found: &Local, is_last: bool) -> Result<(), Delay> {
        let failed = |error: AppError| Delay::Briefly(format!("of an error ({})", chain(&error)));
        let (node, mut is_checked) = (self.place.node_name(), false);
        for _ in 0..ATTEMPTS {
            let stored = app.files().await.map_err(failed)?;
            if stored.written == 0 {
                return Err(Delay::Lasting("the app was removed".to_owned()));
            }
            // A write would revert the rollout.
            if stored.is_rolling_out && !is_last {
                return Err(Delay::Briefly(
                    "another change is being rolled out".to_owned(),
                ));
            }
            let whole = self.instead_of_rejected(&stored, found).await?;
            let found = whole.as_ref().unwrap_or(found);
            let mut manifest = stored
                .manifest
                .merge(&found.base, &found.changes, node)
                .manifest;
            manifest.restore_folders(&[&found.scan.manifest]);
            if manifest.entries == stored.manifest.entries {
                return Ok(());
            }
            if !std::mem::replace(&mut is_checked, true) {
                self.check_app(stored.revision)
                    .await
                    .map_err(Delay::Lasting)?;
            }
            let fence = self.usage().facts().fence;
            let conditions = match fence {
                Some((holder, token)) => {
                    Transaction::new().when(Condition::unchanged(&holder, token))
                }
                None if self.statuses.is_needed(self.settings.name.as_str()) => break,
                None => Transaction::new(),
            };
            app.upload(&mut manifest, &found.scan.contents)
                .await
                .map_err(failed)?;
            let note = format!("captured on {}", node.unwrap_or_default());
            let switched = app.switch(&stored, &manifest, conditions, note).await;
            // A later change deletes what this leaves. After an unknown outcome, the contents may still be needed.
            if let Ok(_) | Err(AppError::Conflict) = switched {
                let (app, ended) = (app.clone(), [stored.manifest, manifest]);
                tokio::spawn(async move { drop(app.collect(&[&ended[0], &ended[1]]).await) });
            }
            match switched {
                Err(AppError::Conflict) => {}
                switched => return switched.map(drop).map_err(failed),
            }
        }
        Err(Delay::Briefly(
            "other nodes write at the same time".to_owned(),
        ))
    }
}

impl LocalFiles {
    /// The changes, once two scans agree on them. If some never settle, the others after a while.
    fn settled(&mut self, changes: &Changes) -> Option<Changes> {
        let (earlier, since) = std::mem::replace(&mut self.seen, (changes.clone(), None));
        let is_recent = self.seen_at.elapsed() < SETTLE_TIME;
        let changed_at = self.changed_at.take();
        if *changes != earlier {
            self.seen_at = changed_at.unwrap_or_else(Instant::now).max(self.seen_at);
        }
        if changes.is_empty() || (*changes == earlier && !is_recent) {
            return Some(changes.clone());
        }
        self.scan_within(SETTLE_TIME.saturating_sub(self.seen_at.elapsed()));
        let since = since.unwrap_or_else(Instant::now);
        self.seen.1 = Some(since).filter(|since| since.elapsed() < MAX_SETTLE_TIME);
        let agreed = changes
            .iter()
            .filter(|(path, change)| earlier.get(*path) == Some(change));
        self.seen.1.is_none().then(|| {
            agreed
                .map(|(path, change)| (path.clone(), change.clone()))
                .collect()
        })
    }

    /// Watches the folders that a scan has found, and those that contain the paths of the app.
    fn watch(&mut self, present: &Manifest) {
        let Some(watcher) = &mut self.watcher else {
            return;
        };
        let folders = present
            .entries
            .iter()
            .filter(|(_, entry)| entry.is_folder());
        let parents = self
            .scope
            .paths()
            .iter()
            .filter_map(|path| Path::new(path).parent()?.to_str());
        for folder in folders.map(|(path, _)| path.as_str()).chain(parents) {
            if let Err(error) = watcher.watch(&self.scope.on_disk(folder)) {
                tracing::debug!(%error, folder, "cannot watch a folder");
            }
        }
        // What has changed during the scan may be half written.
        if watcher
            .take_changes()
            .iter()
            .any(|file| self.scope.contains_file(file))
        {
            self.seen_at = Instant::now();
            self.scan_within(SETTLE_TIME);
        }
    }
}

/// Removes the changes that look like an accident. Returns the reason for the first.
fn hold_back(local: &LocalFiles, found: &mut Local) -> Option<String> {
    let (base, present) = (&found.base, &found.scan.manifest);
    let is_emptied = |path: &str| {
        present.entries.contains_key(path)
            && base.count_within(path) > 1
            && present.count_within(path) == 0
    };
    let mut first = None;
    found.changes.retain(|path, change| {
        let is_open = local
            .watcher
            .as_ref()
            .is_some_and(|it| it.is_being_written(&local.scope.on_disk(path)));
        let before = base.entries.get(path).map(|entry| &entry.kind);
        let mut folders = Path::new(path).ancestors().filter_map(Path::to_str);
        let why = match (before, change.as_ref().map(|entry| &entry.kind)) {
            _ if is_open => format!("a program is still writing {}", shown(path)),
            _ if found.scan.hard_links.contains(path) => format!("{} is a hard link", shown(path)),
            (Some(Kind::File(_, 1..)), Some(Kind::File(_, 0))) => {
                format!("{} is suddenly empty", shown(path))
            }
            _ => match folders.find(|folder| is_emptied(folder)) {
                Some(folder) => format!("{} is suddenly empty", shown(folder)),
                None => return true,
            },
        };
        first.get_or_insert(why);
        false
    });
    first
}

/// For the audit log.
const REASON: &str = "kvagent publishes local changes";
const SETTLE_TIME: Duration = Duration::from_millis(250);
const MAX_SETTLE_TIME: Duration = Duration::from_secs(5);
/// A change within this time after a reload may be its result.
const ECHO_TIME: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPTS: usize = 5;
