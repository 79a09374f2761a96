//! The folder `watched`: a copy of the version in use, for programs that watch their files.
//!
//! inotify follows a link once, so .NET and Java keep watching the old version after `current` is switched. Here the
//! folders stay, and each file is replaced in them.

use std::path::Path;

use holdfast_os::Directory;

use super::{InstallError, single_files};

/// Makes `watched` a copy of a version. If it is not wanted, a folder of this name may be someone else's.
pub(super) fn update(folder: &Path, version: &str, is_wanted: bool) -> Result<(), InstallError> {
    let root = Directory::open(folder)?;
    match is_wanted {
        true => copy(&root.enter(version)?, &root, WATCHED.as_ref()),
        false => Ok(()),
    }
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
        if single_files::stage_file(&to, name, entry.access, &content)? {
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
