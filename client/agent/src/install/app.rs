//! Installs the files of an app, and tells local changes from them.
//!
//! Invariants:
//! 1. Content that the store has not provided, or has [`Lost`], is [copied](Copies) before it is replaced or deleted.
//! 2. What an interrupted installation has written, or a lost folder lacks, is no local change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use holdfast_app::{
    AppError, AppSettings, Changes, Entry, Kind, Manifest, Owners, Scope, digest, install, scan,
    windows_path::shown,
};

use super::{Copies, Installed, Original, desired};
use crate::values::Values;

/// The stored files that belong on this node.
#[derive(Clone)]
pub(crate) struct AppFiles {
    pub(crate) manifest: Manifest,
    /// By their digests: the key of each content, and the values that have it.
    contents: BTreeMap<String, (String, Arc<Values>)>,
}

/// What an installation has done.
pub(crate) struct Written {
    /// What it has changed on the disk.
    pub(crate) changes: Changes,
    /// The paths whose edits it has left in place.
    pub(crate) edits: BTreeSet<String>,
    /// The edits that it has replaced.
    pub(crate) replaced: Changes,
    /// What it has found at the paths that the installed files did not cover.
    pub(crate) own: Changes,
}

/// The digests of installed contents that an installation replaces, and that no rollback could bring back.
#[derive(Default)]
pub(crate) struct Lost {
    /// The store does not know them, as after a restore from an older backup.
    pub(crate) certainly: BTreeSet<String>,
    /// The store could not be asked.
    pub(crate) perhaps: BTreeSet<String>,
}

impl Lost {
    fn has(digests: &BTreeSet<String>, kind: &Kind) -> bool {
        matches!(kind, Kind::File(digest, _) if digests.contains(digest))
    }
}

impl AppFiles {
    /// Fails unless all of them could be installed.
    pub(super) fn read(app: &AppSettings, values: &Arc<Values>) -> Result<Self, AppError> {
        let (name, scope) = (&app.name, app.scope()?);
        let manifest = values.secret(&name.manifest_key().to_string()).map_err(|error| {
            AppError::Invalid(format!(
                "the files stay as they are, because the app was removed or cannot be read: {error}"
            ))
        })?;
        let manifest = Manifest::read(manifest)?.within(&scope);
        let (mut contents, mut owners) = (BTreeMap::new(), Owners::by_name());
        for (path, entry) in &manifest.entries {
            owners.of(path, entry)?;
        }
        for (path, wanted, _) in manifest.files().filter(|(.., size)| *size > 0) {
            let key = manifest
                .contents
                .get(wanted)
                .map(|it| name.content_key(it).to_string());
            let is_intact = |key: &String| {
                values
                    .secret(key)
                    .is_ok_and(|it| digest(it.expose()) == wanted)
            };
            let key = key.filter(is_intact).ok_or_else(|| {
                AppError::Invalid(format!(
                    "the store lacks the content of {path}; use `kvctl app push {name} --force --now` on a node that has it"
                ))
            })?;
            contents.insert(wanted.to_owned(), (key, Arc::clone(values)));
        }
        if manifest.entries.is_empty() {
            Err(AppError::Invalid(format!(
                "the store has none of the attached paths; run `kvctl app attach {name}` on this node"
            )))
        } else {
            Ok(Self { manifest, contents })
        }
    }

    /// Adds the captured files that are installed and that it lacks. Such a file may be a key in use.
    pub(crate) fn with_captured(mut self, installed: &Manifest, source: Option<&Self>) -> Self {
        let captured = installed
            .entries
            .iter()
            .filter(|(_, entry)| entry.captured_by.is_some());
        for (path, entry) in captured {
            self.manifest
                .entries
                .entry(path.clone())
                .or_insert_with(|| entry.clone());
        }
        self.manifest.restore_folders(&[installed]);
        let needed: BTreeSet<_> = self
            .manifest
            .files()
            .map(|(_, digest, _)| digest.to_owned())
            .collect();
        for (digest, name) in installed
            .contents
            .iter()
            .filter(|(digest, _)| needed.contains(*digest))
        {
            self.manifest
                .contents
                .entry(digest.clone())
                .or_insert_with(|| name.clone());
        }
        self.contents
            .extend(source.iter().flat_map(|it| it.contents.clone()));
        self
    }

    /// Of all entries; and for reports, of the random names of the contents.
    pub(super) fn digests(&self) -> (String, String) {
        let (mut all, mut public) = (String::new(), String::new());
        for (path, entry) in &self.manifest.entries {
            let head = format!("{path:?} {} {:?} {:?}", entry.mode, entry.user, entry.group);
            let (kind, name) = match &entry.kind {
                Kind::File(digest, _) => (digest.as_str(), self.manifest.contents.get(digest)),
                Kind::Link(target) => (target.as_str(), Some(target)),
                Kind::Folder => ("", None),
            };
            all += &format!("{head} {kind:?}\n");
            public += &format!("{head} {name:?}\n");
        }
        // A request for a restart is a change, also of the same files.
        all += self.manifest.restart.as_deref().unwrap_or_default();
        (
            desired::digest(all.as_bytes()),
            desired::digest(public.as_bytes()),
        )
    }

