//! The raft log: the vote, the entries and the purged position, in segment files.
//!
//! Invariants:
//! 1. An entry is readable when [`Log::append`] returns, and acknowledged only after an `fdatasync`.
//! 2. One flush is in flight at a time. Everything that is appended meanwhile shares the next one.
//! 3. The first failed write or sync ends the log: what is on disk is then unknown, so nothing is
//!    acknowledged after it. A lack of space or of file descriptors is no such failure.
//! 4. Every [`FlushCallback`] is called exactly once.
//!
//! | module | contains |
//! |---|---|
//! | `record` | the records as bytes |
//! | `state`, `entries`, `buffer` | the log in memory, and the records that the next flush writes |
//! | `segment`, `preallocation` | the files |
//! | `writer` | the thread that writes and syncs |
//! | `recovery` | opening what an earlier process left |
//! | `end` | the proof of how far the log once reached |
//! | `disk_space` | admits entries only if they fit on the disk |

mod buffer;
mod disk_space;
mod end;
mod entries;
mod preallocation;
mod record;
mod recovery;
mod segment;
mod state;
#[cfg(test)]
mod suite;
mod sync_times;
#[cfg(test)]
mod tests;
mod writer;

use std::{
    fmt,
    ops::Range,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;

use self::{
    disk_space::DiskSpace,
    end::EndFile,
    record::{ENTRY_OVERHEAD_BYTES, Record},
    writer::{Shared, WriterThread},
};
pub use self::{disk_space::reserve, state::LogState};
use crate::{
    error::OpenError,
    marker::{self, Kind},
};

/// Called exactly once: after the sync, or with the reason why there was none. Runs on the thread that
/// writes the log, so it must not block.
pub type FlushCallback = Box<dyn FnOnce(Result<(), LogError>) + Send>;

/// How a log is kept.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// Payloads kept in memory for replication, bytes. Default 8 MiB; costs that much memory.
    pub cache_bytes: usize,
    /// Size from which on a segment is complete, bytes. Default 16 MiB; a purge frees whole segments
    /// only.
    pub segment_bytes: usize,
    /// Space in reserve for writes that do not fit although they were admitted, bytes. As much is left free.
    /// Default 2 MiB; 0: no reserve, and everything is admitted.
    pub reserve_bytes: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 8 * 1024 * 1024,
            segment_bytes: 16 * 1024 * 1024,
            reserve_bytes: 2 * 1024 * 1024,
        }
    }
}

/// Why the log did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// A write or a sync failed, now or earlier. What is on disk is unknown: the node must stop.
    #[error("the raft log failed ({why}); its state on disk is unknown, so this node must stop")]
    Failed {
        /// The system's message.
        why: String,
    },
    /// The disk is too full. Nothing was written, and the log continues as soon as there is space.
    #[error(
        "the disk of this node is too full for this write: {free} bytes are free and {reserve} are kept in \
         reserve; free some space, and writes resume automatically"
    )]
    Full {
        /// Free space, bytes.
        free: u64,
        /// Kept in reserve, bytes.
        reserve: u64,
    },
    /// The reserve was used and cannot be kept again. Nothing was written, and the log continues as soon as
    /// it can.
    #[error(
        "the disk of this node is full ({why}); free some space or raise the quota, and writes resume \
         automatically"
    )]
    NoReserve {
        /// The system's message.
        why: String,
    },
    /// An entry could not be read back.
    #[error("entries {from}.. of the raft log cannot be read ({why})")]
    Read {
        /// The first entry that was asked for.
        from: u64,
        /// The system's message.
        why: String,
    },
    /// The request contradicts the log. Nothing was changed.
    #[error("the raft log refused: {why}")]
    Refused {
        /// What is wrong with the request.
        why: String,
    },
}

/// Identifies an entry: the leader that proposed it and its index. Ordered as raft orders log ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The leader's term.
    pub term: u64,
    /// The leader's node id.
    pub node: u64,
    /// 0, 1, 2 … without a gap.
    pub index: u64,
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (term {})", self.index, self.term)
    }
}

/// One entry. The log does not interpret the payload.
#[derive(Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// Its id.
    pub position: LogPosition,
    /// Up to 4 GiB.
    pub payload: Bytes,
}

impl fmt::Debug for LogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.payload.len();
        write!(f, "LogEntry({}, {bytes} bytes)", self.position)
    }
}

/// Space on the disk for entries that were admitted. Drop it when they are written or discarded.
pub struct Admission {
    shared: Arc<Shared>,
    bytes: u64,
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.shared.disk_space.settle(self.bytes);
    }
}

/// The log. Clones share it, and dropping the last one writes what is left and closes it.
#[derive(Clone)]
pub struct Log {
    shared: Arc<Shared>,
    _writer: Arc<WriterThread>,
}

impl Log {
    /// Opens or creates the log in `DATA/log`. An unfinished write at its end, which was never
    /// acknowledged, is removed. If the log has lost its end, a [`LossRecord`](crate::LossRecord) says so first. Any other
    /// damage is an error.
    pub fn open(data: &Path, options: LogOptions) -> Result<Self, OpenError> {
        let disk_space = DiskSpace::new(data, options.reserve_bytes);
        let dir = data.join("log");
        marker::ensure(&dir, Kind::Log)?;
        let lock = marker::lock(&dir)?;
        let found = recovery::read_log(&dir, &options)?;
        let earlier = end::record_loss(data, &found.log, &disk_space)?;
        let (mut log, file) = found.clean_up(&dir)?;
        // Otherwise the node could vote twice in one term.
        if let Some(vote) = earlier.and_then(|earlier| earlier.vote) {
            let appended = log.append(vec![Record::Vote(vote)]);
            appended.map_err(|why| OpenError::damaged(&dir, why))?;
        }
        let shared = Arc::new(Shared::new(dir, disk_space, log));
        let writer = writer::spawn(&shared, file, EndFile::open(data), lock)
            .map_err(|error| OpenError::io(&shared.dir, "written", error))?;
        Ok(Self {
            shared,
            _writer: Arc::new(writer),
        })
    }

