//! Installs sets of files.
//!
//! A set is **built** from values, **staged** (written and synced next to the installed one) and **installed**
//! (by one rename). The **record** is saved before and after an installation, so that a restarted agent knows
//! which hook is pending. Changes to installed files are found by comparing the disk with the record.
//!
//! Layout of a set's folder:
//!
//! ```text
//! FOLDER/000012-r345/…      a version: serial number and revision
//! FOLDER/current            link to the version in use; on Windows a copy of it, which FOLDER/.version names
//! FOLDER/watched/…          a copy of that version, if the settings ask for one
//! FOLDER/.new-000013/…      a version that is being written
//! ```

mod access;
pub(crate) mod app;
mod copies;
mod copy_key;
mod desired;
mod diff;
mod drift;
mod foreign;
pub(crate) mod migrate;
mod own_folders;
mod record;
mod single_files;
mod versions;
mod watched;

use std::{
    ffi::OsStr,
    io::Write as _,
    path::{Path, PathBuf},
};

use holdfast_os::{Access, Directory, Owner};

pub(crate) use self::{
    copies::{Copies, CopyError, Original},
    desired::{BuildError, DesiredSet, SecretVersions},
    diff::diff,
    drift::find_drift,
    foreign::{ForeignError, keep_foreign_files},
    own_folders::reset_state,
    record::{HookRun, Installed, Recipe, Record, RecordError, RecordFile, now_ms},
};
use self::{desired::DesiredFile, diff::FileOnDisk, record::InstalledFile};
use crate::settings::{SetSettings, Target};

/// Why a set cannot be installed or read. The installed files are unchanged.
pub(crate) type InstallError = holdfast_os::DirectoryError;

/// A set that is written but not installed.
pub(crate) enum Staged {
    Version(versions::Staged),
    SingleFiles(single_files::Staged),
}

impl Staged {
    /// The folder with the staged files, if the set has one.
    pub(crate) fn folder(&self) -> Option<PathBuf> {
        match self {
            Self::Version(staged) => Some(staged.path()),
            Self::SingleFiles(_) => None,
        }
    }

    /// The name of the version's folder.
    pub(crate) fn version(&self) -> Option<&str> {
        match self {
            Self::Version(staged) => Some(staged.version()),
            Self::SingleFiles(_) => None,
        }
    }

    /// Makes the staged files the installed ones.
    pub(crate) fn install(self, keep: usize) -> Result<(), InstallError> {
        match self {
            Self::Version(staged) => staged.install(keep),
            Self::SingleFiles(staged) => staged.install(),
        }
    }

    /// Deletes the staged files.
    pub(crate) fn discard(self) -> Result<(), InstallError> {
        match self {
            Self::Version(staged) => staged.discard(),
            Self::SingleFiles(staged) => staged.discard(),
        }
    }
}

/// The next serial number. It is higher than those of all existing versions, even if the record was lost.
pub(crate) fn next_serial(settings: &SetSettings, last: u64) -> Result<u64, InstallError> {
    let newest = match settings.target() {
        Target::Folder(folder) => versions::newest(folder)?,
        Target::SingleFiles | Target::App(_) => 0,
    };
    Ok(last.max(newest) + 1)
}

/// Writes and syncs a set next to the installed one. The files of an [`app`] are installed in one step.
pub(crate) fn stage(
    settings: &SetSettings,
    serial: u64,
    desired: &DesiredSet,
) -> Result<Staged, InstallError> {
    match settings.target() {
        Target::Folder(folder) => {
            let access = folder_access(settings, folder)?;
            versions::stage(folder, settings, access, serial, desired).map(Staged::Version)
        }
        Target::SingleFiles | Target::App(_) => {
            single_files::stage(desired).map(Staged::SingleFiles)
        }
    }
}

/// Fails if the set has a folder into which nothing would be installed.
pub(crate) fn check_folder(settings: &SetSettings) -> Result<(), InstallError> {
    match settings.target() {
        Target::Folder(folder) => versions::check(folder, folder_access(settings, folder)?),
        Target::SingleFiles | Target::App(_) => Ok(()),
    }
}

fn folder_access(settings: &SetSettings, folder: &Path) -> Result<Access, InstallError> {
    let owner = Owner::resolve(settings.owner.as_deref(), settings.group.as_deref());
    let owner = owner.map_err(|why| InstallError::UnknownOwner {
        path: folder.to_owned(),
        why,
    })?;
    let mode = settings.folder_mode.bits();
    Ok(Access { owner, mode })
}

