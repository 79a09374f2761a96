//! An open directory. All operations are relative to its file descriptor, so they keep using the same directory
//! if somebody replaces the path. Symbolic links are not followed.

use std::{
    ffi::OsStr,
    io::{Read as _, Write as _},
    os::{fd::OwnedFd, unix::ffi::OsStrExt as _},
    path::{Component, Path, PathBuf},
};

use rustix::{
    fs::{self, AtFlags, FileType, Mode, OFlags, RawMode, Stat},
    io::Errno,
};

use super::{InstallError, Owner, failed};

/// An open directory.
pub(super) struct Directory {
    fd: OwnedFd,
    path: PathBuf,
}

/// Owner and mode of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Access {
    pub(super) owner: Owner,
    pub(super) mode: u32,
}

impl Directory {
    /// Opens the directory at an absolute path.
    pub(super) fn open(path: &Path) -> Result<Self, InstallError> {
        Self::walk(path, None)
    }

    /// Like [`Self::open`], but creates missing directories. Missing parents belong to the agent's user.
    pub(super) fn create(path: &Path, access: Access) -> Result<Self, InstallError> {
        Self::walk(path, Some(access))
    }

    fn walk(path: &Path, create: Option<Access>) -> Result<Self, InstallError> {
        let root = fs::open("/", DIRECTORY, Mode::empty()).map_err(failed(path, "open"))?;
        let mut here = Self {
            fd: root,
            path: "/".into(),
        };
        let mut parts = path.components().peekable();
        while let Some(part) = parts.next() {
            let name = match part {
                Component::Normal(name) => name,
                Component::RootDir => continue,
                _ => {
                    return Err(InstallError::Unusable {
                        path: path.to_owned(),
                        why: "is not an absolute path, or contains `..`; use an absolute path",
                    });
                }
            };
            here = match (here.enter(name), create) {
                (Err(InstallError::Io { source, .. }), Some(access))
                    if source.kind() == std::io::ErrorKind::NotFound =>
                {
                    let is_last = parts.peek().is_none();
                    here.make(name, if is_last { access } else { Access::agent() })?
                }
                (entered, _) => entered?,
            };
        }
        Ok(here)
    }

    /// Opens a subdirectory.
    pub(super) fn enter(&self, name: impl AsRef<OsStr>) -> Result<Self, InstallError> {
        let name = name.as_ref();
        let path = self.path.join(name);
        match fs::openat(&self.fd, name, DIRECTORY, Mode::empty()) {
            Ok(fd) => Ok(Self { fd, path }),
            Err(Errno::LOOP | Errno::NOTDIR) => {
                let is_link = self
                    .stat(name)?
                    .is_some_and(|stat| kind(&stat) == FileType::Symlink);
                Err(InstallError::Unusable {
                    path,
                    why: match is_link {
                        true => {
                            "is a symbolic link, which is not followed; use the path of the directory"
                        }
                        false => "is not a directory; move it away",
                    },
                })
            }
            Err(errno) => Err(failed(&path, "open")(errno)),
        }
    }

    /// Creates a subdirectory, which only its creator can enter until it has its owner and mode.
    pub(super) fn make(
        &self,
        name: impl AsRef<OsStr>,
        access: Access,
    ) -> Result<Self, InstallError> {
        let name = name.as_ref();
        let path = self.path.join(name);
        fs::mkdirat(&self.fd, name, Mode::RWXU).map_err(failed(&path, "create"))?;
        let created = self.enter(name)?;
        created.set_access(access)?;
        Ok(created)
    }

    /// Sets owner and mode.
    pub(super) fn set_access(&self, access: Access) -> Result<(), InstallError> {
        set_access(&self.fd, access).map_err(failed(&self.path, "set the owner and mode of"))
    }

    /// Writes and syncs a new file. Owner and mode are set while it is empty, so that it is never more accessible
    /// than intended.
    pub(super) fn write(
        &self,
        name: impl AsRef<OsStr>,
        access: Access,
        content: &[u8],
    ) -> Result<(), InstallError> {
        let name = name.as_ref();
        let path = self.path.join(name);
        let flags =
            OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        // Group and others get access after the owner is set.
        let first = Mode::from_raw_mode((access.mode & 0o600) as RawMode);
        let fd = fs::openat(&self.fd, name, flags, first).map_err(failed(&path, "create"))?;
        set_access(&fd, access).map_err(|errno| match errno {
            Errno::PERM => InstallError::Unusable {
                path: path.clone(),
                why: "needs an owner or group that the agent may not give it; run the agent as root, or set owner and \
                      group to its own",
            },
            errno => failed(&path, "set the owner and mode of")(errno),
        })?;
        let mut file = std::fs::File::from(fd);
        let half = content.len() / 2;
        let written = file.write_all(&content[..half]).and_then(|()| {
            crate::fault::crash_at("half a file");
            file.write_all(&content[half..])?;
            file.sync_all()
        });
        written.map_err(|source| InstallError::Io {
            path,
            action: "write",
            source,
        })
    }

    /// Reads a file and its metadata; `None` if it does not exist. The content is empty if it is not a regular
    /// file.
    pub(super) fn read(
        &self,
        name: impl AsRef<OsStr>,
    ) -> Result<Option<(Stat, Vec<u8>)>, InstallError> {
        let name = name.as_ref();
        let path = self.path.join(name);
        let Some(stat) = self.stat(name)? else {
            return Ok(None);
        };
        if kind(&stat) != FileType::RegularFile {
            return Ok(Some((stat, Vec::new())));
        }
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::NONBLOCK;
        let fd = match fs::openat(&self.fd, name, flags, Mode::empty()) {
            Ok(fd) => fd,
            Err(Errno::NOENT) => return Ok(None),
            Err(errno) => return Err(failed(&path, "open")(errno)),
        };
        // Of the opened file, which may have replaced the one above.
        let stat = fs::fstat(&fd).map_err(failed(&path, "inspect"))?;
        let mut content = Vec::new();
        let read = std::fs::File::from(fd).read_to_end(&mut content);
        read.map_err(|source| InstallError::Io {
            path,
            action: "read",
            source,
        })?;
        Ok(Some((stat, content)))
    }

