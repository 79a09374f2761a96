//! The list of the files of an app, and how changes of two sides combine.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::{Secret, limits};
use holdfast_model::app::{MANIFEST_FORMAT, digest};
use serde::{Deserialize, Serialize};

use crate::{
    Scope,
    error::{AppError, require},
    scope::{is_plain, is_within, split},
    windows_path::check_names,
};

/// The files, folders and links of an app at one moment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// By absolute path, so a folder precedes what is in it.
    pub entries: BTreeMap<String, Entry>,
    /// The names of the stored contents, by their digests.
    #[serde(default)]
    pub contents: BTreeMap<String, String>,
    /// A random name for the last push that has asked for a restart. A node restarts the service when it gets another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart: Option<String>,
}

/// A file, folder or link. Two are equal if they are the same on a disk.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Whether the entry is a file, a folder or a link.
    pub kind: Kind,
    /// Its permissions.
    pub mode: u32,
    /// A name, or else a number.
    pub user: String,
    /// The group's name, or else its number.
    pub group: String,
    /// The node that has published it by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub captured_by: Option<String>,
    /// How many reloads in a row have led to it, each caused by the change that followed the one before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub echoes: Option<u8>,
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A folder, which may be empty.
    Folder,
    /// A file with the [`digest`] and the size of its content.
    File(String, u64),
    /// A symbolic link with its target.
    Link(String),
}

/// New entries by path. `None` deletes one.
pub type Changes = BTreeMap<String, Option<Entry>>;

/// The result of [`Manifest::merge`].
pub struct Merged {
    /// With all changes that are no conflict.
    pub manifest: Manifest,
    /// The paths that both sides have changed in different ways.
    pub conflicts: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Stored<T> {
    format: u32,
    manifest: T,
}

impl Manifest {
    /// Parses a stored one. Anyone who may write the app can be its author.
    pub fn read(secret: &Secret) -> Result<Self, AppError> {
        let damaged =
            || "the list of the app's files is damaged; use `kvctl app rollback`".to_owned();
        let head = serde_json::from_slice::<Stored<serde::de::IgnoredAny>>(secret.expose());
        let format = head.map_err(|_| AppError::Invalid(damaged()))?.format;
        require(format == MANIFEST_FORMAT, || {
            format!(
                "the list of the app's files has the newer format {format}; update this program"
            )
        })?;
        let stored = serde_json::from_slice::<Stored<Self>>(secret.expose());
        let mut manifest = stored.map_err(|_| AppError::Invalid(damaged()))?.manifest;
        let is_name =
            |name: &String| name.len() <= 64 && name.chars().all(|c| c.is_ascii_hexdigit());
        require(
            manifest
                .contents
                .values()
                .chain(&manifest.restart)
                .all(is_name),
            damaged,
        )?;
        for (path, entry) in &mut manifest.entries {
            require(is_plain(path), damaged)?;
            entry.mode = entry.kind.allowed(entry.mode);
        }
        manifest.check_limits().map(|()| manifest)
    }

    /// As it is stored.
    pub fn to_secret(&self) -> Result<Secret, AppError> {
        self.check_limits()?;
        let stored = Stored {
            format: MANIFEST_FORMAT,
            manifest: self,
        };
        let json = serde_json::to_vec(&stored).expect("it has only text and numbers");
        require(json.len() <= limits::VALUE_BYTES, || {
            "the paths of the app need more than 1 MiB together; leave some out with --exclude"
                .to_owned()
        })?;
        Ok(json.into())
    }

    pub(crate) fn check_limits(&self) -> Result<(), AppError> {
        check_names(self)?;
        check_limits(
            self.entries.len(),
            self.files()
                .map(|(_, _, size)| size)
                .fold(0, u64::saturating_add),
        )
    }

    /// The paths of its files, with their digests and sizes.
    pub fn files(&self) -> impl Iterator<Item = (&str, &str, u64)> {
        self.entries
            .iter()
            .filter_map(|(path, entry)| match &entry.kind {
                Kind::File(digest, size) => Some((path.as_str(), digest.as_str(), *size)),
                _ => None,
            })
    }

