//! Replaces a file atomically: the content is written under a temporary name beside it, synced, and renamed.
//!
//! Invariants:
//! 1. After a crash or a power loss, the file has either its old or its new content.
//! 2. No link is followed, neither at the file's name nor at the temporary one.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use crate::files;

/// The future content of a file. Dropping it leaves the file as it is.
///
/// The target is a path, or a [checked one](crate::guarded_fs::entry).
#[derive(Debug)]
pub struct Replacement<P: AsRef<Path>> {
    /// The temporary file, for the content, and for changes of its owner or mode.
    pub file: File,
    /// `None` after the rename.
    temporary: Option<PathBuf>,
    target: P,
}

impl<P: AsRef<Path>> Replacement<P> {
    /// For a file with only one writer. The temporary name ends with `.new`, and the next attempt removes what a crash has left.
    pub fn begin(target: P, mode: u32) -> io::Result<Self> {
        Self::begin_with_suffix(target, ".new", mode)
    }

    /// For a file that several processes may replace at the same time.
    pub fn begin_concurrently(target: P, mode: u32) -> io::Result<Self> {
        Self::begin_with_suffix(target, &format!(".{:x}", rand::random::<u64>()), mode)
    }

    /// Like [`Self::begin`], with another end of the temporary name.
    pub fn begin_with_suffix(target: P, suffix: &str, mode: u32) -> io::Result<Self> {
        let mut temporary = target.as_ref().as_os_str().to_owned();
        temporary.push(suffix);
        // If it stays, the next step fails.
        let _ = fs::remove_file(&temporary);
        Ok(Self {
            file: files::create_file(&temporary, mode)?,
            temporary: Some(temporary.into()),
            target,
        })
    }

    /// Appends to the content.
    pub fn with(mut self, content: &[u8]) -> io::Result<Self> {
        self.file.write_all(content)?;
        Ok(self)
    }

    /// Replaces the file, and returns when that is on the disk.
    pub fn commit(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        self.rename()?;
        sync_folder(&self.target.as_ref().with_file_name("."))
    }

    /// Replaces the file without waiting for the disk. After a power loss, it may be empty.
    pub fn commit_without_sync(mut self) -> io::Result<()> {
        self.rename()
    }

    fn rename(&mut self) -> io::Result<()> {
        if let Some(temporary) = &self.temporary {
            files::rename(temporary, self.target.as_ref())?;
        }
        self.temporary = None;
        Ok(())
    }
}

impl<P: AsRef<Path>> Drop for Replacement<P> {
    fn drop(&mut self) {
        if let Some(temporary) = &self.temporary {
            // The caller has the error that matters.
            let _ = fs::remove_file(temporary);
        }
    }
}

/// Replaces a file that has only one writer, atomically and durably.
pub fn replace_file(target: impl AsRef<Path>, content: &[u8], mode: u32) -> io::Result<()> {
    Replacement::begin(target, mode)?.with(content)?.commit()
}

/// Makes new, changed and removed names in a folder durable.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    match files::open_to_sync(folder).and_then(|folder| folder.sync_all()) {
        // Some systems cannot sync a folder, and nobody can without the right to read it.
        Err(error) if matches!(error.kind(), InvalidInput | PermissionDenied | Unsupported) => {
            Ok(())
        }
        // The answers of a share of Windows: invalid function, and not supported.
        Err(error) if cfg!(windows) && matches!(error.raw_os_error(), Some(1 | 50)) => Ok(()),
        synced => synced,
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use super::*;

    #[test]
    fn an_unfinished_replacement_leaves_only_the_old_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        replace_file(&path, b"old", 0o600).unwrap();
        drop(
            Replacement::begin(&path, 0o600)
                .unwrap()
                .with(b"new")
                .unwrap(),
        );
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn links_are_replaced_and_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name| folder.path().join(name);
        fs::write(at("other"), "other").unwrap();
        symlink(at("other"), at("file")).unwrap();
        symlink(at("other"), at("file.new")).unwrap();
        replace_file(at("file"), b"secret", 0o600).unwrap();
        assert_eq!(fs::read(at("other")).unwrap(), b"other");
        assert_eq!(fs::read(at("file")).unwrap(), b"secret");
        assert_eq!(at("file").metadata().unwrap().mode() & 0o777, 0o600);
    }
}
