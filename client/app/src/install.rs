//! Writes the files of an app to their real paths.
//!
//! All new files are written and synced beside their places before the first one is renamed, so a full disk, or a file that
//! another program keeps open on Windows, changes nothing.

use std::{collections::BTreeMap, io::Write as _};

use holdfast_os::{Access, Directory, DirectoryError, Owner};
use zeroize::Zeroizing;

use crate::{AppError, Changes, Entry, Kind, Scope, digest, scope::split};

/// Finds the owners of entries on this machine.
pub struct Owners {
    known: BTreeMap<(String, String), Owner>,
    is_lenient: bool,
}

impl Owners {
    /// Every user and group must exist.
    pub fn by_name() -> Self {
        Self {
            known: BTreeMap::new(),
            is_lenient: false,
        }
    }

    /// What this process cannot give to its owner becomes its own.
    pub fn where_possible() -> Self {
        Self {
            is_lenient: true,
            ..Self::by_name()
        }
    }

    /// On Windows, a private folder does not hide the public files in it, so those of an export must be private, too.
    fn allowed_mode(&self) -> u32 {
        if cfg!(windows) && self.is_lenient {
            0o700
        } else {
            0o7777
        }
    }

    /// `path` is for the error.
    pub fn of(&mut self, path: &str, entry: &Entry) -> Result<Owner, AppError> {
        let names = (entry.user.clone(), entry.group.clone());
        if let Some(owner) = self.known.get(&names) {
            return Ok(*owner);
        }
        let owner = match Owner::resolve(Some(&names.0), Some(&names.1)) {
            Ok(owner) if !self.is_lenient || holdfast_os::is_administrator() => owner,
            _ if self.is_lenient => Owner::current(),
            _ => {
                let owner = format!("{}:{}", names.0, names.1);
                return Err(AppError::Invalid(format!(
                    "{path} belongs to {}, but this machine lacks that user or group; create it, or install the service's package",
                    owner.escape_debug()
                )));
            }
        };
        self.known.insert(names, owner);
        Ok(owner)
    }
}

/// Applies changes within a scope. `content` provides files by their digests. `before_loss` gets each file or link just before it
/// is replaced or deleted, and can prevent that by an error. A folder that still contains something stays.
pub fn install<'a>(
    scope: &Scope,
    changes: &Changes,
    mut owners: Owners,
    content: impl Fn(&str) -> Option<&'a [u8]>,
    mut before_loss: impl FnMut(&str, &Kind, Access, &[u8]) -> Result<(), AppError>,
) -> Result<(), AppError> {
    let changes = Vec::from_iter(changes.iter().filter(|(path, _)| scope.contains(path)));
    let (_of_registry, changes): (Vec<_>, Vec<_>) = changes
        .into_iter()
        .partition(|(path, _)| scope.is_in_registry(path));
    #[cfg(windows)]
    let registry = crate::registry::Prepared::new(&_of_registry, &content)?;
    let account = scope.owner()?;
    let added = changes
        .iter()
        .filter_map(|(path, entry)| Some((path.as_str(), entry.as_ref()?)));
    let mut staged = Vec::new();
    let mut write = || {
        for (path, entry) in added.clone() {
            let access = Access {
                owner: account.map_or_else(|| owners.of(path, entry), Ok)?,
                mode: entry.kind.allowed(entry.mode) & owners.allowed_mode(),
            };
            let (folder, name) = open_or_create(scope, path, account)?;
            // With the folder open, nobody can exchange it any more.
            scope.check_owners(split(path).0)?;
            if entry.is_folder() {
                if folder.stat(name)?.is_some_and(holdfast_os::Entry::is_dir) {
                    // On Windows, each node keeps its own permissions.
                    if !cfg!(windows) {
                        folder.enter(name)?.set_access(access)?;
                    }
                    continue;
                }
                announce(&folder, name, path, &mut before_loss)?;
                folder.remove_file(name)?;
                #[cfg(windows)]
                let access = if scope.paths().iter().any(|own| own == path) {
                    access
                } else {
                    folder.inherited_if_possible(access)?
                };
                folder.make(name, access)?;
            } else {
                staged.push(path);
                stage(&folder, name, &entry.kind, access, &content)?;
            }
        }
        for (folder, name) in changes.iter().flat_map(|(path, _)| scope.open(path)) {
            if folder.stat(name)?.is_some_and(holdfast_os::Entry::is_file) {
                folder.until_replaceable(name)?;
            }
        }
        #[cfg(windows)]
        registry.apply(
            scope,
            account.unwrap_or_else(Owner::current),
            &mut before_loss,
        )?;
        for (path, _) in changes.iter().rev().filter(|(_, entry)| entry.is_none()) {
            let Ok((folder, name)) = scope.open(path) else {
                continue;
            };
            if announce(&folder, name, path, &mut before_loss)? {
                folder.remove_file(name)?
            } else {
                folder.remove_if_empty(name)?
            }
        }
        for path in &staged {
            let (folder, name) = scope.open(path)?;
            if !announce(&folder, name, path, &mut before_loss)? {
                folder.remove_if_empty(name)?;
            }
            folder.rename(new_name(name), name)?;
            // For Java a rename is a creation, but most programs wait for a modification.
            folder.touch(name.as_ref())?;
        }
        Ok::<_, AppError>(())
    };
    if let Err(error) = write() {
        for (folder, name) in staged.iter().flat_map(|path| scope.open(path)) {
            drop(folder.remove_file(new_name(name)));
        }
        return Err(error);
    }
    let parents: BTreeMap<_, _> = changes
        .iter()
        .map(|(path, _)| (split(path).0, path))
        .collect();
    let mut folders = parents.into_values().flat_map(|path| scope.open(path));
    Ok(folders.try_for_each(|(folder, _)| folder.sync())?)
}

