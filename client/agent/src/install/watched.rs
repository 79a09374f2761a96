//! The folder `watched`: a copy of the version in use, for programs that watch their files.
//!
//! inotify follows a link once, so .NET and Java keep watching the old version after `current` is switched. Here the
//! folders stay, and each file is replaced in them. Windows cannot replace a link in one step, so there `current` is such a copy, too.

use holdfast_os::Directory;

use super::{CURRENT, InstallError, single_files, versions::HAS_LINKS};

/// The names of the copies that a set has. If `watched` is not wanted, a folder of this name may be someone else's.
pub(super) fn copies(is_watched: bool) -> impl Iterator<Item = &'static str> {
    let all = [(CURRENT, !HAS_LINKS), (WATCHED, is_watched)].into_iter();
    all.filter_map(|(name, is_wanted)| is_wanted.then_some(name))
}

/// Makes the folder `name` a copy of a version.
pub(super) fn update(root: &Directory, version: &str, name: &str) -> Result<(), InstallError> {
    copy(&root.enter(version)?, root, name.as_ref())
}

/// Fails if another program keeps a file open that a copy of `version` would replace or delete.
pub(super) fn until_replaceable(
    version: Option<&Directory>,
    copy: &Directory,
) -> Result<(), InstallError> {
    for name in copy.names()? {
        let new = version.map(|it| it.read(&name)).transpose()?.flatten();
        match copy.read(&name)? {
            Some((entry, _)) if entry.is_dir() => {
                let inner = version.and_then(|it| it.enter(&name).ok());
                until_replaceable(inner.as_ref(), &copy.enter(&name)?)?;
            }
            Some((_, old)) if new.is_some_and(|(_, new)| new == old) => {}
            _ => copy.until_replaceable(&name)?,
        }
    }
    Ok(())
}

fn copy(from: &Directory, parent: &Directory, name: &std::ffi::OsStr) -> Result<(), InstallError> {
    let to = match parent.stat(name)? {
        Some(entry) if entry.is_dir() => parent.enter(name)?,
        _ => {
            parent.remove_file(name)?;
            parent.make(name, from.access()?)?
        }
    };
    to.set_access(from.access()?)?;
    let names = from.names()?;
    // All are written before the first is replaced, so that a certificate and its key differ only for a moment.
    let mut staged = Vec::new();
    for name in &names {
        let Some((entry, content)) = from.read(name)? else {
            continue;
        };
        let content = zeroize::Zeroizing::new(content);
        if entry.is_dir() {
            copy(&from.enter(name)?, &to, name)?;
            continue;
        }
        if to.stat(name)?.is_some_and(|entry| !entry.is_file()) {
            to.remove_all(name)?;
        }
        if single_files::stage_file(&to, name, entry.access, &content, false)? {
            staged.push(name);
        }
    }
    staged
        .into_iter()
        .try_for_each(|name| single_files::replace(&to, name))?;
    for other in to.names()?.iter().filter(|other| !names.contains(other)) {
        to.remove_all(other)?;
    }
    to.sync()
}

pub(super) const WATCHED: &str = "watched";
