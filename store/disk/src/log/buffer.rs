//! The log in memory: the state and the entries that its records add up to, and the records that
//! the next flush writes. Nothing here writes to the disk.

use std::{
    collections::VecDeque,
    fs::File,
    io,
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    LogEntry, LogPosition, LogState,
    entries::{Entries, Location},
    record::{Checkpoint, ENTRY_OVERHEAD_BYTES, Record, SyncMark},
    segment::Segment,
};

pub(super) struct LogBuffer {
    dir: PathBuf,
    segment_bytes: u64,
    pub(super) state: LogState,
    entries: Entries,
    /// Oldest first. The last one takes the next records.
    segments: VecDeque<SegmentStatus>,
    /// Encoded records. All of them belong to the last segment.
    unwritten: Vec<u8>,
    /// Offset in the log of the next record.
    end: u64,
    /// Everything before this offset is on disk.
    synced: u64,
}

struct SegmentStatus {
    segment: Segment,
    /// `None` until the first flush of the segment creates the file.
    file: Option<Arc<File>>,
    /// The last entry of the segments before it.
    previous_entry: Option<LogPosition>,
}

/// What one flush writes.
pub(super) struct Batch {
    /// The segment that the records begin, if they begin one.
    pub(super) new_segment: Option<Segment>,
    pub(super) records: Vec<u8>,
    /// Where in `records` the last one begins, which is a checkpoint with a sync mark.
    pub(super) mark_at: usize,
    /// Offset in the log at which the records end.
    pub(super) end: u64,
    /// Segments that may be removed once the records are on disk.
    pub(super) purged: Vec<Segment>,
}

impl LogBuffer {
    /// An empty log at offset `start`. It needs a segment before it takes records.
    pub(super) fn new(dir: &Path, start: u64, segment_bytes: u64, cache_bytes: usize) -> Self {
        Self {
            dir: dir.to_owned(),
            segment_bytes,
            state: LogState::default(),
            entries: Entries::new(cache_bytes),
            segments: VecDeque::new(),
            unwritten: Vec::new(),
            end: start,
            synced: start,
        }
    }

    /// Continues the log with the records of a segment on disk. The error says where in the segment
    /// a record is invalid, and why.
    pub(super) fn replay(&mut self, bytes: &[u8]) -> Result<(), (usize, String)> {
        let mut offset = 0;
        while offset < bytes.len() {
            let (record, length) = Record::decode(&bytes[offset..])
                .ok_or_else(|| (offset, "its checksum is wrong".to_owned()))?;
            self.state.check(&record).map_err(|why| (offset, why))?;
            self.apply(record, length);
            self.entries.evict(self.end);
            offset += length;
        }
        self.synced = self.end;
        Ok(())
    }

    /// Appends records for the next flush to write. If one may not follow the others, nothing
    /// changes, and the error says why.
    pub(super) fn append(&mut self, records: Vec<Record>) -> Result<(), String> {
        let mut state = self.state.clone();
        for record in &records {
            state.check(record)?;
            state.apply(record);
        }
        // Only between flushes, so that each flush writes to one file.
        if self.unwritten.is_empty() && self.last_segment_is_full() {
            self.begin_segment(Segment::new(&self.dir, self.end), None);
        }
        for record in records {
            self.encode(record);
        }
        Ok(())
    }

    fn last_segment_is_full(&self) -> bool {
        let last = self.segments.back();
        last.is_none_or(|last| self.end - last.segment.start >= self.segment_bytes)
    }

    /// Adds a segment, for records that are on disk or for the next ones.
    pub(super) fn add_segment(&mut self, segment: Segment, file: Option<Arc<File>>) {
        self.segments.push_back(SegmentStatus {
            segment,
            file,
            previous_entry: self.state.last,
        });
    }

    /// Adds a segment with its first record.
    pub(super) fn begin_segment(&mut self, segment: Segment, file: Option<Arc<File>>) {
        self.add_segment(segment, file);
        self.append_checkpoint(None);
    }

    fn append_checkpoint(&mut self, mark: Option<SyncMark>) {
        let state = self.state.clone();
        self.encode(Record::Checkpoint(Checkpoint { state, mark }));
    }

    fn encode(&mut self, record: Record) {
        let start = self.unwritten.len();
        record.encode(&mut self.unwritten);
        self.apply(record, self.unwritten.len() - start);
    }

    fn apply(&mut self, record: Record, length: usize) {
        self.state.apply(&record);
        match record {
            Record::Entry(entry) => self.entries.push(entry, self.end, length),
            Record::TruncateAfter(last) => self.entries.truncate_after(last),
            Record::PurgeUpTo(last) => self.entries.purge_up_to(last.index),
            Record::Vote(_) | Record::Committed(_) | Record::Checkpoint(_) => {}
        }
        self.end += length as u64;
    }