    /// Local changes stay unless the store has changed the same file. A capture by the node `saver` is no such change.
    pub(crate) fn install(
        &self,
        scope: &Scope,
        installed: Option<&Installed>,
        saver: Option<&str>,
        lost: &Lost,
        copies: &Copies,
    ) -> Result<Written, AppError> {
        let base = installed.and_then(|it| it.manifest.as_ref());
        let found = scan(scope, base.unwrap_or(&self.manifest))?;
        let present = &found.manifest;
        let mut local = installed.map_or_else(Changes::new, |it| local_changes(scope, it, present));
        let target = match base {
            Some(base) => {
                let mut merged = self.manifest.merge(base, &local, saver).manifest;
                // Such a file may be a key in use. As a local change, it is published again.
                for (path, entry) in &present.entries {
                    let is_captured = base
                        .entries
                        .get(path)
                        .is_some_and(|it| it.captured_by.is_some());
                    if is_captured && Lost::has(&lost.certainly, &entry.kind) {
                        merged
                            .entries
                            .entry(path.clone())
                            .or_insert_with(|| entry.clone());
                    }
                }
                merged.restore_folders(&[present]);
                merged
            }
            None => self.manifest.clone(),
        };
        let target = target.within(scope);
        let changes = match base {
            Some(_) => present.changes_to(&target),
            None => found.changes_to(&target),
        };
        let interrupted = installed.iter().flat_map(|it| &it.interrupted);
        let stored: Vec<_> = interrupted.chain(base).chain([&self.manifest]).collect();
        install(
            scope,
            &changes,
            Owners::by_name(),
            |digest| self.content(digest),
            |path, kind, access, content| {
                crate::fault::crash_at("a file replaced");
                let has_it = |it: &&Manifest| {
                    it.entries
                        .get(path)
                        .is_some_and(|entry| entry.kind == *kind)
                };
                let is_stored = stored.iter().any(has_it) && !Lost::has(&lost.certainly, kind);
                // The node's own file may equal the stored one, and can only return from a copy.
                let is_uncovered = is_at_later_path(scope, &self.manifest, path);
                if is_stored && !is_uncovered && !Lost::has(&lost.perhaps, kind) {
                    return Ok(());
                }
                copies.keep_entry(
                    Original::new(scope.on_disk(path), access),
                    kind,
                    content,
                    base.is_some() && !is_stored,
                )
            },
        )?;
        let mut edits = BTreeSet::from_iter(self.manifest.changes_to(&target).into_keys());
        let overgrown = found.overgrown().filter(|it| !changes.contains_key(*it));
        edits.extend(overgrown.cloned());
        let own = base.map_or_else(Changes::new, |base| at_later_paths(scope, base, &local));
        local.retain(|path, _| changes.contains_key(path));
        Ok(Written {
            changes,
            edits,
            replaced: local,
            own,
        })
    }

    /// Gives these paths their installed state, and keeps a copy of each file that it replaces. Returns the edits that it has undone.
    pub(crate) fn undo_edits(
        &self,
        scope: &Scope,
        paths: &BTreeSet<String>,
        copies: &Copies,
        is_conflict: impl Fn(&str, &Kind) -> bool,
    ) -> Result<Changes, AppError> {
        let found = scan(scope, &self.manifest)?;
        let mut changes = found.changes_to(&self.manifest);
        let mut edits = self.manifest.changes_to(&found.manifest);
        changes.retain(|path, _| paths.contains(path));
        edits.retain(|path, _| paths.contains(path));
        let keep = |path: &str, kind: &Kind, access, content: &[u8]| {
            // The scan has not read an overgrown file.
            if let Some(known) = found.manifest.entries.get(path) {
                let kind = kind.clone();
                let edit = Entry {
                    kind,
                    ..known.clone()
                };
                edits.entry(path.to_owned()).or_insert(Some(edit));
            }
            let original = Original::new(scope.on_disk(path), access);
            copies.keep_entry(original, kind, content, is_conflict(path, kind))
        };
        install(
            scope,
            &changes,
            Owners::by_name(),
            |digest| self.content(digest),
            keep,
        )?;
        Ok(edits)
    }

    fn content(&self, wanted: &str) -> Option<&[u8]> {
        match self.contents.get(wanted) {
            Some((key, values)) => Some(&values.secret(key).ok()?.expose()[..]),
            None => (digest(&[]) == wanted).then_some(&[][..]),
        }
    }
}

