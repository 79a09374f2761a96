//! Owners and modes of files.

use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::{MetadataExt as _, fchown},
};

use nix::unistd::{Group, User};
use rustix::process::{getegid, geteuid};

/// A user and a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The number of the user.
    pub uid: u32,
    /// The number of the group.
    pub gid: u32,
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
pub struct UnknownOwner(&'static str);

impl Owner {
    /// The user and group of this process.
    pub fn current() -> Self {
        Self {
            uid: geteuid().as_raw(),
            gid: getegid().as_raw(),
        }
    }

    /// Resolves names or numbers. The defaults are the [current](Self::current) ones.
    pub fn resolve(user: Option<&str>, group: Option<&str>) -> Result<Self, UnknownOwner> {
        let mut owner = Self::current();
        if let Some(name) = user {
            let find = || Some(User::from_name(name).ok()??.uid.as_raw());
            owner.uid = number_or(name, find).ok_or(UnknownOwner("user"))?;
        }
        if let Some(name) = group {
            let find = || Some(Group::from_name(name).ok()??.gid.as_raw());
            owner.gid = number_or(name, find).ok_or(UnknownOwner("group"))?;
        }
        Ok(owner)
    }

    /// The names of the user and the group, or their numbers if they have none.
    pub fn names(self) -> (String, String) {
        let user = User::from_uid(self.uid.into()).ok().flatten();
        let group = Group::from_gid(self.gid.into()).ok().flatten();
        (
            user.map_or_else(|| self.uid.to_string(), |user| user.name),
            group.map_or_else(|| self.gid.to_string(), |group| group.name),
        )
    }

    /// Gives a file to this user. Its group stays.
    pub fn set_as_user_of(self, file: &File) -> io::Result<()> {
        fchown(file, Some(self.uid), None)
    }
}

impl Access {
    /// Those of an existing file.
    pub fn of(metadata: &Metadata) -> Self {
        let (uid, gid) = (metadata.uid(), metadata.gid());
        Self {
            owner: Owner { uid, gid },
            mode: metadata.mode() & 0o7777,
        }
    }

    /// Whether every user may write.
    pub fn is_world_writable(self) -> bool {
        self.mode & 0o002 != 0
    }
}

/// Whether the user is root, or that of this process.
pub fn is_trusted_user(uid: u32) -> bool {
    uid == 0 || uid == geteuid().as_raw()
}

fn number_or(name: &str, find: impl FnOnce() -> Option<u32>) -> Option<u32> {
    // In system calls, the largest number means "no change".
    match name.parse::<u32>() {
        Ok(number) => (number != u32::MAX).then_some(number),
        Err(_) => find(),
    }
}
