//! The owner and the mode of a file: those of the settings, else those of the single file that it replaces.

use holdfast_os::{Access, Owner, UnknownOwner};

use super::{InstalledFile, single_files};
use crate::settings::{FileSettings, SetSettings};

/// `record` is the file as the agent has installed it. It counts instead of the disk, so that later changes there are
/// undone. Also returns whether the mode is stricter than the present one.
pub(super) fn choose(
    set: &SetSettings,
    file: &FileSettings,
    record: Option<&InstalledFile>,
    has_secrets: bool,
) -> Result<(Access, bool), UnknownOwner> {
    let user = file.owner.as_deref().or(set.owner.as_deref());
    let group = file.group.as_deref().or(set.group.as_deref());
    let mut owner = Owner::resolve(user, group)?;
    let default = Access { owner, mode: 0o644 };
    let present = match (set.is_in_folder(), record) {
        (true, _) => None,
        (false, Some(record)) => Some(record.access()),
        (false, None) => single_files::present_access(&file.path),
    };
    let mut mode = match present {
        Some(present) => {
            owner.uid = if user.is_some() {
                owner.uid
            } else {
                present.owner.uid
            };
            owner.gid = if group.is_some() {
                owner.gid
            } else {
                present.owner.gid
            };
            present.mode
        }
        None => default.mode,
    };
    if has_secrets && mode & OTHERS != 0 {
        // A group that someone has chosen is that of the service.
        mode &= if present.is_some_and(|present| present.owner.gid != default.owner.gid) {
            !OTHERS
        } else {
            0o700
        };
    }
    let is_stricter = file.mode.is_none() && present.is_some_and(|present| present.mode != mode);
    let mode = file.mode.map_or(mode, |mode| mode.bits());
    // On Windows, a private folder does not hide the public files in it.
    let is_hidden = cfg!(windows) && set.is_in_folder() && set.folder_mode.bits() & OTHERS == 0;
    let mode = if is_hidden { mode & !OTHERS } else { mode };
    Ok((Access { owner, mode }, is_stricter))
}

impl InstalledFile {
    pub(super) fn access(&self) -> Access {
        let (uid, gid) = (self.uid, self.gid);
        Access {
            owner: Owner { uid, gid },
            mode: self.mode,
        }
    }
}

const OTHERS: u32 = 0o007;
