//! The lock that lets one process write a cache. Other processes may read it.

use std::{
    fs::{File, TryLockError},
    io,
    path::Path,
    sync::Arc,
};

use holdfast_os::guarded_fs;

use super::{Cache, CacheError, CachedState, Gate, file};
use crate::Client;

/// Who has a cache.
pub(super) enum Lock {
    /// This process, until the file is closed.
    Held { _file: File },
    /// Another process.
    InUse,
    /// A disk that is full or read-only must not prevent a start. The writer reports it.
    Unwritable,
    /// An embedded replica, which has locked its whole folder.
    OfReplica(Gate),
}

impl Lock {
    /// Creates the folder if needed, and tries to lock the cache at `path` in it.
    pub(super) fn acquire(path: &Path) -> Result<Self, CacheError> {
        match try_lock(path) {
            Err(CacheError::Io { source, .. }) if is_unwritable(&source) => Ok(Self::Unwritable),
            lock => lock,
        }
    }
}

impl Cache {
    /// Whether another process had the cache at the last attempt to lock it.
    pub(crate) fn is_in_use(&self) -> bool {
        matches!(*self.lock.lock(), Lock::InUse)
    }

    /// Uses the files, unless they belong to a node that has stopped. Blocks.
    pub(super) fn guarded<R>(
        &self,
        work: impl FnOnce(&Self) -> Result<R, CacheError>,
    ) -> Result<R, CacheError> {
        let gate = match &*self.lock.lock() {
            Lock::OfReplica(gate) => Some(gate.clone()),
            _ => None,
        };
        match gate {
            Some(gate) => gate
                .pass(|| work(self))
                .map_err(|source| self.io("used", source))?,
            None => work(self),
        }
    }

    pub(super) fn check_not_in_use(&self) -> Result<(), CacheError> {
        if self.is_in_use() {
            let path = self.path.clone();
            return Err(CacheError::InUse { path });
        }
        Ok(())
    }

    /// Fails while another process has it.
    pub(super) fn lock_if_free(&self) -> Result<(), CacheError> {
        if self.is_in_use()
            && let held @ Lock::Held { .. } = try_lock(&self.path)?
        {
            *self.lock.lock() = held;
        }
        self.check_not_in_use()
    }

    /// Locks a cache that was in use, and returns the state that the other process has left. Fails while that process runs.
    pub(crate) async fn take_over(
        self: &Arc<Self>,
        client: &Client,
    ) -> Result<Option<CachedState>, CacheError> {
        self.blocking(Self::lock_if_free).await?;
        // The other process may have changed the key. The caller follows the key regularly, and reports a failure then.
        drop(self.follow_key(client).await);
        Ok(self.load_with_endpoints(client).await.ok())
    }
}

fn try_lock(path: &Path) -> Result<Lock, CacheError> {
    let failed = |action| {
        move |source| CacheError::Io {
            path: path.to_owned(),
            action,
            source,
        }
    };
    file::create_folder_of(path).map_err(failed("created"))?;
    let lock = path.with_extension("lock");
    let lock = file::create_private(&lock)
        .or_else(|error| guarded_fs::open(&lock).map_err(|_| error))
        .map_err(failed("locked"))?;
    match lock.try_lock() {
        Ok(()) => Ok(Lock::Held { _file: lock }),
        Err(TryLockError::WouldBlock) => Ok(Lock::InUse),
        Err(TryLockError::Error(source)) => Err(failed("locked")(source)),
    }
}

/// Whether the system has refused to write. A path that [`guarded_fs`] distrusts remains an error.
fn is_unwritable(error: &io::Error) -> bool {
    use io::ErrorKind::{PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    error.raw_os_error().is_some()
        && matches!(
            error.kind(),
            PermissionDenied | QuotaExceeded | ReadOnlyFilesystem | StorageFull
        )
}