    /// Metadata of an entry; symbolic links are not followed.
    pub(super) fn stat(&self, name: impl AsRef<OsStr>) -> Result<Option<Stat>, InstallError> {
        let name = name.as_ref();
        match fs::statat(&self.fd, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => Ok(Some(stat)),
            Err(Errno::NOENT) => Ok(None),
            Err(errno) => Err(failed(&self.path.join(name), "inspect")(errno)),
        }
    }

    /// The target of a symbolic link; `None` if the entry is not a link or does not exist.
    pub(super) fn link(&self, name: &str) -> Result<Option<PathBuf>, InstallError> {
        match fs::readlinkat(&self.fd, name, Vec::new()) {
            Ok(target) => Ok(Some(OsStr::from_bytes(target.as_bytes()).into())),
            Err(Errno::NOENT | Errno::INVAL) => Ok(None),
            Err(errno) => Err(failed(&self.path.join(name), "inspect")(errno)),
        }
    }

    /// Creates a symbolic link.
    pub(super) fn create_link(&self, name: &str, target: &str) -> Result<(), InstallError> {
        fs::symlinkat(target, &self.fd, name).map_err(failed(&self.path.join(name), "create"))
    }

    /// Renames an entry, replacing an existing one.
    pub(super) fn rename(
        &self,
        from: impl AsRef<OsStr>,
        to: impl AsRef<OsStr>,
    ) -> Result<(), InstallError> {
        let (from, to) = (from.as_ref(), to.as_ref());
        fs::renameat(&self.fd, from, &self.fd, to).map_err(failed(&self.path.join(to), "replace"))
    }

    /// Sets the times of a file to now.
    pub(super) fn touch(&self, name: &OsStr) -> Result<(), InstallError> {
        let now = fs::Timespec {
            tv_sec: 0,
            tv_nsec: fs::UTIME_NOW,
        };
        let times = fs::Timestamps {
            last_access: now,
            last_modification: now,
        };
        fs::utimensat(&self.fd, name, &times, AtFlags::SYMLINK_NOFOLLOW)
            .map_err(failed(&self.path.join(name), "set the time of"))
    }

    /// Deletes a file or link, if it exists.
    pub(super) fn remove_file(&self, name: impl AsRef<OsStr>) -> Result<(), InstallError> {
        let name = name.as_ref();
        match fs::unlinkat(&self.fd, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(failed(&self.path.join(name), "delete")(errno)),
        }
    }

    /// Deletes an entry with everything in it, if it exists.
    pub(super) fn remove_all(&self, name: impl AsRef<OsStr>) -> Result<(), InstallError> {
        let name = name.as_ref();
        let Some(stat) = self.stat(name)? else {
            return Ok(());
        };
        if kind(&stat) != FileType::Directory {
            return self.remove_file(name);
        }
        let inner = self.enter(name)?;
        for name in inner.names()? {
            inner.remove_all(&name)?;
        }
        fs::unlinkat(&self.fd, name, AtFlags::REMOVEDIR)
            .map_err(failed(&self.path.join(name), "delete"))
    }

    /// The names of all entries.
    pub(super) fn names(&self) -> Result<Vec<std::ffi::OsString>, InstallError> {
        let listed = fs::Dir::read_from(&self.fd).and_then(|entries| {
            let mut names = Vec::new();
            for entry in entries {
                let entry = entry?;
                let name = entry.file_name().to_bytes();
                if name != b"." && name != b".." {
                    names.push(OsStr::from_bytes(name).to_owned());
                }
            }
            Ok(names)
        });
        listed.map_err(failed(&self.path, "list"))
    }

    /// Syncs the list of entries.
    pub(super) fn sync(&self) -> Result<(), InstallError> {
        fs::fsync(&self.fd).map_err(failed(&self.path, "sync"))
    }

    pub(super) fn access(&self) -> Result<Access, InstallError> {
        let stat = fs::fstat(&self.fd).map_err(failed(&self.path, "inspect"))?;
        Ok(Access::of(&stat))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Access {
    /// Of directories that the agent creates for itself.
    fn agent() -> Self {
        Self {
            owner: Owner {
                uid: rustix::process::geteuid().as_raw(),
                gid: rustix::process::getegid().as_raw(),
            },
            mode: 0o755,
        }
    }

    pub(super) fn of(stat: &Stat) -> Self {
        Self {
            owner: Owner {
                uid: stat.st_uid,
                gid: stat.st_gid,
            },
            mode: stat.st_mode & 0o7777,
        }
    }
}

pub(super) fn kind(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}

fn set_access(fd: &OwnedFd, access: Access) -> Result<(), Errno> {
    let current = Access::of(&fs::fstat(fd)?);
    if current.owner != access.owner {
        let uid = rustix::process::Uid::from_raw(access.owner.uid);
        let gid = rustix::process::Gid::from_raw(access.owner.gid);
        fs::fchown(fd, Some(uid), Some(gid))?;
    }
    fs::fchmod(fd, Mode::from_raw_mode(access.mode as RawMode))
}

const DIRECTORY: OFlags = OFlags::RDONLY
    .union(OFlags::DIRECTORY)
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);
