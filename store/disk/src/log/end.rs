//! The file `log-end`, which proves how far the log once reached. A log that was cut looks like one that was interrupted.
//!
//! After each sync, the writer copies the checkpoint that ends the flush into this file. So the file is never ahead of an intact
//! log. It is synced only when the log closes, so it may be behind after a loss of power.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::Path,
    time::SystemTime,
};

use holdfast_proto::Timestamp;

use super::{
    LogPosition, LogState,
    buffer::LogBuffer,
    disk_space::DiskSpace,
    record::{Checkpoint, Record},
};
use crate::{LossRecord, OpenError, history::folder::Condition};

/// The open file. The log works without it, so its errors only cost the proof.
pub(super) struct EndFile(Option<File>);

impl EndFile {
    /// For the log in `dir/log`.
    pub(super) fn open(dir: &Path) -> Self {
        let mut options = File::options();
        let file = options.write(true).create(true).open(dir.join(FILE));
        let file = file.and_then(|file| holdfast_os::sync_folder(dir).map(|()| file));
        let warn = |error: &io::Error| {
            tracing::warn!(%error, "the end of the raft log cannot be recorded");
        };
        Self(file.inspect_err(warn).ok())
    }

    /// `checkpoint` is the last record of a flush that is on disk.
    pub(super) fn note(&self, checkpoint: &[u8]) {
        if let Some(file) = &self.0 {
            drop(file.write_all_at(checkpoint, 0));
        }
    }

    pub(super) fn sync(&self) {
        if let Some(file) = &self.0 {
            drop(file.sync_data());
        }
    }
}

/// If the folder proves that `log` once had more entries, records that loss, and returns what the log held then.
pub(super) fn record_loss(
    dir: &Path,
    log: &LogBuffer,
    space: &DiskSpace,
) -> Result<Option<LogState>, OpenError> {
    let earlier = match read(dir)? {
        // A log that has gone on since may have dropped entries that were never committed.
        Some(Checkpoint { state, mark }) => {
            let is_cut = mark.is_some_and(|mark| log.end() <= mark.offset);
            is_cut.then_some(state)
        }
        None => at_orderly_stop(dir, &log.state),
    };
    let Some(required) = earlier.as_ref().and_then(|earlier| earlier.last) else {
        return Ok(None);
    };
    let recorded = LossRecord::read(dir).ok().flatten();
    if LossRecord::exceeds(required, log.state.last)
        && LossRecord::exceeds(required, recorded.map(|it| it.required))
    {
        let record = LossRecord {
            required,
            noticed_at_ms: Timestamp::from(SystemTime::now()).as_millis(),
        };
        let written = space.with_reserve(|| record.write(dir));
        written.map_err(|error| OpenError::io(dir, "written", error))?;
        tracing::warn!(%required, "the raft log has lost its end, with acknowledged writes");
    }
    Ok(earlier)
}

/// `None` if the file is missing or damaged.
fn read(dir: &Path) -> Result<Option<Checkpoint>, OpenError> {
    let path = dir.join(FILE);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(|error| OpenError::io(&path, "read", error))?,
    };
    Ok(match Record::decode(&bytes) {
        Some((Record::Checkpoint(checkpoint), _)) => Some(checkpoint),
        _ => None,
    })
}

/// Earlier releases have left only the index that the version history had reached.
fn at_orderly_stop(dir: &Path, now: &LogState) -> Option<LogState> {
    let stop = Condition::of_data(dir).filter(|condition| condition.is_clean)?;
    let last = now.last.filter(|last| last.index < stop.covered)?;
    let index = stop.covered;
    Some(LogState {
        last: Some(LogPosition { index, ..last }),
        ..now.clone()
    })
}

const FILE: &str = "log-end";
