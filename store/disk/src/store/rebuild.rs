//! Rebuilding the version history while the node runs.
//!
//! The newest snapshot holds the history up to its index. For the rest, the log behind the snapshot is
//! applied to a second state, and the values that leave its memory are collected. Values that leave the
//! running state meanwhile reach the new engine through the queue.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
    sync::{Arc, OnceLock, Weak},
};

use bytes::Bytes;
use holdfast_core::{Command, Context, State, apply};
use parking_lot::Mutex;

use super::{HistoryFolder, Inner, StoreOptions, open};
use crate::history::{EngineError, HistoryEngine, HistoryRow, writer::Rebuild};

/// Reads committed commands from the log, in order and as they were applied. Indexes without a command
/// are skipped; an index that is no longer in the log is an error.
pub type Replay = Box<dyn Fn(Range<u64>) -> ReplayedCommands + Send + Sync>;

/// The commands of a [`Replay`].
pub type ReplayedCommands = Box<dyn Iterator<Item = io::Result<(Context, Bytes)>>>;

/// An empty engine and the rows for it.
type RebuiltHistory = (Box<dyn HistoryEngine>, Rebuild);

/// Creates new engines for a store's history.
pub(super) struct Rebuilder {
    pub(super) folder: Arc<Mutex<HistoryFolder>>,
    pub(super) options: StoreOptions,
    /// Set when the store has been opened.
    pub(super) store: OnceLock<Weak<Inner>>,
}

impl Rebuilder {
    /// An empty engine and all rows for it. `None` if an engine beyond the first `replaced` ones is on
    /// its way, with a snapshot that is being installed.
    pub(super) fn renew(&self, replaced: u64) -> Result<Option<RebuiltHistory>, EngineError> {
        let store = self.store.get().and_then(Weak::upgrade);
        let store = store.ok_or_else(|| error("the store is not open yet"))?;
        let engine = {
            let mut folder = self.folder.lock();
            if folder.replaced != replaced {
                return Ok(None);
            }
            folder.covered = 0;
            let engine = open::renew_engine(&mut folder, &self.options)?;
            folder.note(false).map_err(error)?;
            engine
        };
        Ok(Some((engine, rows(&store)?)))
    }
}

/// All history rows of the commands applied so far. The queue must already keep the rows of later ones.
fn rows(store: &Inner) -> Result<Rebuild, EngineError> {
    let (applied, hash) = {
        // Waits for a batch that has begun, whose rows the queue may have dropped.
        let applied = store.state.upgradable_read();
        (applied.index, applied.state.hash())
    };
    let snapshot = store.newest.read().clone();
    let (mut state, snapshot_index, snapshot_rows) = match &snapshot {
        Some(file) => {
            let loaded = open::load(&file.path).map_err(error)?;
            (loaded.state, loaded.index, loaded.history_rows)
        }
        None => (State::new(), 0, 0),
    };
    let mut retired = BTreeMap::new();
    let mut forgotten = BTreeSet::new();
    if snapshot_index < applied {
        let replay = store.replay.lock();
        let replay = replay
            .as_ref()
            .ok_or_else(|| error("the log cannot be read yet"))?;
        for command in replay(snapshot_index + 1..applied + 1) {
            let (context, command) = command.map_err(error)?;
            // A command that does not decode was refused and changed nothing.
            if let Ok(command) = Command::decode(command) {
                let outcome = apply(&mut state, context, command);
                let rows = outcome.retired.into_iter().map(HistoryRow::from);
                retired.extend(rows.map(|row| (row.id.clone(), row)));
                forgotten.extend(outcome.pruned);
            }
        }
    }
    if state.hash() != hash {
        return Err(error("snapshot and log do not lead to the current state"));
    }
    let expected = snapshot_rows + retired.len() as u64;
    retired.retain(|id, _| !forgotten.contains(id));
    let of_snapshot = snapshot.map(|file| open::history_of(&file.path));
    let of_snapshot = of_snapshot
        .into_iter()
        .flatten()
        .filter(move |row| !matches!(row, Ok(row) if forgotten.contains(&row.id)));
    let rows = Box::new(of_snapshot.chain(retired.into_values().map(Ok)));
    Ok(Rebuild { rows, expected })
}

fn error(why: impl std::fmt::Display) -> EngineError {
    EngineError(why.to_string())
}
