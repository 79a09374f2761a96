//! Writes to the newest segment, into space that is already on disk.
//!
//! A write that makes a file longer also changes metadata, and `fdatasync` then waits for the disk a
//! second time. So the file has zeros behind its records, and new records overwrite them. The zeros
//! are really written: space from `fallocate` costs a change of metadata at the first write to it.
//! They are removed when the segment is complete or the log is closed; after a crash, recovery
//! removes them.

use std::{fs::File, io, os::unix::fs::FileExt as _, sync::Arc};

use holdfast_os::reserve::is_full;

/// An open segment whose records are followed by zeros.
pub(super) struct PreallocatedFile {
    file: Arc<File>,
    /// Where the records end.
    end: u64,
    /// Where the zeros end.
    allocated: u64,
}

impl PreallocatedFile {
    /// A file that ends with its last record, at `end`.
    pub(super) fn new(file: Arc<File>, end: u64) -> Self {
        Self {
            file,
            end,
            allocated: end,
        }
    }

    pub(super) fn file(&self) -> &Arc<File> {
        &self.file
    }

    /// Writes records after the last ones. They are on disk after [`Self::sync`].
    pub(super) fn write(&mut self, records: &[u8]) -> io::Result<()> {
        self.file.write_all_at(records, self.end)?;
        self.end += records.len() as u64;
        self.allocated = self.allocated.max(self.end);
        Ok(())
    }

    /// Waits until the records are on disk. If little space is left for the next ones, more is
    /// written first, so that both share one sync.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        if self.allocated - self.end < MIN_BYTES {
            self.allocate()?;
        }
        self.file.sync_data()
    }

    fn allocate(&mut self) -> io::Result<()> {
        let target = (self.end + STEP_BYTES).next_multiple_of(PAGE_BYTES);
        while self.allocated < target {
            let length = (target - self.allocated).min(ZEROS.len() as u64);
            match self
                .file
                .write_all_at(&ZEROS[..length as usize], self.allocated)
            {
                Ok(()) => self.allocated += length,
                // Records may still fit: they then make the file longer as they are written.
                Err(error) if is_full(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Removes the zeros and syncs the file with its length.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.file.set_len(self.end)?;
        self.allocated = self.end;
        self.file.sync_all()
    }
}

/// More space is allocated when less than this is left.
const MIN_BYTES: u64 = 32 * 1024;
const STEP_BYTES: u64 = 256 * 1024;
const PAGE_BYTES: u64 = 4096;
static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