/// Deletes all versions of a set in a folder. Returns whether there were any.
pub(crate) fn remove(settings: &SetSettings) -> Result<bool, InstallError> {
    match settings.target() {
        Target::Folder(folder) if versions::newest(folder)? > 0 => {
            versions::remove(folder, settings.watched)?;
            #[cfg(windows)]
            crate::windows::certificates::remove_unused(settings);
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// The names of the versions in a set's folder, oldest first.
pub(crate) fn version_names(folder: &Path) -> Result<Vec<String>, InstallError> {
    let names = Directory::open(folder)?.names()?.into_iter();
    let mut names = Vec::from_iter(
        names.filter_map(|name| Some((versions::serial_of(&name)?, name.into_string().ok()?))),
    );
    names.sort();
    Ok(names.into_iter().map(|(_, name)| name).collect())
}

/// Deletes these versions, except the one in use.
pub(crate) fn remove_versions(folder: &Path, names: &[String]) -> Result<(), InstallError> {
    let (root, current) = (Directory::open(folder)?, versions::current(folder)?);
    for name in names
        .iter()
        .filter(|it| current.as_deref() != Some(Path::new(it)))
    {
        versions::delete(&root, name.as_ref())?;
    }
    root.sync()
}

/// Deletes the folder `watched` in the folder of a set, and keeps copies of what others have written there.
pub(crate) fn remove_watched(
    folder: &Path,
    installed: Option<&Installed>,
    copies: &Copies,
) -> Result<(), ForeignError> {
    let watched = match Directory::open(&folder.join(watched::WATCHED)) {
        Err(error) if error.is_not_found() => return Ok(()),
        watched => watched?,
    };
    foreign::keep_foreign_files_in(&watched, installed, copies)?;
    drop(watched);
    Ok(Directory::open(folder)?.remove_all(watched::WATCHED)?)
}

/// Whether there are versions of the set on the disk.
pub(crate) fn has_versions(settings: &SetSettings) -> bool {
    match settings.target() {
        Target::Folder(folder) => versions::newest(folder).is_ok_and(|newest| newest > 0),
        Target::SingleFiles | Target::App(_) => false,
    }
}

/// The folders of all versions.
#[cfg(windows)]
pub(crate) fn version_folders(folder: &Path) -> Result<Vec<PathBuf>, InstallError> {
    let names = version_names(folder)?.into_iter();
    Ok(names.map(|name| folder.join(name)).collect())
}

/// Whether the link `current` leads to this version. Single files have no link and always count as in use; an
/// inspection finds those that were not replaced.
pub(crate) fn is_in_use(
    settings: &SetSettings,
    installed: &Installed,
) -> Result<bool, InstallError> {
    match (settings.target(), &installed.version) {
        (Target::Folder(folder), Some(version)) => match versions::current(folder) {
            Ok(current) => Ok(current.as_deref() == Some(Path::new(version))),
            Err(error) if error.is_not_found() => Ok(false),
            Err(error) => Err(error),
        },
        (Target::SingleFiles, None) => Ok(true),
        _ => Ok(false),
    }
}

/// The folder in which services find the set's files; `None` for single files.
pub(crate) fn current_folder(settings: &SetSettings) -> Option<PathBuf> {
    match settings.target() {
        Target::Folder(folder) => Some(folder.join(CURRENT)),
        Target::SingleFiles | Target::App(_) => None,
    }
}

/// Whether none of the installed files can be read, as after a reboot that empties their folder.
pub(crate) fn is_gone(settings: &SetSettings, installed: &Installed) -> bool {
    let mut files = installed.files.iter();
    !files.any(|file| matches!(read_file(settings, &file.path), Ok(Some(_))))
}

/// The current state of a file of the set.
fn read_file(settings: &SetSettings, path: &Path) -> Result<Option<FileOnDisk>, InstallError> {
    let found = match settings.target() {
        Target::Folder(folder) => versions::read(folder, path)?,
        Target::SingleFiles | Target::App(_) => match single_files::open(path) {
            Ok((folder, name)) => folder.read(name)?,
            Err(error) if error.is_not_found() => None,
            Err(error) => return Err(error),
        },
    };
    Ok(found.map(|(entry, content)| FileOnDisk {
        digest: desired::digest(&content),
        content,
        access: entry.access,
    }))
}

/// Writes and syncs a new file, which gets the ACL of `old`.
fn write_file(
    folder: &Directory,
    name: &OsStr,
    old: Option<&OsStr>,
    access: Access,
    content: &[u8],
) -> Result<(), InstallError> {
    let created = match old {
        Some(old) => folder.create_successor(name, old, access),
        None => folder.create_file(name, access),
    };
    let mut file = created.map_err(|error| match error {
        InstallError::OwnerRefused { path } => InstallError::Unusable {
            path,
            why: "needs an owner or group that the agent may not give it; run the agent as root, or set owner and \
                  group to its own",
        },
        error => error,
    })?;
    let half = content.len() / 2;
    let written = file.write_all(&content[..half]).and_then(|()| {
        crate::fault::crash_at("half a file");
        file.write_all(&content[half..])?;
        file.sync_all()
    });
    written.map_err(|cause| InstallError::Io {
        path: folder.path().join(name),
        action: "write",
        cause,
    })
}

/// Link to the version in use.
const CURRENT: &str = "current";

#[cfg(test)]
mod tests;
