//! Disk space that a file keeps free for writes that must not fail.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

/// A file whose only purpose is its size. It gives up its space in small parts, because whatever fills the disk takes what a
/// write leaves over.
#[derive(Clone, Debug)]
pub struct Reserve(PathBuf);

impl Reserve {
    /// The reserve in this file, which need not exist.
    pub fn new(path: PathBuf) -> Self {
        Self(path)
    }

    /// The file.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// How much is left.
    pub fn bytes(&self) -> u64 {
        fs::metadata(&self.0).map_or(0, |file| file.len())
    }

    /// Repeats a write with more and more space of the reserve, as long as it fails for lack of space. Blocks.
    pub fn spend<T>(&self, mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let mut part = FIRST_PART_BYTES;
        loop {
            match write() {
                Err(error) if is_full(&error) && self.release(part).is_ok() => part *= 2,
                outcome => return outcome,
            }
        }
    }

    /// The last part is the file itself, for a disk that lacks inodes.
    fn release(&self, bytes: u64) -> io::Result<()> {
        static RELEASING: Mutex<()> = Mutex::new(());
        let _only_one = RELEASING.lock().unwrap_or_else(PoisonError::into_inner);
        match self.bytes().checked_sub(bytes) {
            Some(rest @ 1..) => File::options().write(true).open(&self.0)?.set_len(rest),
            _ => fs::remove_file(&self.0),
        }
    }
}

/// Whether an operation has failed for lack of space.
pub fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether an operation has failed for lack of space or of file descriptors, and may succeed later.
#[cfg(unix)]
pub fn is_shortage(error: &io::Error) -> bool {
    use rustix::io::Errno;
    is_full(error)
        || matches!(
            Errno::from_io_error(error),
            Some(Errno::MFILE | Errno::NFILE)
        )
}

const FIRST_PART_BYTES: u64 = 8 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_takes_little_more_than_it_needs_and_fails_when_all_is_gone() {
        let folder = tempfile::tempdir().unwrap();
        let reserve = Reserve::new(folder.path().join("reserve"));
        fs::write(reserve.path(), vec![0; 1 << 20]).unwrap();
        let write = |bytes: u64| {
            let before = reserve.bytes();
            reserve.spend(|| {
                let fits = before - reserve.bytes() >= bytes;
                fits.ok_or(io::ErrorKind::StorageFull.into())
            })
        };
        write(20_000).unwrap();
        assert_eq!(reserve.bytes(), (1 << 20) - 3 * FIRST_PART_BYTES);
        assert!(is_full(&write(1 << 20).unwrap_err()));
        assert!(!reserve.path().exists());
    }
}