    pub(super) fn is_written(&self) -> bool {
        self.unwritten.is_empty()
    }

    /// Takes the records that are not written yet, with a sync mark behind them.
    pub(super) fn take_batch(&mut self) -> Batch {
        let mark_at = self.unwritten.len();
        self.append_checkpoint(Some(SyncMark {
            offset: self.end,
            synced: self.synced,
        }));
        let last = self.segments.back();
        let new_segment = last
            .filter(|last| last.file.is_none())
            .map(|last| last.segment.clone());
        Batch {
            new_segment,
            mark_at,
            records: std::mem::take(&mut self.unwritten),
            end: self.end,
            purged: self.take_purged_segments(),
        }
    }

    /// A segment can be removed when all entries up to its end are purged. The last one with a file always stays.
    fn take_purged_segments(&mut self) -> Vec<Segment> {
        let mut purged = Vec::new();
        while self.state.purged.is_some()
            && let Some(next) = self.segments.get(1)
            && next.file.is_some()
            && next.previous_entry <= self.state.purged
        {
            purged.extend(self.segments.pop_front().map(|first| first.segment));
        }
        purged
    }

    /// The file of a new segment could not be created, so its records continue the segment before it.
    pub(super) fn abandon(&mut self, new: &Segment) {
        self.segments.retain(|it| it.segment.start != new.start);
    }

    /// Offset in the log of the next record.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// A batch is on disk, in `file`.
    pub(super) fn synced(&mut self, batch: &Batch, file: &Arc<File>) {
        self.synced = batch.end;
        if let Some(new) = &batch.new_segment {
            // Not always the last one: appends may have begun another meanwhile.
            let mut segments = self.segments.iter_mut().rev();
            if let Some(status) = segments.find(|status| status.segment.start == new.start) {
                status.file = Some(Arc::clone(file));
            }
        }
        self.entries.evict(batch.end);
    }

    /// Bytes from the first segment to the last record.
    pub(super) fn bytes(&self) -> u64 {
        let first = self.segments.front();
        first.map_or(0, |first| self.end - first.segment.start)
    }

    /// Whether the log can end at `position`.
    pub(super) fn contains(&self, position: LogPosition) -> bool {
        self.state.purged == Some(position) || self.entries.contains(position)
    }

    /// Whether nothing is missing before the first segment.
    pub(super) fn is_complete(&self) -> bool {
        match self.state.purged {
            None => self.bytes() == self.end,
            Some(purged) if Some(purged) < self.state.last => {
                let first = self.entries.first();
                first.is_some_and(|first| first.index == purged.index + 1)
            }
            Some(_) => true,
        }
    }

    /// Finds the entries of `range`, from its start on, up to about `max_bytes` but at least one.
    pub(super) fn find(&self, range: Range<u64>, max_bytes: usize) -> Vec<FoundEntry> {
        let mut found = Vec::new();
        let mut bytes = 0;
        for (location, payload) in self.entries.from(range.start) {
            let is_enough = bytes >= max_bytes && !found.is_empty();
            if location.position.index >= range.end || is_enough {
                break;
            }
            bytes += location.length - ENTRY_OVERHEAD_BYTES;
            found.push(match payload {
                Some(payload) => FoundEntry::InMemory(LogEntry {
                    position: location.position,
                    payload: payload.clone(),
                }),
                None => self.on_disk(location),
            });
        }
        found
    }

    fn on_disk(&self, location: Location) -> FoundEntry {
        let after = self
            .segments
            .partition_point(|status| status.segment.start <= location.offset);
        let status = after.checked_sub(1).map(|at| &self.segments[at]);
        FoundEntry::OnDisk {
            location,
            start: status.map_or(0, |status| status.segment.start),
            file: status.and_then(|status| status.file.clone()),
        }
    }
}

/// An entry that can be read without the lock of the log, even if it is purged meanwhile.
pub(super) enum FoundEntry {
    InMemory(LogEntry),
    OnDisk {
        location: Location,
        /// Offset in the log at which the file begins.
        start: u64,
        file: Option<Arc<File>>,
    },
}

impl FoundEntry {
    pub(super) fn read(self) -> io::Result<LogEntry> {
        let (location, start, file) = match self {
            Self::InMemory(entry) => return Ok(entry),
            Self::OnDisk {
                location,
                start,
                file,
            } => (location, start, file),
        };
        let file = file.ok_or(io::ErrorKind::NotFound)?;
        let mut bytes = vec![0; location.length];
        file.read_exact_at(&mut bytes, location.offset - start)?;
        match Record::decode(&bytes) {
            Some((Record::Entry(entry), _)) if entry.position == location.position => Ok(entry),
            _ => Err(io::Error::other(format!(
                "the record at offset {} of the log is damaged",
                location.offset
            ))),
        }
    }
}
