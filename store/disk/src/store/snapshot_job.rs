//! Writing a snapshot while commands are applied.

use std::{
    io::{self, Write},
    path::Path,
    sync::atomic::Ordering,
};

use bytes::Bytes;
use holdfast_core::{OlderValue, RetiredValue, State};

use super::Store;
use crate::{
    history::{HistoryError, HistoryRow, HistoryStatus, writer::Pin},
    snapshot::{SnapshotError, SnapshotFile, SnapshotWriter},
};

/// A snapshot to be written: a clone of the state, and a pin on its version history.
pub struct SnapshotJob {
    store: Store,
    state: State,
    index: u64,
    meta: Bytes,
    pin: Pin,
}

impl SnapshotJob {
    pub(super) fn new(store: Store, state: State, index: u64, meta: Bytes, pin: Pin) -> Self {
        Self {
            store,
            state,
            index,
            meta,
            pin,
        }
    }

    /// The state in the snapshot.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The last log index in the snapshot.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Writes the snapshot as part of a backup. Blocks. The store's own snapshots are not affected.
    pub fn write_to(self, to: &mut dyn Write) -> Result<(), SnapshotError> {
        self.write_into(to, Path::new("backup"))
    }

    /// Writes, syncs and publishes the snapshot. Blocks. On an error the older snapshots remain.
    pub fn write(self) -> Result<SnapshotFile, SnapshotError> {
        let inner = &self.store.0;
        let mut temporary = inner.snapshots.temporary("archive")?;
        let path = temporary.path().to_owned();
        self.write_into(&mut temporary, &path)?;
        // Once the snapshot is published, the log that could rebuild the history may be purged.
        inner
            .history
            .flush()
            .map_err(|_| SnapshotError::HistoryNotReady)?;
        let file = inner.snapshots.publish(temporary, self.index)?;
        *inner.newest.write() = Some(file.clone());
        let mut folder = inner.folder.lock();
        folder.covered = folder.covered.max(self.index);
        folder.note_or_warn(false);
        drop(folder);
        drop(self.pin);
        Ok(file)
    }

    /// `path` is named in errors.
    fn write_into(&self, to: &mut dyn Write, path: &Path) -> Result<(), SnapshotError> {
        if self.store.history_status() != HistoryStatus::Ready {
            return Err(SnapshotError::HistoryNotReady);
        }
        self.write_rows(to).map_err(|error| match error {
            WriteError::Io(error) => SnapshotError::io(path, "written", error),
            WriteError::History(error) => SnapshotError::damaged(path, error.to_string()),
            WriteError::Cancelled => SnapshotError::Cancelled,
        })
    }

    fn write_rows(&self, to: &mut dyn Write) -> Result<(), WriteError> {
        let head = snapshot_head(self.index, &self.meta);
        let mut writer = SnapshotWriter::begin(to, &head)?;
        for row in self.state.rows() {
            self.check_not_cancelled()?;
            writer.row(&row)?;
        }
        for OlderValue { id, digest, entry } in self.state.older_values() {
            self.check_not_cancelled()?;
            let row = match entry {
                Some(entry) => {
                    // A node that starts from this snapshot does not have the value in memory, so it
                    // must be in the history, too.
                    let value = entry.value.clone();
                    let retired = RetiredValue { id, value, digest };
                    // Not counted as growth, because a snapshot must not delay commands.
                    self.store
                        .0
                        .history
                        .insert(vec![retired.clone()], retired.value.size().cast_signed());
                    HistoryRow::from(retired)
                }
                None => match self.store.0.history.row(&id, digest) {
                    Ok(row) => row,
                    // Lost on this node. Readers are told so.
                    Err(HistoryError::Missing) => continue,
                    Err(error) => return Err(WriteError::History(error)),
                },
            };
            writer.history_row(&row.encode())?;
        }
        writer.finish()?;
        Ok(())
    }

    fn check_not_cancelled(&self) -> Result<(), WriteError> {
        if self.store.0.cancels_snapshots.load(Ordering::Relaxed) {
            return Err(WriteError::Cancelled);
        }
        Ok(())
    }
}

/// The first block of a snapshot: the index of its last command, and the description by consensus.
pub(crate) fn snapshot_head(index: u64, meta: &Bytes) -> Bytes {
    let mut head = Vec::with_capacity(8 + meta.len());
    head.extend_from_slice(&index.to_be_bytes());
    head.extend_from_slice(meta);
    head.into()
}

enum WriteError {
    Io(io::Error),
    History(HistoryError),
    Cancelled,
}

impl From<io::Error> for WriteError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}
