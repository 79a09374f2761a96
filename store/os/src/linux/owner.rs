//! Owners and modes of files.

use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::{MetadataExt as _, fchown},
};

use nix::unistd::{Group, User};
use rustix::process::{getegid, geteuid};

use crate::{Access, Owner, UnknownOwner};

/// The number of a user or a group.
pub type AccountId = u32;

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

    /// For hashes.
    pub fn to_bytes(self) -> Vec<u8> {
        [self.uid.to_le_bytes(), self.gid.to_le_bytes()].concat()
    }

    /// Gives a file to this user. Its group stays.
    pub fn set_as_user_of(self, file: &File) -> io::Result<()> {
        fchown(file, Some(self.uid), None)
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

    /// How it deviates from the intended one, as in "has mode 0644 instead of 0600".
    pub fn deviations(self, intended: Self) -> Vec<String> {
        let (owner, wanted) = (self.owner, intended.owner);
        let of_mode = (self.mode != intended.mode).then(|| {
            format!(
                "has mode {:04o} instead of {:04o}",
                self.mode, intended.mode
            )
        });
        let of_owner = (owner != wanted).then(|| {
            format!(
                "has owner {}:{} instead of {}:{}",
                owner.uid, owner.gid, wanted.uid, wanted.gid
            )
        });
        of_mode.into_iter().chain(of_owner).collect()
    }
}

/// Whether this process runs as root.
pub fn is_administrator() -> bool {
    geteuid().is_root()
}

/// Whether only this user can have read or written a file, besides root.
pub fn is_private_to(file: &File, owner: Owner) -> io::Result<bool> {
    let access = Access::of(&file.metadata()?);
    Ok(access.owner.uid == owner.uid && access.mode & 0o077 == 0)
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
