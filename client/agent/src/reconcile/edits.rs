//! Watches the files of an app, and finds how they differ from the installed ones.

use std::{
    future::pending,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    path::Path,
    sync::Arc,
};

use holdfast_app::{
    AppError, Changes, Entry, Kind, Manifest, Scan, Scope, scan, windows_path::shown,
};
use holdfast_os::FolderWatcher;
use holdfast_plan::set::{Edit, Event, Inspection};

use super::{Context, blocking, driver::SetMailbox, packages::PackageManager, summarize};
use crate::install::{Installed, app};

/// What is known about the files on this node.
pub(super) struct LocalFiles {
    context: Context,
    pub(super) scope: Arc<Scope>,
    /// Without one, changes are found only by the regular inspections.
    watcher: Option<FolderWatcher>,
    /// Of the last inspection.
    pub(super) found: Option<Found>,
    /// What that could not see.
    gap: Option<String>,
}

/// The result of a scan.
pub(super) struct Found {
    pub(super) base: Manifest,
    pub(super) scan: Scan,
    pub(super) changes: Changes,
}

impl LocalFiles {
    pub(super) fn of(context: &Context) -> Option<Self> {
        let scope = context.settings.app.as_ref()?.scope().ok()?;
        let watcher = FolderWatcher::new().inspect_err(|error| {
            tracing::warn!(%error, "cannot watch the files of an app; raise fs.inotify.max_user_instances");
        });
        Some(Self {
            context: context.clone(),
            scope: Arc::new(scope),
            watcher: watcher.ok(),
            found: None,
            gap: None,
        })
    }

    /// Waits until a program touches a file. Can be cancelled.
    pub(super) async fn touched(local: &mut Option<Self>) {
        while let Some(Self {
            watcher: slot @ Some(_),
            scope,
            ..
        }) = local
        {
            let Some(watcher) = slot else { break };
            match watcher.changed().await {
                Ok(files) if files.iter().any(|file| scope.contains_file(file)) => return,
                Ok(_) => {}
                Err(_) => *slot = None,
            }
        }
        pending().await
    }

    pub(super) async fn inspect(
        &mut self,
        installed: Installed,
        mailbox: &SetMailbox,
    ) -> Inspection {
        let base = installed
            .manifest
            .clone()
            .filter(|_| installed.interrupted.is_empty());
        self.found = None;
        self.gap = None;
        let Some(base) = base else {
            return Inspection {
                damage: Some("the installation was interrupted".to_owned()),
                ..Inspection::default()
            };
        };
        let scope = Arc::clone(&self.scope);
        let scanning = blocking(move || {
            let scan = scan(&scope, &base)?;
            let mut changes = app::local_changes(&scope, &installed, &scan.manifest);
            for path in scan.overgrown() {
                changes.insert(path.clone(), scan.manifest.entries.get(path).cloned());
            }
            Ok::<_, AppError>(Found {
                base,
                scan,
                changes,
            })
        });
        let found = match scanning.await {
            Ok(found) => found,
            Err(why) => {
                self.gap = Some(format!("cannot look for local changes: {why}"));
                return Inspection::default();
            }
        };
        // What has changed during the scan may be half written.
        if self.watch(&found.scan.manifest) {
            mailbox.tell(Event::Touched);
        }
        // After the scan, so that no run which has written a scanned file goes unnoticed.
        let packages = PackageManager::below(self.scope.root());
        let edit = |(path, change): (&String, &Option<Entry>)| Edit {
            path: path.clone(),
            version: version(change.as_ref()),
            precedes_packages: packages.has_ended_after(&self.scope.on_disk(path)),
            doubt: self.doubt(&found, path),
        };
        let lost = app::damage_in(&self.scope, &found.base, &found.scan.manifest);
        let inspection = Inspection {
            damage: (!lost.is_empty()).then(|| summarize(&lost)),
            edits: found.changes.iter().map(edit).collect(),
            packages: packages.state(),
        };
        self.gap = found
            .scan
            .refusal()
            .map(|why| format!("{why}, and cannot be stored; add it to --exclude"));
        self.found = Some(found);
        inspection
    }

    /// What needs a person, apart from the edits.
    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let name = &self.context.settings.name;
        let count = self.context.copies.conflicts();
        let conflicts = (count > 0).then(|| {
            format!(
                "a conflict: the stored files have replaced {count} local change(s); run `kvagent copies --app {name}` on this node, \
                 and restore or remove each copy"
            )
        });
        conflicts.into_iter().chain(self.gap.clone())
    }

    /// Watches the folders that a scan has found, and those that contain the paths of the app. Returns whether a file was touched.
    fn watch(&mut self, present: &Manifest) -> bool {
        let Some(watcher) = &mut self.watcher else {
            return false;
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
        watcher
            .take_changes()
            .iter()
            .any(|file| self.scope.contains_file(file))
    }

    /// Why a change looks like an accident.
    fn doubt(&self, found: &Found, path: &str) -> Option<String> {
        let base = &found.base;
        let present = &found.scan.manifest;
        let is_emptied = |path: &&str| {
            present.entries.contains_key(*path)
                && base.count_within(path) > 1
                && present.count_within(path) == 0
        };
        let is_open = self
            .watcher
            .as_ref()
            .is_some_and(|it| it.is_being_written(&self.scope.on_disk(path)));
        let kind =
            |manifest: &'_ Manifest| manifest.entries.get(path).map(|entry| entry.kind.clone());
        let mut folders = Path::new(path).ancestors().filter_map(Path::to_str);
        match (kind(base), kind(present)) {
            _ if is_open => Some(format!("a program is still writing {}", shown(path))),
            _ if found.scan.refused.contains_key(path) => {
                Some(format!("{} is too large", shown(path)))
            }
            _ if found.scan.hard_links.contains(path) => {
                Some(format!("{} is a hard link", shown(path)))
            }
            (Some(Kind::File(_, 1..)), Some(Kind::File(_, 0))) => {
                Some(format!("{} is suddenly empty", shown(path)))
            }
            _ => folders
                .find(is_emptied)
                .map(|folder| format!("{} is suddenly empty", shown(folder))),
        }
    }
}

fn version(entry: Option<&Entry>) -> u64 {
    let mut hasher = DefaultHasher::new();
    entry
        .map(|it| (&it.kind, it.mode, &it.user, &it.group))
        .hash(&mut hasher);
    hasher.finish()
}