    /// Without the entries outside a scope, and those that no folder contains.
    #[must_use]
    pub fn within(&self, scope: &Scope) -> Self {
        let mut entries = BTreeMap::<String, Entry>::new();
        for (path, entry) in self.entries.iter().filter(|(path, _)| scope.contains(path)) {
            let parent = entries.get(split(path).0);
            if scope.paths().contains(path) || parent.is_some_and(Entry::is_folder) {
                entries.insert(path.clone(), entry.clone());
            }
        }
        Self {
            entries,
            contents: self.contents.clone(),
            restart: self.restart.clone(),
        }
    }

    /// Undoes what it changes outside the scope of the stored definition. Nodes with an earlier definition would still follow such a
    /// change. Returns the paths.
    pub fn confine(&mut self, scope: &Scope, stored: &Self) -> Vec<String> {
        let mut outside = self.changes_to(stored);
        outside.retain(|path, _| !scope.contains(path));
        *self = self.merge(self, &outside, None).manifest;
        self.restore_folders(&[stored]);
        self.contents.extend(stored.contents.clone());
        outside.into_keys().collect()
    }

    /// Whether nodes would do the same with both.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.entries, &self.restart) == (&other.entries, &other.restart)
    }

    /// Asks each node that installs it to restart the service.
    pub fn request_restart(&mut self) {
        self.restart = Some(format!("{:016x}", rand::random::<u64>()));
    }

    /// What turns it into `other`.
    pub fn changes_to(&self, other: &Self) -> Changes {
        let paths: BTreeSet<_> = self.entries.keys().chain(other.entries.keys()).collect();
        let differs = |path: &&String| self.entries.get(*path) != other.entries.get(*path);
        let change = |path: &String| (path.clone(), other.entries.get(path).cloned());
        paths.into_iter().filter(differs).map(change).collect()
    }

    /// Adds the changes that were made to `base` on a node. What that `node` has published itself is no conflict.
    pub fn merge(&self, base: &Self, changes: &Changes, node: Option<&str>) -> Merged {
        let (mut manifest, mut conflicts) = (self.clone(), Vec::new());
        for (path, change) in changes {
            let present = self.entries.get(path);
            let is_own = node.is_some() && present.and_then(|it| it.captured_by.as_deref()) == node;
            match change {
                _ if present == change.as_ref() => {}
                _ if present != base.entries.get(path) && !is_own => conflicts.push(path.clone()),
                Some(entry) => drop(manifest.entries.insert(path.clone(), entry.clone())),
                None => drop(manifest.entries.remove(path)),
            }
        }
        manifest.restore_folders(&[self, base]);
        Merged {
            manifest,
            conflicts,
        }
    }

    /// One side may have removed a folder to which the other has added something. The folder then stays.
    pub fn restore_folders(&mut self, sources: &[&Self]) {
        let mut paths: Vec<_> = self.entries.keys().cloned().collect();
        while let Some(path) = paths.pop() {
            let parent = split(&path).0;
            let mut known = sources
                .iter()
                .filter_map(|source| source.entries.get(parent));
            if !self.entries.get(parent).is_some_and(Entry::is_folder)
                && let Some(folder) = known.find(|entry| entry.is_folder())
            {
                self.entries.insert(parent.to_owned(), folder.clone());
                paths.push(parent.to_owned());
            }
        }
    }

    /// The number of files and links at a path and below it.
    pub fn count_within(&self, path: &str) -> usize {
        let below = self.entries.range(path.to_owned()..);
        let below = below.take_while(|(other, _)| other.starts_with(path));
        below
            .filter(|(other, entry)| is_within(other, path) && !entry.is_folder())
            .count()
    }
}

impl Entry {
    /// Whether it can contain others.
    pub fn is_folder(&self) -> bool {
        self.kind == Kind::Folder
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        (&self.kind, self.mode, &self.user, &self.group)
            == (&other.kind, other.mode, &other.user, &other.group)
    }
}

