//! Keeps the log from running into a full disk, which would stall it.
//!
//! Entries are admitted before they are proposed, if they fit together with all that was admitted before. Other
//! programs, quotas and a lack of inodes cannot be foreseen, so a file keeps space in reserve: a write that
//! does not fit gets a part of that space, and nothing is admitted until the file is whole again.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use holdfast_os::reserve::Reserve;
use parking_lot::Mutex;
use rustix::{
    fs::{FallocateFlags, fallocate, statvfs},
    io::Errno,
};

use super::LogError;

pub(super) struct DiskSpace {
    reserve: Reserve,
    reserve_bytes: u64,
    budget: Mutex<Budget>,
    /// Admitted and neither written nor discarded yet, bytes.
    pending: AtomicU64,
}

/// What may be admitted without asking the system again.
#[derive(Default)]
struct Budget {
    bytes: u64,
    measured: Option<Instant>,
}

impl DiskSpace {
    /// For a log in `dir`. Without a reserve, everything is admitted.
    pub(super) fn new(dir: &Path, reserve_bytes: u64) -> Self {
        Self {
            reserve: reserve(dir),
            reserve_bytes,
            budget: Mutex::default(),
            pending: AtomicU64::new(0),
        }
    }

    /// Accounts for `bytes` until [`DiskSpace::settle`], or refuses them.
    pub(super) fn admit(&self, bytes: u64) -> Result<(), LogError> {
        if self.reserve_bytes == 0 {
            return Ok(());
        }
        let mut budget = self.budget.lock();
        let is_recent = budget.measured.is_some_and(|at| at.elapsed() < MAX_AGE);
        if !is_recent || bytes > MAX_UNMEASURED || budget.bytes < bytes {
            *budget = Budget {
                bytes: self.measure(bytes)?,
                measured: Some(Instant::now()),
            };
        }
        budget.bytes -= bytes;
        self.pending.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Admitted entries were written or discarded.
    pub(super) fn settle(&self, bytes: u64) {
        if self.reserve_bytes > 0 {
            self.pending.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    /// Repeats a write that does not fit, in the space of the reserve.
    pub(super) fn with_reserve<T>(
        &self,
        mut write: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        self.reserve
            .spend(|| write().inspect_err(|_| self.forget_measurement()))
    }

    /// A write has failed, so the next admission asks the system again.
    pub(super) fn forget_measurement(&self) {
        self.budget.lock().measured = None;
    }

    /// What is available, if that is at least `wanted`.
    fn measure(&self, wanted: u64) -> Result<u64, LogError> {
        // Without an answer, the write itself will tell.
        let Some(Ok(disk)) = self.reserve.path().parent().map(statvfs) else {
            return Ok(u64::MAX);
        };
        // Some file systems do not count inodes.
        if disk.f_files > 0 && disk.f_favail < MIN_FILES {
            let why = "no more files can be created on it".to_owned();
            return Err(LogError::NoReserve { why });
        }
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        let left = self.reserve.bytes();
        let kept = self
            .reserve_bytes
            .saturating_add(self.reserve_bytes.saturating_sub(left));
        let pending = self.pending.load(Ordering::Relaxed);
        let available = free.checked_sub(kept.saturating_add(pending));
        let available =
            available
                .filter(|available| *available >= wanted)
                .ok_or(LogError::Full {
                    free,
                    reserve: self.reserve_bytes,
                })?;
        self.restore(left).map_err(|error| LogError::NoReserve {
            why: error.to_string(),
        })?;
        Ok(available)
    }

    /// Brings the reserve from the bytes that are `left` to its full size.
    fn restore(&self, left: u64) -> io::Result<()> {
        if left >= self.reserve_bytes {
            return Ok(());
        }
        let mut options = File::options();
        let file = options.write(true).create(true).open(self.reserve.path())?;
        occupy(&file, self.reserve_bytes).inspect_err(|_| drop(file.set_len(left)))
    }
}

/// The reserved space of the node whose data is in `dir`. Its log keeps it filled.
pub fn reserve(dir: &Path) -> Reserve {
    Reserve::new(dir.join("reserve"))
}

fn occupy(file: &File, bytes: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::empty(), 0, bytes) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
            let zeros = [0; 64 * 1024];
            let mut at = 0;
            while at < bytes {
                let length = (bytes - at).min(zeros.len() as u64);
                file.write_all_at(&zeros[..length as usize], at)?;
                at += length;
            }
            Ok(())
        }
        outcome => Ok(outcome?),
    }
}

/// Other programs write to the disk too, so a measurement expires.
const MAX_AGE: Duration = Duration::from_millis(100);
/// More than this is never admitted by an earlier measurement, bytes. Measuring costs little next to writing it.
const MAX_UNMEASURED: u64 = 64 * 1024;
/// For the next segment of the log, a snapshot, and the files of the version history.
const MIN_FILES: u64 = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_entry_does_not_rely_on_an_earlier_measurement() {
        let dir = tempfile::tempdir().unwrap();
        let space = DiskSpace::new(dir.path(), 4096);
        let more_than_any_disk = u64::MAX / 4;
        // As if another program had filled the disk right after the measurement.
        *space.budget.lock() = Budget {
            bytes: u64::MAX,
            measured: Some(Instant::now()),
        };
        space.admit(1).unwrap();
        let refused = space.admit(more_than_any_disk).unwrap_err();
        assert!(matches!(refused, LogError::Full { .. }), "{refused}");
    }
}