/// Only the folders above the paths of the scope may be missing.
fn open_or_create<'a>(
    scope: &Scope,
    path: &'a str,
    account: Option<Owner>,
) -> Result<(Directory, &'a str), DirectoryError> {
    if !scope.paths().iter().any(|own| own == path) {
        return scope.open(path);
    }
    let (parent, name) = split(path);
    let access = Access {
        owner: account.unwrap_or_else(Owner::current),
        // The service may own that folder, but does not get the right to write in a new one.
        mode: if account.is_some() { 0o555 } else { 0o755 },
    };
    Ok((Directory::create(&scope.on_disk(parent), access)?, name))
}

fn stage<'a>(
    folder: &Directory,
    name: &str,
    kind: &Kind,
    access: Access,
    content: impl Fn(&str) -> Option<&'a [u8]>,
) -> Result<(), AppError> {
    let (new, path) = (new_name(name), folder.path().join(name));
    folder.remove_file(&new)?;
    match kind {
        Kind::Link(target) => {
            folder.create_link(&new, target)?;
            folder.set_link_owner(&new, access.owner)?;
        }
        Kind::File(digest, _) => {
            let missing = || {
                format!(
                    "the content of {} is missing; use `kvctl app rollback`",
                    path.display()
                )
            };
            let content = content(digest).ok_or_else(|| AppError::Invalid(missing()))?;
            let mut file = folder.create_successor(&new, name, access)?;
            let written = file.write_all(content).and_then(|()| file.sync_all());
            written.map_err(|cause| DirectoryError::Io {
                path,
                action: "write",
                cause,
            })?;
        }
        Kind::Folder => {}
    }
    Ok(())
}

/// Passes what is at a path to `before_loss`. Returns `false` for a folder.
fn announce(
    folder: &Directory,
    name: &str,
    path: &str,
    before_loss: &mut impl FnMut(&str, &Kind, Access, &[u8]) -> Result<(), AppError>,
) -> Result<bool, AppError> {
    let Some((found, content)) = folder.read(name)? else {
        return Ok(true);
    };
    let content = Zeroizing::new(content);
    if let Some(target) = folder.link(name)? {
        let kind = Kind::Link(target.to_string_lossy().into_owned());
        before_loss(path, &kind, found.access, &[])?;
    } else if found.is_file() {
        before_loss(path, &Kind::of(&content), found.access, &content)?;
    }
    Ok(!found.is_dir())
}

/// Hidden, short, and with an extension that wildcard includes do not match.
fn new_name(name: &str) -> String {
    format!(".{}.kvagent-new", digest(name.as_bytes()))
}