/// Puts back edits that were undone, from their copies, and returns their paths. A path stays as it is if it was edited again, or
/// if someone has removed its copy.
pub(crate) fn restore_edits(
    scope: &Scope,
    installed: &Manifest,
    mut edits: Changes,
    copies: &Copies,
) -> Result<BTreeSet<String>, AppError> {
    let present = scan(scope, installed)?.manifest;
    edits.retain(|path, _| present.entries.get(path) == installed.entries.get(path));
    let mut used = Vec::new();
    for id in copies.ids() {
        let Ok((original, content)) = copies.read(&id) else {
            continue;
        };
        let kind = original
            .link
            .map_or_else(|| Kind::of(content.expose()), Kind::Link);
        let is_it = |(path, edit): (&String, &Option<Entry>)| {
            scope.on_disk(path) == original.path && edit.as_ref().is_some_and(|it| it.kind == kind)
        };
        if edits.iter().any(is_it) {
            used.push((id, kind, content));
        }
    }
    let content = |wanted: &str| {
        let (.., content) = used
            .iter()
            .find(|(_, kind, _)| kind.digest() == Some(wanted))?;
        Some(&content.expose()[..])
    };
    edits.retain(|_, edit| match edit.as_ref().map(|it| &it.kind) {
        Some(Kind::File(digest, _)) => content(digest).is_some(),
        _ => true,
    });
    // The store has what these replace.
    install(scope, &edits, Owners::by_name(), content, |_, _, _, _| {
        Ok(())
    })?;
    for (id, ..) in &used {
        // A copy that stays is reported, and does no harm.
        let _ = copies.remove(id);
    }
    Ok(edits.into_keys().collect())
}

/// The changes at those paths of the app that `earlier` does not have yet.
pub(crate) fn at_later_paths(scope: &Scope, earlier: &Manifest, changes: &Changes) -> Changes {
    let mut changes = changes.clone();
    changes.retain(|path, _| is_at_later_path(scope, earlier, path));
    changes
}

fn is_at_later_path(scope: &Scope, earlier: &Manifest, path: &str) -> bool {
    let mut later = scope
        .paths()
        .iter()
        .filter(|it| !earlier.entries.contains_key(*it));
    later.any(|it| std::path::Path::new(path).starts_with(it))
}

/// What was changed on the disk since the installation.
pub(crate) fn local_changes(scope: &Scope, installed: &Installed, present: &Manifest) -> Changes {
    let Some(base) = installed.manifest.as_ref().map(|it| it.within(scope)) else {
        return Changes::new();
    };
    let (mut changes, lost) = (base.changes_to(present), lost_paths(scope, &base, present));
    changes.retain(|path, change| {
        let is_written = |other: &Manifest| other.entries.get(path) == change.as_ref();
        let is_lost = |lost: &String| std::path::Path::new(path).starts_with(lost);
        !installed.interrupted.iter().any(is_written) && !lost.iter().any(is_lost)
    });
    changes
}

/// The local changes, if the installed files are whole: no path is lost, and no later installation has written a part of its files.
pub(crate) fn changes_of_whole(
    app: &AppSettings,
    installed: &Installed,
) -> Result<Changes, String> {
    let scope = app.scope().map_err(|error| error.to_string())?;
    let base = installed
        .manifest
        .clone()
        .unwrap_or_default()
        .within(&scope);
    let present = scan(&scope, &base)
        .map_err(|error| error.to_string())?
        .manifest;
    if let Some(path) = lost_paths(&scope, &base, &present).first() {
        return Err(format!("{} is missing or empty", shown(path)));
    }
    let changes = local_changes(&scope, installed, &present);
    if changes.len() == base.changes_to(&present).len() {
        Ok(changes)
    } else {
        Err("the installation was interrupted".to_owned())
    }
}

/// What only a new installation repairs. Local changes are left in place.
pub(super) fn damage(app: &AppSettings, installed: &Installed) -> Vec<String> {
    let (Some(base), Ok(scope), []) =
        (&installed.manifest, app.scope(), &installed.interrupted[..])
    else {
        return vec!["the installation was interrupted".to_owned()];
    };
    // A scan that fails is reported with the local changes.
    scan(&scope, base).map_or_else(
        |_| Vec::new(),
        |present| damage_in(&scope, base, &present.manifest),
    )
}

/// The same for a disk that was scanned.
pub(crate) fn damage_in(scope: &Scope, base: &Manifest, present: &Manifest) -> Vec<String> {
    let lost = lost_paths(scope, base, present).into_iter();
    lost.map(|path| format!("{} is missing or empty", shown(&path)))
        .collect()
}

/// The paths of the scope that have lost all their files, as after a reboot that empties or does not mount them.
fn lost_paths(scope: &Scope, base: &Manifest, present: &Manifest) -> Vec<String> {
    let is_lost = |path: &&String| match base.count_within(path) {
        0 => base.entries.contains_key(*path) && !present.entries.contains_key(*path),
        _ => present.count_within(path) == 0,
    };
    scope.paths().iter().filter(is_lost).cloned().collect()
}
