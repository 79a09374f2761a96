//! An open directory. All operations are relative to its file descriptor, so they keep using the same directory
//! if somebody replaces the path. Symbolic links are not followed.

use std::{
    ffi::OsStr,
    fs::File,
    io::Read as _,
    os::{fd::OwnedFd, unix::ffi::OsStrExt as _},
    path::{Component, Path, PathBuf},
};

use rustix::{
    fs::{self, AtFlags, FileType, Mode, OFlags, RawMode, Stat, XattrFlags},
    io::Errno,
};

use crate::{Access, DirectoryError, Owner, directory_error::failed};

/// An open directory.
pub struct Directory {
    fd: OwnedFd,
    path: PathBuf,
}

/// The metadata of a name in a directory.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// Its owner and mode.
    pub access: Access,
    /// Its size in bytes.
    pub size: u64,
    /// Whether the same file has other names, too.
    pub has_hard_links: bool,
    kind: FileType,
}

impl Directory {
    /// Opens the directory at an absolute path.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        Self::walk(path, None)
    }

    /// Like [`Self::open`], but creates missing directories. Missing parents belong to the user of this process.
    pub fn create(path: &Path, access: Access) -> Result<Self, DirectoryError> {
        Self::walk(path, Some(access))
    }

    fn walk(path: &Path, create: Option<Access>) -> Result<Self, DirectoryError> {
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
                    return Err(DirectoryError::Unusable {
                        path: path.to_owned(),
                        why: "is not an absolute path, or contains `..`; use an absolute path",
                    });
                }
            };
            here = match (here.enter(name), create) {
                (Err(error), Some(access)) if error.is_not_found() => {
                    let of_parents = Access {
                        owner: Owner::current(),
                        mode: 0o755,
                    };
                    let is_last = parts.peek().is_none();
                    here.make(name, if is_last { access } else { of_parents })?
                }
                (entered, _) => entered?,
            };
        }
        Ok(here)
    }

    /// Opens a subdirectory.
    pub fn enter(&self, name: impl AsRef<OsStr>) -> Result<Self, DirectoryError> {
        let name = name.as_ref();
        let path = self.path.join(name);
        match fs::openat(&self.fd, name, DIRECTORY, Mode::empty()) {
            Ok(fd) => Ok(Self { fd, path }),
            Err(Errno::LOOP | Errno::NOTDIR) => {
                let is_link = self
                    .stat(name)?
                    .is_some_and(|entry| entry.kind == FileType::Symlink);
                Err(DirectoryError::Unusable {
                    path,
                    why: if is_link {
                        "is a symbolic link, which is not followed; use the path of the directory"
                    } else {
                        "is not a directory; move it away"
                    },
                })
            }
            Err(errno) => Err(failed(&path, "open")(errno)),
        }
    }

    /// Creates a subdirectory, which only its creator can enter until it has its owner and mode.
    pub fn make(&self, name: impl AsRef<OsStr>, access: Access) -> Result<Self, DirectoryError> {
        let name = name.as_ref();
        let path = self.path.join(name);
        fs::mkdirat(&self.fd, name, Mode::RWXU).map_err(failed(&path, "create"))?;
        let created = self.enter(name)?;
        created.set_access(access)?;
        Ok(created)
    }

    /// Sets owner and mode.
    pub fn set_access(&self, access: Access) -> Result<(), DirectoryError> {
        set_access(&self.fd, access).map_err(failed(&self.path, "set the owner and mode of"))
    }

    /// Creates a file to write. Owner and mode are set while it is empty, so that it is never more accessible
    /// than intended.
    pub fn create_file(
        &self,
        name: impl AsRef<OsStr>,
        access: Access,
    ) -> Result<File, DirectoryError> {
        let name = name.as_ref();
        let path = self.path.join(name);
        let flags =
            OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        // Group and others get access after the owner is set.
        let first = Mode::from_raw_mode((access.mode & 0o600) as RawMode);
        let fd = fs::openat(&self.fd, name, flags, first).map_err(failed(&path, "create"))?;
        match set_access(&fd, access) {
            Ok(()) => Ok(fd.into()),
            Err(Errno::PERM) => Err(DirectoryError::OwnerRefused { path }),
            Err(errno) => Err(failed(&path, "set the owner and mode of")(errno)),
        }
    }

    /// Reads a file and its metadata; `None` if it does not exist. The content is empty if it is not a regular
    /// file.
    pub fn read(
        &self,
        name: impl AsRef<OsStr>,
    ) -> Result<Option<(Entry, Vec<u8>)>, DirectoryError> {
        let name = name.as_ref();
        let path = self.path.join(name);
        let Some(entry) = self.stat(name)? else {
            return Ok(None);
        };
        if !entry.is_file() {
            return Ok(Some((entry, Vec::new())));
        }
        let fd = match fs::openat(&self.fd, name, READ, Mode::empty()) {
            Ok(fd) => fd,
            Err(Errno::NOENT) => return Ok(None),
            Err(errno) => return Err(failed(&path, "open")(errno)),
        };
        // Of the opened file, which may have replaced the one above.
        let stat = fs::fstat(&fd).map_err(failed(&path, "inspect"))?;
        let mut content = Vec::new();
        let read = File::from(fd).read_to_end(&mut content);
        read.map_err(failed(&path, "read"))?;
        Ok(Some((Entry::of(&stat), content)))
    }

    /// Metadata of an entry; symbolic links are not followed.
    pub fn stat(&self, name: impl AsRef<OsStr>) -> Result<Option<Entry>, DirectoryError> {
        let name = name.as_ref();
        match fs::statat(&self.fd, name, AtFlags::SYMLINK_NOFOLLOW) {
            Ok(stat) => Ok(Some(Entry::of(&stat))),
            Err(Errno::NOENT) => Ok(None),
            Err(errno) => Err(failed(&self.path.join(name), "inspect")(errno)),
        }
    }

    /// The target of a symbolic link; `None` if the entry is not a link or does not exist.
    pub fn link(&self, name: impl AsRef<OsStr>) -> Result<Option<PathBuf>, DirectoryError> {
        let name = name.as_ref();
        match fs::readlinkat(&self.fd, name, Vec::new()) {
            Ok(target) => Ok(Some(OsStr::from_bytes(target.as_bytes()).into())),
            Err(Errno::NOENT | Errno::INVAL) => Ok(None),
            Err(errno) => Err(failed(&self.path.join(name), "inspect")(errno)),
        }
    }

    /// Creates a symbolic link.
    pub fn create_link(&self, name: &str, target: &str) -> Result<(), DirectoryError> {
        fs::symlinkat(target, &self.fd, name).map_err(failed(&self.path.join(name), "create"))
    }

    /// Sets the owner of a symbolic link itself.
    pub fn set_link_owner(&self, name: &str, owner: Owner) -> Result<(), DirectoryError> {
        let uid = rustix::process::Uid::from_raw(owner.uid);
        let gid = rustix::process::Gid::from_raw(owner.gid);
        fs::chownat(
            &self.fd,
            name,
            Some(uid),
            Some(gid),
            AtFlags::SYMLINK_NOFOLLOW,
        )
        .map_err(failed(&self.path.join(name), "set the owner of"))
    }

    /// Like [`Self::create_file`], with the ACL and the SELinux label of the file `old` that it will replace, if there is one.
    pub fn create_successor(
        &self,
        name: impl AsRef<OsStr>,
        old: impl AsRef<OsStr>,
        access: Access,
    ) -> Result<File, DirectoryError> {
        let file = self.create_file(name, access)?;
        self.copy_labels(old.as_ref(), &file).map(|()| file)
    }

    fn copy_labels(&self, name: &OsStr, new: &File) -> Result<(), DirectoryError> {
        if !self.stat(name)?.is_some_and(Entry::is_file) {
            return Ok(());
        }
        let copy = || {
            let old = fs::openat(&self.fd, name, READ, Mode::empty())?;
            let mode = Mode::from_raw_mode(fs::fstat(new)?.st_mode);
            let mut value = vec![0; MAX_ATTRIBUTE_BYTES];
            for attribute in ["system.posix_acl_access", "security.selinux"] {
                match fs::fgetxattr(&old, attribute, &mut value[..]) {
                    Ok(size) => fs::fsetxattr(new, attribute, &value[..size], XattrFlags::empty())?,
                    Err(Errno::NODATA | Errno::NOTSUP) => {}
                    Err(errno) => return Err(errno),
                }
            }
            fs::fchmod(new, mode)
        };
        copy().map_err(failed(
            &self.path.join(name),
            "keep the ACL and the label of",
        ))
    }

    /// Never fails here: a file can be replaced while it is open.
    pub fn until_replaceable(&self, _name: impl AsRef<OsStr>) -> Result<(), DirectoryError> {
        Ok(())
    }

    /// Renames an entry, replacing an existing one.
    pub fn rename(
        &self,
        from: impl AsRef<OsStr>,
        to: impl AsRef<OsStr>,
    ) -> Result<(), DirectoryError> {
        let (from, to) = (from.as_ref(), to.as_ref());
        fs::renameat(&self.fd, from, &self.fd, to).map_err(failed(&self.path.join(to), "replace"))
    }

    /// Sets the times of a file to now.
    pub fn touch(&self, name: &OsStr) -> Result<(), DirectoryError> {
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
    pub fn remove_file(&self, name: impl AsRef<OsStr>) -> Result<(), DirectoryError> {
        let name = name.as_ref();
        match fs::unlinkat(&self.fd, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(errno) => Err(failed(&self.path.join(name), "delete")(errno)),
        }
    }

    /// Deletes a directory, unless something is in it.
    pub fn remove_if_empty(&self, name: &str) -> Result<(), DirectoryError> {
        match fs::unlinkat(&self.fd, name, AtFlags::REMOVEDIR) {
            Ok(()) | Err(Errno::NOENT | Errno::NOTEMPTY | Errno::BUSY) => Ok(()),
            Err(errno) => Err(failed(&self.path.join(name), "delete")(errno)),
        }
    }

    /// Deletes an entry with everything in it, if it exists.
    pub fn remove_all(&self, name: impl AsRef<OsStr>) -> Result<(), DirectoryError> {
        let name = name.as_ref();
        let Some(entry) = self.stat(name)? else {
            return Ok(());
        };
        if !entry.is_dir() {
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
    pub fn names(&self) -> Result<Vec<std::ffi::OsString>, DirectoryError> {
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
    pub fn sync(&self) -> Result<(), DirectoryError> {
        fs::fsync(&self.fd).map_err(failed(&self.path, "sync"))
    }

    /// Its owner and mode.
    pub fn access(&self) -> Result<Access, DirectoryError> {
        let stat = fs::fstat(&self.fd).map_err(failed(&self.path, "inspect"))?;
        Ok(Entry::of(&stat).access)
    }

    /// The path by which it was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Entry {
    fn of(stat: &Stat) -> Self {
        let (uid, gid) = (stat.st_uid, stat.st_gid);
        Self {
            access: Access {
                owner: Owner { uid, gid },
                mode: stat.st_mode & 0o7777,
            },
            size: stat.st_size.cast_unsigned(),
            has_hard_links: stat.st_nlink > 1,
            kind: FileType::from_raw_mode(stat.st_mode),
        }
    }

    /// Whether it is a regular file.
    pub fn is_file(self) -> bool {
        self.kind == FileType::RegularFile
    }

    /// Whether it is a symbolic link.
    pub fn is_link(self) -> bool {
        self.kind == FileType::Symlink
    }

    /// Whether it is a directory, and not a link to one.
    pub fn is_dir(self) -> bool {
        self.kind == FileType::Directory
    }
}

fn set_access(fd: &OwnedFd, access: Access) -> Result<(), Errno> {
    let current = Entry::of(&fs::fstat(fd)?).access;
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
/// Never waits for the writer of a pipe.
const READ: OFlags = OFlags::RDONLY
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC)
    .union(OFlags::NONBLOCK);
const MAX_ATTRIBUTE_BYTES: usize = 64 * 1024;
