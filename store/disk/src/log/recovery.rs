//! Opens the segments that an earlier process left.
//!
//! One flush is in flight at a time, and each ends with a [`SyncMark`] that says what was on disk
//! before it. So an invalid record is one of two things: part of the last flush, which was never
//! acknowledged and is removed, or, if a mark after it covers it, damage to a record that was on disk.
//! A damaged log is refused.
//!
//! [`SyncMark`]: super::record::SyncMark

use std::{
    fs::{self, File},
    path::Path,
    sync::Arc,
};

use super::{
    LogOptions,
    buffer::LogBuffer,
    preallocation::PreallocatedFile,
    record::{CHECKPOINT_PREFIX, Checkpoint, Record},
    segment::{self, Segment},
};
use crate::error::OpenError;

/// What an earlier process has left, before anything is changed.
pub(super) struct Found {
    pub(super) log: LogBuffer,
    /// The last segment with valid records, and their length.
    last: Option<(Segment, Arc<File>, u64)>,
    /// The segments without a valid record, and those that an interrupted purge has left.
    needless: Vec<Segment>,
}

/// Reads the log in `dir`, and changes nothing.
pub(super) fn read_log(dir: &Path, options: &LogOptions) -> Result<Found, OpenError> {
    let mut segments = segment::list(dir).map_err(|error| OpenError::io(dir, "read", error))?;
    let (mut needless, last_bytes) = split_off_unfinished_flush(&mut segments)?;
    needless.extend(split_at_gap(&mut segments)?);
    let start = segments.first().map_or(0, |first| first.start);
    let mut log = LogBuffer::new(
        dir,
        start,
        options.segment_bytes as u64,
        options.cache_bytes,
    );
    let last = segments.pop();
    for segment in &segments {
        replay(&mut log, segment, &read(segment)?)?;
    }
    let last = match last {
        Some(last) => {
            let file = replay(&mut log, &last, &last_bytes)?;
            Some((last, file, last_bytes.len() as u64))
        }
        None => None,
    };
    if !log.is_complete() {
        return Err(OpenError::damaged(dir, "segments are missing"));
    }
    Ok(Found {
        log,
        last,
        needless,
    })
}

impl Found {
    /// Removes what does not belong to the log in `dir`. Gives its contents and the file that takes the next records.
    pub(super) fn clean_up(
        mut self,
        dir: &Path,
    ) -> Result<(LogBuffer, PreallocatedFile), OpenError> {
        segment::remove(&self.needless).map_err(|error| OpenError::io(dir, "removed", error))?;
        let Some((last, file, length)) = self.last else {
            let file = create_first(&mut self.log, Segment::new(dir, 0))?;
            return Ok((self.log, file));
        };
        let mut file = PreallocatedFile::new(file, length);
        // Syncs even if nothing is removed: records that a killed process left in the page cache are in use from now on.
        let finished = file.finish();
        finished.map_err(|error| OpenError::io(&last.path, "truncated", error))?;
        Ok((self.log, file))
    }
}

fn create_first(log: &mut LogBuffer, segment: Segment) -> Result<PreallocatedFile, OpenError> {
    let file = segment.create();
    let file = file.map_err(|error| OpenError::io(&segment.path, "created", error))?;
    let file = Arc::new(file);
    log.begin_segment(segment, Some(Arc::clone(&file)));
    Ok(PreallocatedFile::new(file, 0))
}

fn replay(log: &mut LogBuffer, segment: &Segment, bytes: &[u8]) -> Result<Arc<File>, OpenError> {
    let file = segment.open();
    let file = file.map_err(|error| OpenError::io(&segment.path, "opened", error))?;
    let file = Arc::new(file);
    log.add_segment(segment.clone(), Some(Arc::clone(&file)));
    log.replay(bytes)
        .map_err(|(offset, why)| damaged(&segment.path, offset, &why))?;
    Ok(file)
}

/// Splits off the last segments if their first flush did not finish. Also returns the valid records of the last one that stays.
fn split_off_unfinished_flush(
    segments: &mut Vec<Segment>,
) -> Result<(Vec<Segment>, Vec<u8>), OpenError> {
    let mut unfinished = Vec::new();
    while let Some(last) = segments.last() {
        let mut bytes = read(last)?;
        let valid = valid_length(&bytes);
        let rest = &bytes[valid..];
        if was_synced(rest, last.start + valid as u64) {
            return Err(damaged(&last.path, valid, "its checksum is wrong"));
        }
        if valid > 0 {
            // Zeros are preallocated space, not a write.
            if rest.iter().any(|byte| *byte != 0) {
                tracing::info!(
                    file = %last.path.display(), bytes = rest.len(),
                    "the raft log ends with an unfinished write, which is removed"
                );
            }
            bytes.truncate(valid);
            return Ok((unfinished, bytes));
        }
        // Before the older segments are purged, a later flush has finished.
        if segments.len() == 1 && last.start > 0 {
            return Err(damaged(&last.path, 0, "its checksum is wrong"));
        }
        unfinished.extend(segments.pop());
    }
    Ok((unfinished, Vec::new()))
}

/// The length of the valid records that `bytes` begins with.
fn valid_length(bytes: &[u8]) -> usize {
    let mut valid = 0;
    while let Some((_, length)) = Record::decode(&bytes[valid..]) {
        valid += length;
    }
    valid
}

/// Whether a mark in `rest` says that offset `start` of the log, where `rest` begins, was synced.
fn was_synced(rest: &[u8], start: u64) -> bool {
    (0..rest.len())
        .filter(|&at| rest[at..].starts_with(&CHECKPOINT_PREFIX))
        .any(|at| match Record::decode(&rest[at..]) {
            Some((Record::Checkpoint(Checkpoint { mark, .. }), _)) => {
                mark.is_some_and(|mark| mark.offset == start + at as u64 && mark.synced > start)
            }
            _ => false,
        })
}

/// Splits off the segments before the last gap. Removing purged segments may leave one if it is
/// interrupted.
fn split_at_gap(segments: &mut Vec<Segment>) -> Result<Vec<Segment>, OpenError> {
    let mut start = 0;
    for (at, pair) in segments.windows(2).enumerate() {
        let length = fs::metadata(&pair[0].path)
            .map_err(|error| OpenError::io(&pair[0].path, "read", error))?
            .len();
        if pair[0].start + length != pair[1].start {
            start = at + 1;
        }
    }
    let rest = segments.split_off(start);
    Ok(std::mem::replace(segments, rest))
}

fn read(segment: &Segment) -> Result<Vec<u8>, OpenError> {
    fs::read(&segment.path).map_err(|error| OpenError::io(&segment.path, "read", error))
}

fn damaged(path: &Path, offset: usize, why: &str) -> OpenError {
    OpenError::damaged(
        path,
        format!("the record at byte {offset} is invalid: {why}"),
    )
}