    /// What the log holds now, whether it is synced or not.
    pub fn state(&self) -> LogState {
        self.shared.queue().log.state.clone()
    }

    /// Saves a vote. Votes are small, so they are accepted even if the disk is almost full.
    pub fn save_vote(&self, vote: Bytes, callback: FlushCallback) {
        self.write(vec![Record::Vote(vote)], callback);
    }

    /// The median time of the recent writes with their sync. `None` if there were too few.
    pub fn sync_time(&self) -> Option<Duration> {
        self.shared.sync_times.lock().median(Instant::now())
    }

    /// How long the write in flight has lasted, with its sync; zero if there is none.
    pub fn pending_sync(&self) -> Duration {
        let since = *self.shared.flushing_since.lock();
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Admits an entry of `bytes` that is about to be proposed, or says why it does not fit on the disk. An append
    /// that does not fit would stall the log.
    pub fn admit(&self, bytes: usize) -> Result<Admission, LogError> {
        let bytes = (bytes + ENTRY_OVERHEAD_BYTES) as u64;
        self.shared.disk_space.admit(bytes)?;
        Ok(Admission {
            shared: self.shared.clone(),
            bytes,
        })
    }

    /// Appends entries. They are readable when this returns.
    pub fn append(&self, entries: Vec<LogEntry>, callback: FlushCallback) {
        self.write(entries.into_iter().map(Record::Entry).collect(), callback);
    }

    /// Removes every entry after `last`; `None`: all entries. Synced when it returns.
    pub fn truncate_after(&self, last: Option<LogPosition>) -> Result<(), LogError> {
        let queue = self.shared.queue();
        let end = queue.log.state.last;
        if last.map(|last| last.index) >= end.map(|end| end.index) {
            return self.shared.check();
        }
        if let Some(last) = last
            && !queue.log.contains(last)
        {
            let why = format!("it has no entry {last}");
            return Err(LogError::Refused { why });
        }
        drop(queue);
        self.write_and_wait(Record::TruncateAfter(last))
    }

    /// Removes every entry up to and including `upto`. Synced when it returns; the space of complete
    /// segments is freed soon after.
    pub fn purge(&self, upto: LogPosition) -> Result<(), LogError> {
        let purged = self.state().purged;
        if purged.is_some_and(|purged| upto.index <= purged.index) {
            return self.shared.check();
        }
        self.write_and_wait(Record::PurgeUpTo(upto))
    }

    /// Records what is known to be committed. It is written with the next flush, or when the log is idle.
    pub fn save_committed(&self, committed: Option<LogPosition>) -> Result<(), LogError> {
        let mut queue = self.shared.queue();
        self.shared.check()?;
        // After a snapshot was installed, the log may end before the committed position.
        let committed = committed.min(queue.log.state.last);
        if let Some(position) = committed.filter(|_| committed > queue.log.state.committed) {
            let appended = queue.log.append(vec![Record::Committed(position)]);
            appended.map_err(|why| LogError::Refused { why })?;
            self.shared.flush_when_idle(&queue);
        }
        Ok(())
    }

    /// Entries of `range`, from its start on, up to about `max_bytes` but at least one.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<LogEntry>, LogError> {
        let from = range.start;
        let found = self.shared.queue().log.find(range, max_bytes);
        let entries = found.into_iter().map(buffer::FoundEntry::read);
        entries.collect::<Result<_, _>>().map_err(|error| {
            let why = error.to_string();
            LogError::Read { from, why }
        })
    }

    /// Size of the log on disk, bytes, without preallocated space.
    pub fn bytes(&self) -> u64 {
        self.shared.queue().log.bytes()
    }

    /// Lets a write fail that waits for space, now or later, because the node stops.
    pub fn stop_waiting(&self) {
        self.shared.stop_waiting();
    }

    /// Why the log failed, if it did.
    pub fn failed(&self) -> Option<String> {
        self.shared.failure().map(str::to_owned)
    }

    /// Appends records to the buffer and starts a flush. `callback` is called after it, or at once if
    /// there is an error.
    fn write(&self, records: Vec<Record>, callback: FlushCallback) {
        let mut queue = self.shared.queue();
        let appended = self.shared.check().and_then(|()| {
            let appended = queue.log.append(records);
            appended.map_err(|why| LogError::Refused { why })
        });
        if let Err(error) = appended {
            drop(queue);
            return callback(Err(error));
        }
        #[cfg(debug_assertions)]
        if crate::faults::acknowledges_before_sync() {
            drop(queue);
            return callback(Ok(()));
        }
        queue.callbacks.push(callback);
        drop(queue);
        self.shared.request_flush();
    }

    fn write_and_wait(&self, record: Record) -> Result<(), LogError> {
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        self.write(
            vec![record],
            Box::new(move |outcome| drop(sender.send(outcome))),
        );
        receiver.recv().unwrap_or_else(|_| {
            let why = "the callback was dropped".to_owned();
            Err(LogError::Failed { why })
        })
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Log({})", self.shared.dir.display())
    }
}
