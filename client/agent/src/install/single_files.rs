//! Single files, each replaced at its own path: written next to it, synced and renamed.
//!
//! Each file is replaced atomically, but not all files together.

use std::{
    ffi::{OsStr, OsString},
    path::Path,
};

use holdfast_os::{Access, Directory, Owner, is_trusted_user};

use super::{DesiredSet, InstallError, write_file};

/// Files that are written but not in place.
pub(crate) struct Staged {
    files: Vec<StagedFile>,
}

struct StagedFile {
    folder: Directory,
    name: OsString,
}

pub(super) fn stage(desired: &DesiredSet) -> Result<Staged, InstallError> {
    let mut files = Vec::new();
    for file in &desired.files {
        let (folder, name) = open(&file.path)?;
        #[cfg(windows)]
        if let Some(foreign) =
            holdfast_os::ForeignOwner::of(folder.path(), Some(file.access.owner.uid))
        {
            let (path, cause) = (file.path.clone(), foreign.into());
            return Err(InstallError::Io {
                path,
                action: "write",
                cause,
            });
        }
        if stage_file(&folder, name, file.access, &file.content, cfg!(windows))? {
            let name = name.to_owned();
            files.push(StagedFile { folder, name });
        }
    }
    crate::fault::crash_at("files written");
    Ok(Staged { files })
}

/// Writes a file next to its place. Returns `false` if the installed one is the same.
pub(super) fn stage_file(
    folder: &Directory,
    name: &OsStr,
    access: Access,
    content: &[u8],
    keeps_acl: bool,
) -> Result<bool, InstallError> {
    if let Some((entry, present)) = folder.read(name)? {
        if !entry.is_file() {
            return Err(InstallError::Unusable {
                path: folder.path().join(name),
                why: "is not a regular file and is not replaced; move it away",
            });
        }
        if entry.access == access && present == content {
            return Ok(false);
        }
        folder.until_replaceable(name)?;
    }
    let new = new_name(name);
    folder.remove_file(&new)?;
    let old = keeps_acl.then_some(name);
    write_file(folder, &new, old, access, content)
        .inspect_err(|_| drop(folder.remove_file(&new)))?;
    crate::fault::crash_at("a file written");
    Ok(true)
}

/// Puts a staged file in its place.
pub(super) fn replace(folder: &Directory, name: &OsStr) -> Result<(), InstallError> {
    folder.rename(new_name(name), name)?;
    crate::fault::crash_at("a file replaced");
    // For Java a rename is a creation, but most programs wait for a modification.
    folder.touch(name)
}

/// The owner and mode that a new file should keep. In a folder in which everyone may write, the present file may be
/// anyone's, so it can only make the mode stricter.
pub(super) fn present_access(path: &Path) -> Option<Access> {
    let (folder, name) = open(path).ok()?;
    let entry = folder.stat(name).ok()??;
    let mut access = entry.access;
    access.mode &= 0o777;
    let is_shared = folder.access().ok()?.is_world_writable();
    if cfg!(windows) {
        // The file keeps its DACL, which says more.
        access.owner = Owner::current();
        access.mode |= 0o600;
    } else if is_shared && !is_trusted_user(access.owner.uid) {
        access.owner = Owner::current();
        access.mode = 0o600 | (access.mode & 0o044);
    }
    entry.is_file().then_some(access)
}

impl Staged {
    pub(super) fn install(self) -> Result<(), InstallError> {
        for file in &self.files {
            replace(&file.folder, &file.name)?;
        }
        self.files.iter().try_for_each(|file| file.folder.sync())
    }

    pub(super) fn discard(self) -> Result<(), InstallError> {
        let mut files = self.files.iter();
        files.try_for_each(|file| file.folder.remove_file(new_name(&file.name)))
    }
}

/// Opens the folder of a file; also returns the file's name.
pub(super) fn open(path: &Path) -> Result<(Directory, &OsStr), InstallError> {
    let folder = path.parent().unwrap_or(Path::new("/"));
    Ok((
        Directory::open(folder)?,
        path.file_name().unwrap_or_default(),
    ))
}

/// The temporary name: hidden, and with an extension that wildcard includes do not match.
fn new_name(name: &OsStr) -> OsString {
    let mut new = OsString::from(".");
    new.push(name);
    new.push(".kvagent-new");
    new
}
