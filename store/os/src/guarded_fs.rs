//! File access that other users cannot redirect when root does it.
//!
//! Another user redirects a path with a link, or by naming it in a file such as a context. Root follows such a path only
//! to what that user could read or change anyway. The folder at its end stays open, so it cannot be exchanged between
//! the check and the use.
//!
//! Settings, templates and programs decide what root does, so no check of paths can limit their author. Root refuses them
//! if another user can change them: see [`check_trusted`].
//!
//! On Linux, nothing is checked for other users than root. On Windows, everyone is refused a path that another user owns in part,
//! except to read what the caller has named. Other systems check nothing.

#[cfg(target_os = "linux")]
mod rights;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests;
#[cfg(target_os = "linux")]
mod trust;
#[cfg(target_os = "linux")]
mod volumes;
#[cfg(target_os = "linux")]
mod walk;

use std::{
    fs::{self, File, Metadata, OpenOptions},
    io::{self, Read as _, Seek as _, Write as _},
    path::{Path, PathBuf},
};

use crate::{Replacement, files};

/// A checked path. [`AsRef`] gives it to operations that follow no link at its end, like `rename` and `remove_file`; it
/// is valid until this value is dropped.
#[derive(Debug)]
pub struct Location {
    path: PathBuf,
    /// The path for messages.
    #[cfg(target_os = "linux")]
    shown: PathBuf,
    /// The open folder that `path` goes through, if others can change the original path.
    folder: Option<File>,
    /// What was there at the time of the check.
    found: Option<Metadata>,
    /// The other users that can choose which file is there.
    writers: Writers,
}

/// The users other than root that may have chosen a path, or the content of a file.
#[derive(Clone, Debug, Default)]
pub struct Writers {
    #[cfg(target_os = "linux")]
    all: Vec<rights::Control>,
    #[cfg(windows)]
    all: Vec<crate::platform::ForeignOwner>,
}

/// The purpose of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Read the file.
    Read,
    /// Write the file.
    Write,
    /// Create, replace or remove the entry of its folder. A link at the end is not followed.
    Entry,
}

impl Location {
    /// Checks a path that the caller chose.
    pub fn of(path: &Path, access: Access) -> io::Result<Self> {
        Self::check(&Writers::default(), path, access)
    }

    /// Checks a path that comes from a file with these writers.
    pub fn named_by(writers: &Writers, path: &Path, access: Access) -> io::Result<Self> {
        // Another user may have placed a key or a CA where the file expects one.
        #[cfg(windows)]
        writers.with_owner_of(path, Access::Entry)?;
        Self::check(writers, path, access)
    }

    fn check(writers: &Writers, path: &Path, access: Access) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        if walk::is_root() {
            return walk::locate(writers.clone(), path, access);
        }
        #[cfg(windows)]
        let writers = &writers.with_owner_of(path, access)?;
        let target = (access == Access::Write).then(|| path.canonicalize().ok());
        let path = target.flatten().unwrap_or_else(|| path.to_owned());
        Ok(Self {
            found: fs::symlink_metadata(&path).ok(),
            #[cfg(target_os = "linux")]
            shown: path.clone(),
            path,
            folder: None,
            writers: writers.clone(),
        })
    }

    /// Opens the file.
    fn open(&self, options: &mut OpenOptions) -> io::Result<File> {
        #[cfg(target_os = "linux")]
        std::os::unix::fs::OpenOptionsExt::custom_flags(options, self.flags());
        options.open(&self.path)
    }

    /// The flags with which the path must be opened.
    #[cfg(target_os = "linux")]
    fn flags(&self) -> i32 {
        match self.folder {
            Some(_) => rustix::fs::OFlags::NOFOLLOW.bits().cast_signed(),
            None => 0,
        }
    }

    /// The content of the file, and the other users that may have chosen it.
    #[cfg_attr(not(target_os = "linux"), expect(unused_mut))]
    pub fn read(mut self) -> io::Result<(Vec<u8>, Writers)> {
        let mut file = self.open(File::options().read(true))?;
        #[cfg(target_os = "linux")]
        if walk::is_root() {
            let inode = rights::Inode::new(file.try_clone()?, self.shown)?;
            self.writers.all.extend(inode.control());
        }
        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        Ok((content, self.writers))
    }

    /// Replaces the file atomically, also among concurrent processes. It keeps its mode and, under root, its owner.
    pub fn replace(&self, content: &[u8]) -> io::Result<()> {
        let new = Replacement::begin_concurrently(self, 0o666)?;
        #[cfg(windows)]
        files::copy_permissions(&self.path, &new.file)?;
        let new = new.with(content)?;
        if let Some(old) = &self.found {
            #[cfg(target_os = "linux")]
            walk::keep_owner(&new.file, old)?;
            if old.is_file() {
                new.file.set_permissions(old.permissions())?;
            }
        }
        new.commit()
    }
}

