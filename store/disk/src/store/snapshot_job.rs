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
        let file = inner.snapshots.publish(&temporary, self.index)?;
        *inner.newest.write() = Some(file.clone());
        let mut folder = inner.folder.lock();
        folder.covered = folder.covered.max(self.index);
        folder.note_or_warn(false);
        Ok(file)
    }

    /// `path` is named in errors.
    pub(super) fn write_into(&self, to: &mut dyn Write, path: &Path) -> Result<(), SnapshotError> {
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
        let ids = self.state.older_values().map(|older| older.id);
        self.pin.narrow_to(ids);
        let head = snapshot_head(self.index, &self.meta);
        let mut writer = SnapshotWriter::begin(to, &head)?;
        for row in self.state.rows() {
            self.check_not_cancelled()?;
            writer.row(&row)?;
        }
        for older in self.state.older_values() {
            self.check_not_cancelled()?;
            let row = self.read(&older)?;
            self.pin.release(&older.id);
            if let Some(row) = row {
                writer.history_row(&row.encode())?;
            }
        }
        writer.finish()?;
        Ok(())
    }

    /// The row of an older version. `None`: it is lost on this node, and readers are told so.
    fn read(&self, older: &OlderValue) -> Result<Option<HistoryRow>, WriteError> {
        let history = &self.store.0.history;
        let Some(entry) = &older.entry else {
            return match history.row(&older.id, older.digest) {
                Ok(row) => Ok(Some(row)),
                Err(HistoryError::Missing) => Ok(None),
                Err(error) => Err(WriteError::History(error)),
            };
        };
        // A node that starts from this snapshot does not have the value in memory, so it must be in the history, too.
        let retired = RetiredValue {
            id: older.id.clone(),
            value: entry.value.clone(),
            digest: older.digest,
        };
        // Not counted as growth, because a snapshot must not delay commands.
        history.insert(vec![retired.clone()], retired.value.size().cast_signed());
        Ok(Some(HistoryRow::from(retired)))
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
