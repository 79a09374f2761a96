//! Who can read or change a file. Access control lists are not read.

use std::{
    ffi::{CString, OsStr},
    fmt,
    fs::{File, Metadata},
    io,
    os::{
        fd::AsFd,
        unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    },
    path::{Path, PathBuf},
};

use nix::unistd::{self, User};
use rustix::fs::{self, AtFlags, Mode, OFlags, StatVfsMountFlags, StatxAttributes, StatxFlags};

/// An open file, folder or link.
pub(super) struct Inode {
    pub(super) file: File,
    pub(super) meta: Metadata,
    /// Only for messages.
    pub(super) path: PathBuf,
}

impl Inode {
    pub(super) fn new(file: File, path: PathBuf) -> io::Result<Self> {
        let meta = file.metadata()?;
        Ok(Self { file, meta, path })
    }

    pub(super) fn top() -> io::Result<Self> {
        Self::new(refer(fs::CWD, "/".as_ref(), OFlags::empty())?, "/".into())
    }

    pub(super) fn child(&self, name: &OsStr, flags: OFlags) -> io::Result<Self> {
        Self::new(refer(&self.file, name, flags)?, self.path.join(name))
    }

    /// What a link contains.
    pub(super) fn link_target(&self) -> io::Result<PathBuf> {
        let target = fs::readlinkat(&self.file, c"", Vec::new())?;
        Ok(OsStr::from_bytes(target.as_bytes()).into())
    }

    /// Only the kernel can follow links like `/proc/self/fd/0`.
    pub(super) fn is_in_proc(&self) -> io::Result<bool> {
        Ok(fs::fstatfs(&self.file)?.f_type == fs::PROC_SUPER_MAGIC)
    }

    /// Who other than root can change it.
    pub(super) fn control(&self) -> Option<Control> {
        let meta = &self.meta;
        let writer = if meta.uid() != 0 {
            Writer::User(meta.uid())
        } else if meta.mode() & WRITE != 0 && self.mode_counts() {
            Writer::Everyone
        } else if meta.mode() & (WRITE << 3) != 0 && meta.gid() != 0 && self.mode_counts() {
            Writer::Group(meta.gid())
        } else {
            return None;
        };
        let path = self.path.clone();
        Some(Control { writer, path })
    }

    /// In a sticky folder, users change only their own entries.
    pub(super) fn is_sticky(&self) -> bool {
        self.meta.mode() & STICKY != 0
    }

    pub(super) fn mode_counts(&self) -> bool {
        self.meta.is_file() || (self.meta.is_dir() && !self.is_sticky() && !self.is_volume())
    }

    /// Kubernetes mounts settings read-only with mode 0777. Only the top of such a mount is exempt: a sandbox
    /// shows whole trees as read-only while other processes write to them.
    fn is_volume(&self) -> bool {
        fs::fstatvfs(&self.file).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY))
            && fs::statx(&self.file, c"", AtFlags::EMPTY_PATH, StatxFlags::empty())
                .is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
    }
}

/// Somebody other than root, and the file, folder or link by which they can choose a path.
#[derive(Clone, Debug)]
pub(super) struct Control {
    writer: Writer,
    path: PathBuf,
}

impl Control {
    pub(super) fn writer(&self) -> String {
        self.writer.to_string()
    }

    pub(super) fn may_change(&self, inode: &Inode) -> bool {
        self.writer == Writer::User(inode.meta.uid())
            || (self.has(WRITE, &inode.meta) && inode.mode_counts())
    }

    pub(super) fn may_read(&self, file: &Inode) -> bool {
        file.meta.is_file() && self.has(READ, &file.meta)
    }

    pub(super) fn may_enter(&self, folder: &Inode) -> bool {
        self.has(SEARCH, &folder.meta)
    }

    pub(super) fn refusal(&self, action: &str, target: &Path) -> io::Error {
        let (writer, path, target) = (self.writer, self.path.display(), target.display());
        let why = format!(
            "root does not {action} {target}: the path to it comes from {path}, which {writer} can change, \
             and they may not {action} it themselves; use a path or context that only root can change"
        );
        io::Error::new(io::ErrorKind::PermissionDenied, why)
    }

    fn has(&self, permission: u32, meta: &Metadata) -> bool {
        self.writer == Writer::User(meta.uid())
            || meta.mode() & permission != 0
            || (meta.mode() & (permission << 3) != 0 && self.writer.is_in(meta.gid()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writer {
    /// Includes those whom that user gave write access.
    User(u32),
    Group(u32),
    Everyone,
}

impl Writer {
    fn is_in(self, group: u32) -> bool {
        let groups = |id: u32| {
            let user = User::from_uid(id.into()).ok()??;
            unistd::getgrouplist(&CString::new(user.name).ok()?, user.gid).ok()
        };
        match self {
            Self::User(id) => groups(id).is_some_and(|all| all.contains(&group.into())),
            Self::Group(id) => id == group,
            Self::Everyone => false,
        }
    }
}

impl fmt::Display for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(id) => write!(f, "user {id}"),
            Self::Group(id) => write!(f, "group {id}"),
            Self::Everyone => f.write_str("every user"),
        }
    }
}

/// Opens something only to refer to it.
fn refer(folder: impl AsFd, name: &OsStr, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::PATH | OFlags::CLOEXEC;
    let open = |flags| fs::openat(&folder, name, flags, Mode::empty());
    // Only the first form triggers an automount.
    Ok(open(flags | OFlags::DIRECTORY)
        .or_else(|_| open(flags))?
        .into())
}

const READ: u32 = 0o4;
const WRITE: u32 = 0o2;
const SEARCH: u32 = 0o1;
const STICKY: u32 = 0o1000;
