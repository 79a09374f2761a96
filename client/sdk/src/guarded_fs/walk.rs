//! Resolves a path for root, one open folder after the other, and notes who could have redirected it.

use std::{
    ffi::{OsStr, OsString},
    fmt,
    fs::{File, Metadata},
    io,
    os::{
        fd::{AsFd, AsRawFd as _},
        unix::{
            ffi::OsStrExt as _,
            fs::{MetadataExt as _, fchown},
        },
    },
    path::Path,
};

use rustix::{
    fs::{self, Mode, OFlags},
    io::Errno,
};

use super::{Access, Location, Writers};

/// Checks a path that `named_by` chose.
pub(super) fn locate(named_by: Writers, path: &Path, access: Access) -> io::Result<Location> {
    let mut walk = Walk {
        folder: Inode::open(fs::CWD, "/".as_ref(), OFlags::empty())?,
        parents: Vec::new(),
        is_shared: !named_by.is_empty(),
        redirected_by: named_by.all,
    };
    let mut rest = names(&std::path::absolute(path)?);
    let mut links = 0;
    loop {
        let name = rest.pop().unwrap_or_else(|| ".".into());
        if name == "/" {
            walk.parents.truncate(1);
        }
        if name == "/" || name == ".." {
            walk.folder = walk.parents.pop().unwrap_or(walk.folder);
            continue;
        }
        let is_last = rest.is_empty();
        let next = match Inode::open(&walk.folder.file, &name, OFlags::NOFOLLOW) {
            Err(error) if is_last && error.kind() == io::ErrorKind::NotFound => {
                // In a folder like /tmp, another user could create it first.
                walk.is_shared |= walk.folder.meta.mode() & STICKY != 0;
                return walk.end(path, &name, None, access);
            }
            next => next?,
        };
        walk.is_shared |= Writer::of(&next.meta).is_some();
        let follows = next.meta.is_symlink() && !(is_last && access == Access::Entry);
        if !follows && is_last {
            return walk.end(path, &name, Some(next.meta), access);
        } else if !follows {
            walk.enter(next);
        } else if !walk.is_shared && fs::fstatfs(&next.file)?.f_type == fs::PROC_SUPER_MAGIC {
            // Only the kernel can follow links like /proc/self/fd/0.
            if is_last {
                return walk.end(path, &name, Some(next.meta), access);
            }
            walk.enter(Inode::open(&walk.folder.file, &name, OFlags::empty())?);
        } else if links == MAX_LINKS {
            return Err(Errno::LOOP.into());
        } else {
            links += 1;
            let writers = [&walk.folder.meta, &next.meta].map(Writer::of);
            walk.redirected_by.extend(writers.into_iter().flatten());
            let target = fs::readlinkat(&next.file, c"", Vec::new())?;
            rest.extend(names(OsStr::from_bytes(target.as_bytes()).as_ref()));
        }
    }
}

struct Walk {
    folder: Inode,
    /// The folders above `folder`, from `/` on.
    parents: Vec<Inode>,
    redirected_by: Vec<Writer>,
    /// Whether another user can change anything on the way.
    is_shared: bool,
}

impl Walk {
    fn enter(&mut self, folder: Inode) {
        self.is_shared |= Writer::of(&folder.meta).is_some();
        self.parents
            .push(std::mem::replace(&mut self.folder, folder));
    }

