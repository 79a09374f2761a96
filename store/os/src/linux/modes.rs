//! Modes of what other users must reach, whatever the umask is.

use std::{
    fs, io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, PermissionsExt as _},
    },
    path::Path,
};

use rustix::fs::{Mode, OFlags};

use crate::guarded_fs;

/// Creates the missing folders above a path with the mode 0755.
pub fn create_public_parents(path: &Path) -> io::Result<()> {
    let is_missing = |folder: &&Path| !folder.as_os_str().is_empty() && !folder.exists();
    let missing: Vec<_> = path.ancestors().skip(1).take_while(is_missing).collect();
    for folder in missing.into_iter().rev() {
        // With `..` in the path, it may lead to an existing folder by now.
        if !folder.exists() {
            guarded_fs::create_dir_all(folder, 0o755)?;
            set_mode(&guarded_fs::entry(folder)?, fs::FileType::is_dir, 0o755)?;
        }
    }
    Ok(())
}

/// Creates a folder with the mode 0700. Those above it are public, because they may also contain files for other users.
pub fn create_private_folder(folder: &Path) -> io::Result<()> {
    create_public_parents(folder)?;
    guarded_fs::create_dir_all(folder, 0o700)
}

/// Sets the mode of a new entry, unless the folder's owner has replaced it with a link. Returns its inode.
pub fn set_mode(
    entry: &guarded_fs::Location,
    is_expected: fn(&fs::FileType) -> bool,
    mode: u32,
) -> io::Result<u64> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = fs::File::from(rustix::fs::open(entry.as_ref(), flags, Mode::empty())?);
    let metadata = file.metadata()?;
    if !is_expected(&metadata.file_type()) {
        return Err(io::Error::other("another process has replaced it"));
    }
    // A socket cannot be opened for `fchmod`.
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    Ok(metadata.ino())
}