impl Kind {
    /// A file with this content.
    pub fn of(content: &[u8]) -> Self {
        Self::File(digest(content), content.len() as u64)
    }

    /// That of a file.
    pub fn digest(&self) -> Option<&str> {
        match self {
            Self::File(digest, _) => Some(digest),
            Self::Folder | Self::Link(_) => None,
        }
    }

    /// The part of a mode that an app has.
    pub(crate) fn allowed(&self, mode: u32) -> u32 {
        match self {
            // On a folder, set-group-id only chooses the group of new files.
            Self::Folder => mode & 0o3777,
            Self::File(..) => mode & 0o777,
            Self::Link(_) => 0o777,
        }
    }
}

pub(crate) fn check_limits(entries: usize, bytes: u64) -> Result<(), AppError> {
    require(entries <= MAX_ENTRIES && bytes <= MAX_BYTES, || {
        format!(
            "an app has at most {MAX_ENTRIES} files, folders and links, and {} MiB; leave out data with --exclude",
            MAX_BYTES >> 20
        )
    })
}

const MAX_ENTRIES: usize = 2_500;
const MAX_BYTES: u64 = 32 << 20;

#[cfg(test)]
pub(crate) mod tests {
    use std::path::Path;

    use super::*;

    /// A path that ends with `/` is a folder. Otherwise its content follows a `=`.
    pub(crate) fn manifest(entries: &str) -> Manifest {
        let entry = |text: &str| {
            let (path, kind) = match text.split_once('=') {
                Some((path, content)) => (path, Kind::of(content.as_bytes())),
                None => (text.trim_end_matches('/'), Kind::Folder),
            };
            let (user, group) = ("root".to_owned(), "root".to_owned());
            let entry = Entry {
                kind,
                mode: 0o755,
                user,
                group,
                captured_by: None,
                echoes: None,
            };
            (path.to_owned(), entry)
        };
        Manifest {
            entries: entries.split(' ').map(entry).collect(),
            ..Manifest::default()
        }
    }

    #[test]
    fn changes_of_different_files_merge_and_the_store_wins_a_conflict() {
        let base = manifest("/a/ /a/both=0 /a/gone=0 /a/mine=0 /a/sub/ /a/theirs=0");
        let local = manifest("/a/ /a/both=1 /a/mine=1 /a/theirs=0");
        let store = manifest("/a/ /a/both=2 /a/gone=0 /a/mine=0 /a/sub/ /a/sub/new=2 /a/theirs=2");
        let merged = store.merge(&base, &base.changes_to(&local), None);
        let expected = manifest("/a/ /a/both=2 /a/mine=1 /a/sub/ /a/sub/new=2 /a/theirs=2");
        assert_eq!(merged.manifest.entries, expected.entries);
        assert_eq!(merged.conflicts, ["/a/both"]);
    }

    #[test]
    fn a_node_does_not_conflict_with_what_it_has_published() {
        let (base, mut store) = (manifest("/a=1"), manifest("/a=2"));
        store.entries.get_mut("/a").unwrap().captured_by = Some("n1".to_owned());
        let changes = base.changes_to(&manifest("/a=3"));
        assert!(
            store
                .merge(&base, &changes, Some("n1"))
                .conflicts
                .is_empty()
        );
        assert_eq!(store.merge(&base, &changes, Some("n2")).conflicts, ["/a"]);
    }

    #[test]
    fn a_stored_manifest_cannot_leave_its_scope_or_raise_privileges() {
        let read = |manifest: &Manifest| Manifest::read(&manifest.to_secret().unwrap());
        assert!(read(&manifest("/a/ /a/../b=1")).is_err());
        let mut hostile = manifest("/a/ /a/file=1 /a/file/below=1 /a/none/below=1 /b=1");
        hostile.entries.get_mut("/a/file").unwrap().mode = 0o6755;
        let scope = Scope::new(Path::new("/"), &["/a".to_owned()], &[]).unwrap();
        let allowed = read(&hostile).unwrap().within(&scope);
        assert_eq!(allowed.entries, manifest("/a/ /a/file=1").entries);
    }
}
