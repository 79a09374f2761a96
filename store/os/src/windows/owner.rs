//! Accounts, and who owns a path.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use windows_sys::Win32::Storage::FileSystem::READ_CONTROL;

use super::{
    descriptor::{Descriptor, Object},
    ffi,
    sid::Sid,
};
use crate::{Access, Owner, UnknownOwner, files};

/// An account or a group.
pub type AccountId = Sid;

/// A file or folder that belongs to another user, who can therefore change its permissions.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "{} belongs to {owner}, who could read or replace what is in it; choose another place, or check its content and run: \
     icacls \"{0}\" /setowner *S-1-5-32-544",
    path.display()
)]
pub struct ForeignOwner {
    path: PathBuf,
    owner: String,
}

impl Owner {
    /// The administrators if this process has their rights, or else its user.
    pub fn current() -> Self {
        let uid = if is_administrator() {
            Sid::ADMINISTRATORS
        } else {
            *USER
        };
        Self { uid, gid: uid }
    }

    /// Resolves names or security identifiers. The defaults are the [current](Self::current) ones.
    pub fn resolve(user: Option<&str>, group: Option<&str>) -> Result<Self, UnknownOwner> {
        let find = |name: Option<&str>, kind| match name {
            Some(name) => account(name).ok_or(UnknownOwner(kind)),
            None => Ok(Self::current().uid),
        };
        Ok(Self {
            uid: find(user, "user")?,
            gid: find(group, "group")?,
        })
    }

    /// For hashes.
    pub fn to_bytes(self) -> Vec<u8> {
        [self.uid.to_bytes(), self.gid.to_bytes()].concat()
    }

    /// Lets this user read and write a private file.
    pub fn set_as_user_of(self, file: &File) -> io::Result<()> {
        let mut descriptor = Descriptor::read(file)?;
        descriptor.grant(
            Access {
                owner: self,
                mode: 0o600,
            },
            Object::File,
        );
        ffi::set_file_security(file, &descriptor.to_bytes())
    }

    /// The identifiers as text.
    pub fn names(self) -> (String, String) {
        (self.uid.to_string(), self.gid.to_string())
    }
}

impl Access {
    /// How it deviates from the intended one. Administrators may give single accounts access, so only that of all users counts.
    pub fn deviations(self, intended: Self) -> Vec<String> {
        let rights = [(0o002, "write"), (0o004, "read")].into_iter();
        let excess = rights.filter(|(bit, _)| self.mode & bit & !intended.mode != 0);
        excess
            .map(|(_, verb)| format!("lets all users {verb} it"))
            .collect()
    }
}

impl ForeignOwner {
    /// The highest part of a path that belongs neither to a [trusted user](is_trusted_user) nor to `account`.
    pub fn of(path: &Path, account: Option<AccountId>) -> Option<Self> {
        let path = std::path::absolute(path).ok()?;
        let foreign = |path: &Path| {
            let read = files::open_entry(path, READ_CONTROL).and_then(|it| Descriptor::read(&it));
            let owner = match read {
                Ok(descriptor) => descriptor
                    .owner
                    .filter(|sid| is_foreign(Some(*sid), account))?
                    .to_string(),
                // An owner can hide from administrators. Others often may not inspect the folders above their own.
                Err(error)
                    if error.kind() == io::ErrorKind::PermissionDenied
                        && is_administrator()
                        && path.is_dir() =>
                {
                    "someone who denies access to it".to_owned()
                }
                Err(_) => return None,
            };
            Some(Self {
                path: path.to_owned(),
                owner,
            })
        };
        path.ancestors().filter_map(foreign).last()
    }
}

impl From<ForeignOwner> for io::Error {
    fn from(owner: ForeignOwner) -> Self {
        Self::new(io::ErrorKind::PermissionDenied, owner)
    }
}

/// Whether this process has the rights of an administrator.
pub fn is_administrator() -> bool {
    static IS_MEMBER: LazyLock<bool> =
        LazyLock::new(|| ffi::is_member(&Sid::ADMINISTRATORS.to_bytes()));
    *IS_MEMBER
}

/// Whether the account is one that controls the machine, or that of this process.
pub fn is_trusted_user(account: AccountId) -> bool {
    [
        Sid::SYSTEM,
        Sid::ADMINISTRATORS,
        Sid::TRUSTED_INSTALLER,
        *USER,
    ]
    .contains(&account)
}

/// Whether only this user can have read or written a file, besides the administrators.
pub fn is_private_to(file: &File, owner: Owner) -> io::Result<bool> {
    let descriptor = Descriptor::read(file)?;
    let Access { owner: named, mode } = descriptor.access(Object::File);
    let mut accounts = [named.uid, named.gid].into_iter().chain(descriptor.owner);
    let is_named = is_trusted_user(owner.uid) || descriptor.names(owner.uid);
    Ok(is_named && mode & 0o007 == 0 && accounts.all(|it| it == owner.uid || is_trusted_user(it)))
}

pub(super) fn is_foreign(owner: Option<Sid>, account: Option<AccountId>) -> bool {
    // File systems without owners, such as FAT, name Everyone.
    owner.is_some_and(|it| !is_trusted_user(it) && it != Sid::EVERYONE && Some(it) != account)
}

fn account(name: &str) -> Option<Sid> {
    // The service manager has names of its own for these, in every language.
    match name
        .to_lowercase()
        .replace(' ', "")
        .trim_start_matches(r"ntauthority\")
    {
        "localsystem" | r".\localsystem" | "system" => Some(Sid::SYSTEM),
        "localservice" => Some(Sid::new(5, &[19])),
        "networkservice" => Some(Sid::new(5, &[20])),
        _ => name
            .parse()
            .ok()
            .or_else(|| Sid::from_bytes(&ffi::account(name.trim_start_matches(r".\")).ok()?)),
    }
}

static USER: LazyLock<Sid> = LazyLock::new(|| {
    let user = ffi::current_user().ok().and_then(|it| Sid::from_bytes(&it));
    user.expect("a process can read its own token")
});