    fn end(
        mut self,
        path: &Path,
        name: &OsStr,
        found: Option<Metadata>,
        access: Access,
    ) -> io::Result<Location> {
        // A hard link may lead to a file from any other folder.
        let is_hard_link = access != Access::Entry
            && found
                .as_ref()
                .is_some_and(|file| file.is_file() && file.nlink() > 1);
        self.redirected_by.extend(Writer::of(&self.folder.meta));
        for &writer in &self.redirected_by {
            let allowed = (writer.may_change(&self.folder.meta) && !is_hard_link)
                || match &found {
                    Some(file) if writer.may_change(file) => true,
                    Some(file) => access == Access::Read && self.may_read(writer, file),
                    None if access == Access::Read => return Err(Errno::NOENT.into()),
                    None => false,
                };
            if !allowed {
                return Err(refusal(writer, path, access));
            }
        }
        let pinned = Path::new("/proc/self/fd").join(self.folder.file.as_raw_fd().to_string());
        let path = match (self.is_shared, access) {
            (true, _) if !pinned.exists() => {
                return Err(io::Error::other(
                    "root needs /proc to use a path that other users can change; mount it",
                ));
            }
            (true, _) => pinned.join(name),
            // A link keeps pointing to a file that is replaced.
            (false, Access::Write) if found.as_ref().is_some_and(Metadata::is_file) => {
                path.canonicalize()?
            }
            (false, _) => path.to_owned(),
        };
        Ok(Location {
            path,
            folder: self.is_shared.then_some(self.folder.file),
            found,
            writers: Writers {
                all: self.redirected_by,
            },
        })
    }

    fn may_read(&self, writer: Writer, file: &Metadata) -> bool {
        let mut folders = self.parents.iter().chain([&self.folder]);
        file.is_file()
            && writer.has(READ, file)
            && folders.all(|folder| writer.has(SEARCH, &folder.meta))
    }
}

/// A file, folder or link that is open only to refer to it.
struct Inode {
    file: File,
    meta: Metadata,
}

impl Inode {
    fn open(folder: impl AsFd, name: &OsStr, flags: OFlags) -> io::Result<Self> {
        let flags = flags | OFlags::PATH | OFlags::CLOEXEC;
        let open = |flags| fs::openat(&folder, name, flags, Mode::empty());
        // Only the first form triggers an automount.
        let file = File::from(open(flags | OFlags::DIRECTORY).or_else(|_| open(flags))?);
        let meta = file.metadata()?;
        Ok(Self { file, meta })
    }
}

/// Somebody other than root who can change a file or folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writer {
    /// Includes those whom that user gave write access.
    User(u32),
    Group(u32),
    Everyone,
}

impl Writer {
    pub(super) fn of(meta: &Metadata) -> Option<Self> {
        // In a sticky folder, users change only their own entries.
        let mode_counts = meta.is_file() || (meta.is_dir() && meta.mode() & STICKY == 0);
        if meta.uid() != 0 {
            Some(Self::User(meta.uid()))
        } else if mode_counts && meta.mode() & WRITE != 0 {
            Some(Self::Everyone)
        } else if mode_counts && meta.mode() & (WRITE << 3) != 0 && meta.gid() != 0 {
            Some(Self::Group(meta.gid()))
        } else {
            None
        }
    }

    fn may_change(self, meta: &Metadata) -> bool {
        Self::of(meta).is_some_and(|writer| writer == self || writer == Self::Everyone)
    }

    /// The groups of a user are not looked up, so they permit nothing.
    fn has(self, permission: u32, meta: &Metadata) -> bool {
        self == Self::User(meta.uid())
            || meta.mode() & permission != 0
            || (self == Self::Group(meta.gid()) && meta.mode() & (permission << 3) != 0)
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

pub(super) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Otherwise root would later trust content that another user chose.
pub(super) fn keep_owner(new: &File, old: &Metadata) -> io::Result<()> {
    match is_root() {
        true => fchown(new, Some(old.uid()), Some(old.gid())),
        false => Ok(()),
    }
}

/// The parts of a path, the first one last.
fn names(path: &Path) -> Vec<OsString> {
    let names = path.iter().rev().filter(|name| *name != ".");
    names.map(OsStr::to_owned).collect()
}

fn refusal(writer: Writer, path: &Path, access: Access) -> io::Error {
    let action = match access {
        Access::Read => "read",
        Access::Write | Access::Entry => "write",
    };
    let why = format!(
        "root does not {action} {}: {writer} controls a link or context that leads there, but does not own \
         the target; if it is intended, keep the link or context where only root can change it",
        path.display()
    );
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

const READ: u32 = 0o4;
const WRITE: u32 = 0o2;
const SEARCH: u32 = 0o1;
const STICKY: u32 = 0o1000;
/// As in the kernel.
const MAX_LINKS: u32 = 40;
