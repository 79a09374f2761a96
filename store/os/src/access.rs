//! Owners and modes of files. Windows has neither, and translates them to a DACL.

use crate::AccountId;

/// A user and a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The user.
    pub uid: AccountId,
    /// The group.
    pub gid: AccountId,
}

/// Owner and mode of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// Its user and group.
    pub owner: Owner,
    /// Its permissions, without the type of the file.
    pub mode: u32,
}

/// A user or group does not exist. The message follows the name of the file or setting that refers to it.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "refers to a {0} that does not exist on this system; create the {0}, or change the settings"
)]
pub struct UnknownOwner(pub(crate) &'static str);

impl Access {
    /// Whether every user may write.
    pub fn is_world_writable(self) -> bool {
        self.mode & 0o002 != 0
    }

    /// Whether users besides the owner and the group have no access.
    pub fn is_private(self) -> bool {
        self.mode & 0o007 == 0
    }
}
