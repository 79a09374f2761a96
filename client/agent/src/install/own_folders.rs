//! Takes back write access that others have got to the agent's own folders.
//!
//! Kubernetes gives the `fsGroup` of a pod such access at each mount of a volume. Windows has no such modes.
//!
//! Invariant: nothing that others could write becomes trusted by a reset.

use std::path::Path;

use holdfast_os::{Access, Directory, Entry, Owner};

use super::{InstallError, record::RECORDS, versions::serial_of};

/// Makes the folders of the state private again, and deletes the records that others could have exchanged.
pub(crate) fn reset_state(state: &Path) {
    if cfg!(windows) {
        return;
    }
    match Directory::open(state).and_then(|state| reset_state_folders(&state)) {
        // A path with a link is not changed.
        Ok(()) | Err(InstallError::Unusable { .. }) => {}
        Err(error) if error.is_not_found() => {}
        Err(error) => tracing::warn!(%error, "could not reset the modes of the state"),
    }
}

fn reset_state_folders(state: &Directory) -> Result<(), InstallError> {
    let is_exposed = |found: Access| {
        found.owner.uid == Owner::current().uid
            && found.mode & OTHERS_WRITE != 0
            && found.mode & STICKY == 0
    };
    let found = state.access()?;
    if is_exposed(found) {
        let mode = found.mode & !OTHERS_WRITE;
        state.set_access(Access { mode, ..found })?;
    }
    // Root follows the paths in a context only as far as those who can write it could, so there the modes must stay.
    let identity = (!holdfast_os::is_administrator()).then_some("identity");
    for name in PRIVATE_FOLDERS.into_iter().chain(identity) {
        if !state
            .stat(name)?
            .is_some_and(|it| it.is_dir() && is_exposed(it.access))
        {
            continue;
        }
        let folder = state.enter(name)?;
        folder.set_access(Access {
            owner: Owner::current(),
            mode: 0o700,
        })?;
        tracing::warn!(path = %folder.path().display(), "others could write to this folder; it is private again");
        if name == RECORDS {
            let is_record = |name: &&std::ffi::OsString| {
                Path::new(name).extension().is_some_and(|it| it == "json")
            };
            for record in folder.names()?.iter().filter(is_record) {
                folder.remove_all(record)?;
            }
        }
    }
    Ok(())
}

/// Whether another user could write a record, by its own mode or that of its folder.
#[cfg(unix)]
pub(super) fn is_writable_by_others(file: &Path) -> bool {
    let paths = file.ancestors().take(2);
    let mut all = paths.filter_map(|path| Some(Access::of(&path.metadata().ok()?)));
    all.any(|it| it.mode & OTHERS_WRITE != 0 || !holdfast_os::is_trusted_user(it.owner.uid))
}

/// Reading the record checks its owner.
#[cfg(windows)]
pub(super) fn is_writable_by_others(_file: &Path) -> bool {
    false
}

/// Whether others can write to the folder of a set against its settings, and it is the agent's to correct. A folder with
/// other content may serve other programs, and an empty one that everyone can write is the top of a volume.
pub(super) fn needs_reset(root: &Directory, access: Access) -> Result<bool, InstallError> {
    let found = root.access()?;
    let is_owned = found.owner.uid == access.owner.uid && found.mode & STICKY == 0;
    if !is_exposed(found, access) || !is_owned {
        return Ok(false);
    }
    let is_unused = root.names()?.is_empty() && !found.is_world_writable();
    Ok(is_unused || has_own_version(root, access)?)
}

/// Gives the folder of a set the owner and the mode of the settings. Its versions stay exposed, so the next installation deletes them.
pub(super) fn reset_set(root: &Directory, access: Access) -> Result<(), InstallError> {
    root.set_access(access)?;
    tracing::warn!(path = %root.path().display(), "others could write to this folder; it has the mode of the settings again");
    Ok(())
}

/// Whether others can write to a folder against the settings.
pub(super) fn is_exposed(found: Access, wanted: Access) -> bool {
    !cfg!(windows) && found.mode & OTHERS_WRITE & !wanted.mode != 0
}

fn has_own_version(root: &Directory, access: Access) -> Result<bool, InstallError> {
    let is_own = |entry: Entry| entry.is_dir() && entry.access.owner.uid == access.owner.uid;
    for name in root.names()? {
        if serial_of(&name).is_some() && root.stat(&name)?.is_some_and(is_own) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The state may also contain the folders of sets, and the state of apps.
const PRIVATE_FOLDERS: [&str; 8] = [
    RECORDS,
    "cache",
    "copies",
    "copy-keys",
    "escrow",
    "guards",
    "reported",
    "vault",
];
const OTHERS_WRITE: u32 = 0o022;
/// Marks a folder that users share on purpose, such as /tmp.
const STICKY: u32 = 0o1000;
