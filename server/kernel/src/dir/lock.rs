//! The lock of a node's folder.

use std::{
    fs::{File, TryLockError},
    io::{Read as _, Write as _},
    path::Path,
};

use super::{DirError, LOCK, files};

/// Locks a folder for this process. The operating system releases the lock when the process exits.
pub(super) struct DirLock(File);

impl DirLock {
    pub(super) fn take(dir: &Path) -> Result<Self, DirError> {
        let path = dir.join(LOCK);
        let failed = |source| files::failed("could not lock", &path)(source);
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(failed)?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut text = String::new();
                let pid = file
                    .read_to_string(&mut text)
                    .ok()
                    .and_then(|_| text.trim().parse().ok());
                return Err(DirError::InUse {
                    path: dir.to_owned(),
                    pid,
                });
            }
            Err(TryLockError::Error(source)) => return Err(failed(source)),
        }
        // Written over the earlier one, which needs no space on a full disk.
        let pid = format!("{}\n", std::process::id());
        file.write_all(pid.as_bytes()).map_err(failed)?;
        file.set_len(pid.len() as u64).map_err(failed)?;
        Ok(Self(file))
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process that is being started may still share it.
        drop(self.0.unlock());
    }
}