impl AsRef<Path> for Location {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

impl Writers {
    /// Whether there are none.
    #[cfg(any(target_os = "linux", windows))]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    #[cfg(windows)]
    fn with_owner_of(&self, path: &Path, access: Access) -> io::Result<Self> {
        let found = crate::platform::ForeignOwner::of(path, None);
        let refused = found.as_ref().filter(|_| access != Access::Read);
        match self.all.first().or(refused) {
            Some(owner) => Err(owner.clone().into()),
            None => Ok(Self {
                all: Vec::from_iter(found),
            }),
        }
    }
}

/// Whether the caller is root and another user can change what is at `path`, which need not exist.
pub fn is_shared(path: &Path) -> bool {
    match Location::of(path, Access::Read) {
        #[cfg(windows)]
        Ok(location) if !location.writers.is_empty() => true,
        Ok(location) => location.folder.is_some(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            path.is_symlink() || path.parent().is_none_or(is_shared)
        }
        Err(_) => true,
    }
}

/// Fails if the caller is root on Linux, and another user can change the file at `path`, a folder above it or a link on the
/// way. What is in a volume of this container passes. So does a path that leads nowhere, whose use reports that.
pub fn check_trusted(path: &Path) -> io::Result<()> {
    match require_trusted(path) {
        // Only a refusal has an inner error.
        Err(error) if error.get_ref().is_some() => Err(error),
        _ => Ok(()),
    }
}

/// Like [`read_to_string`], for a file that must pass [`check_trusted`].
pub fn read_trusted(path: &Path) -> io::Result<String> {
    require_trusted(path)?;
    read_to_string(path)
}

/// Under root, this also fails for a missing file, which another user could still create in a folder like `/tmp`.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub(crate) fn require_trusted(path: &Path) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if walk::is_root() {
        return trust::check(path);
    }
    Ok(())
}

/// The location for [`Access::Entry`].
pub fn entry(path: impl AsRef<Path>) -> io::Result<Location> {
    Location::of(path.as_ref(), Access::Entry)
}

/// Like [`File::open`].
pub fn open(path: impl AsRef<Path>) -> io::Result<File> {
    Location::of(path.as_ref(), Access::Read)?.open(File::options().read(true))
}

/// Like [`open`], but does not wait for the writer of a named pipe.
#[cfg(target_os = "linux")]
pub fn open_without_blocking(path: &Path) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt as _;
    let location = Location::of(path, Access::Read)?;
    let flags = location.flags() | rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    File::options()
        .read(true)
        .custom_flags(flags)
        .open(&location)
}

/// Like [`OpenOptions::open`], for options that write.
pub fn open_to_write(path: impl AsRef<Path>, options: &mut OpenOptions) -> io::Result<File> {
    let location = Location::of(path.as_ref(), Access::Write)?;
    match location.folder {
        Some(_) => location.open(options),
        // The kernel has its own checks for links, which a resolved path would skip.
        None => options.open(path),
    }
}

/// Like [`fs::read`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    Ok(Location::of(path.as_ref(), Access::Read)?.read()?.0)
}

/// Like [`fs::read_to_string`].
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(open(path)?)
}

/// Like [`fs::write`], so the file keeps its owner, ACL and links. It grows before it is overwritten, so a disk without room
/// for that leaves the old content.
pub fn write(path: impl AsRef<Path>, content: impl AsRef<[u8]>) -> io::Result<()> {
    let mut file = open_to_write(path, File::options().write(true).create(true))?;
    let (content, old) = (content.as_ref(), file.metadata()?);
    if !old.is_file() {
        return file.write_all(content);
    }
    let (head, tail) = content.split_at(content.len().min(old.len() as usize));
    file.seek(io::SeekFrom::End(0))?;
    if let Err(error) = file.write_all(tail) {
        return file.set_len(old.len()).and(Err(error));
    }
    file.rewind()?;
    file.write_all(head)?;
    file.set_len(content.len() as u64)
}

/// Like [`fs::rename`].
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    files::rename(entry(from)?.as_ref(), entry(to)?.as_ref())
}

/// Like [`fs::create_dir_all`], with the Unix mode of new folders.
pub fn create_dir_all(path: &Path, mode: u32) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        // Any user can create a folder there before us.
        #[cfg(windows)]
        entry(path)?;
        return Ok(());
    }
    if let Some(parent) = path.parent().filter(|parent| !parent.exists()) {
        create_dir_all(parent, mode)?;
    }
    match files::create_folder(entry(path)?.as_ref(), mode) {
        // Another process created it.
        Err(_) if path.is_dir() => Ok(()),
        created => created,
    }
}
