//! Opening a store: loads the newest valid snapshot, and opens or rebuilds the version history.

use std::{
    fs,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use holdfast_core::State;
use parking_lot::{Mutex, RwLock};

use super::{
    Applied, HistoryFolder, Inner, Recovered, StateHashes, Store, StoreOptions, WatchNotifier,
    rebuild::Rebuilder,
};
use crate::{
    error::OpenError,
    history::{
        EngineError, HistoryEngine, HistoryRow,
        folder::{Condition, FOLDER, boot_id},
        memory::MemoryHistory,
        writer::{HistoryWriter, Rebuild},
    },
    marker::{self, Kind},
    snapshot::{Item, SnapshotError, SnapshotFile, SnapshotReader, Snapshots, StateReader},
};

/// A snapshot that was read and checked to its end.
pub(super) struct Loaded {
    pub(super) state: State,
    pub(super) index: u64,
    pub(super) meta: Bytes,
    pub(super) history_rows: u64,
}

pub(super) fn load(path: &Path) -> Result<Loaded, SnapshotError> {
    let mut snapshot = StateReader::read(SnapshotReader::open(path)?)?;
    Ok(Loaded {
        history_rows: snapshot.count_rows()?,
        state: snapshot.state,
        index: snapshot.index,
        meta: snapshot.meta,
    })
}

pub(super) fn open(dir: &Path, options: StoreOptions) -> Result<(Store, Recovered), OpenError> {
    let snapshots = Snapshots::open(dir)?;
    let (file, loaded) = match newest(&snapshots, &options)? {
        Some((file, loaded)) => (Some(file), Some(loaded)),
        None => (None, None),
    };
    let index = loaded.as_ref().map_or(0, |loaded| loaded.index);
    let history_rows = loaded.as_ref().map_or(0, |loaded| loaded.history_rows);
    let recovered = Recovered::of(loaded.as_ref());
    let state = loaded.map_or_else(State::new, |loaded| loaded.state);
    let (rebuilder, history) = open_history(dir, &options, file.as_ref(), index, history_rows)?;
    let store = Store(Arc::new(Inner {
        watchers: WatchNotifier::new(state.revision()),
        state: RwLock::new(Applied {
            hashes: StateHashes::starting_at(index, state.hash()),
            state,
            index,
        }),
        history,
        snapshots,
        newest: RwLock::new(file),
        folder: Arc::clone(&rebuilder.folder),
        replay: Mutex::new(None),
        options,
        cancels_snapshots: false.into(),
    }));
    // Set here only.
    rebuilder.store.get_or_init(|| Arc::downgrade(&store.0));
    Ok((store, recovered))
}

/// The newest valid snapshot. If it is not the newest file, the damaged newer ones are renamed, with a
/// warning. Whether the log reaches back to it is checked by [`Recovered::check`]. Without a valid one, only a whole log
/// will do.
pub(super) fn newest(
    snapshots: &Snapshots,
    options: &StoreOptions,
) -> Result<Option<(SnapshotFile, Loaded)>, OpenError> {
    let mut damaged = Vec::new();
    for file in snapshots.list()? {
        match load(&file.path) {
            Ok(loaded) => {
                for (bad, error) in damaged {
                    tracing::warn!(%error, "an older snapshot is used instead");
                    snapshots.mark_damaged(&bad);
                }
                return Ok(Some((file, loaded)));
            }
            Err(SnapshotError::Newer {
                path,
                found,
                supported,
            }) => {
                return Err(OpenError::Newer {
                    path,
                    found,
                    supported,
                });
            }
            Err(SnapshotError::Io {
                path,
                action,
                source,
            }) => {
                return Err(OpenError::Io {
                    path,
                    action,
                    source,
                });
            }
            Err(error) => damaged.push((file, error)),
        }
    }
    if damaged
        .iter()
        .all(|(file, _)| Some(file.index) <= options.whole_log_until)
    {
        for (bad, error) in damaged.drain(..) {
            tracing::warn!(%error, "the log is used instead");
            snapshots.mark_damaged(&bad);
        }
    }
    match damaged.into_iter().next() {
        Some((file, SnapshotError::Damaged { why, .. })) => {
            Err(OpenError::damaged(&file.path, why))
        }
        Some((file, error)) => Err(OpenError::damaged(&file.path, error.to_string())),
        None => Ok(None),
    }
}

fn open_history(
    dir: &Path,
    options: &StoreOptions,
    snapshot: Option<&SnapshotFile>,
    index: u64,
    history_rows: u64,
) -> Result<(Arc<Rebuilder>, HistoryWriter), OpenError> {
    let dir = dir.join(FOLDER);
    marker::ensure(&dir, Kind::History)?;
    let condition = Condition::read(&dir);
    let mut folder = HistoryFolder {
        generation: condition
            .as_ref()
            .map_or(0, |condition| condition.generation),
        dir,
        covered: index,
        replaced: 0,
    };
    folder.remove_other_rows();
    let trusted = match &condition {
        None if snapshot.is_none() && !folder.rows().exists() => Ok(()),
        None => Err("its condition is unknown"),
        Some(_) if !folder.rows().exists() => Err("its rows are missing"),
        Some(condition) => condition.check(&boot_id(), index),
    };
    let opened = trusted
        .map_err(|why| EngineError(why.to_owned()))
        .and_then(|()| open_engine(options, &folder.rows()));
    let engine = opened.unwrap_or_else(|error| {
        // Restored data has only a snapshot.
        if condition.is_some() || folder.rows().exists() {
            tracing::warn!(%error, "the version history cannot be used and will be rebuilt");
        }
        // Until the next snapshot or clean stop, another start must rebuild it again.
        folder.covered = 0;
        renew_or_use_memory(&mut folder, options)
    });
    folder
        .note(false)
        .map_err(|error| OpenError::io(&folder.dir, "written", error))?;
    // A trusted history is checked against the snapshot, too.
    let rebuild = snapshot.map(|file| Rebuild {
        rows: history_of(&file.path),
        expected: history_rows,
    });
    let dir = folder.dir.clone();
    let folder = Arc::new(Mutex::new(folder));
    let rebuilder = Arc::new(Rebuilder {
        folder: Arc::clone(&folder),
        options: options.clone(),
        store: OnceLock::new(),
    });
    let renewing = Arc::clone(&rebuilder);
    let history = HistoryWriter::start(
        engine,
        rebuild,
        Box::new(move |replaced| renewing.renew(replaced)),
        Box::new(move || folder.lock().distrust()),
    )
    .map_err(|error| OpenError::io(&dir, "written by a thread", error))?;
    Ok((rebuilder, history))
}

/// Opens an engine. Damage may make it panic.
fn open_engine(options: &StoreOptions, rows: &Path) -> Result<Box<dyn HistoryEngine>, EngineError> {
    catch_unwind(AssertUnwindSafe(|| (options.open_history)(rows)))
        .unwrap_or_else(|_| Err(EngineError("opening it panicked".to_owned())))
}

/// An empty engine in a new folder, in place of the previous one.
pub(super) fn renew_engine(
    folder: &mut HistoryFolder,
    options: &StoreOptions,
) -> Result<Box<dyn HistoryEngine>, EngineError> {
    folder.generation += 1;
    folder.remove_other_rows();
    drop(fs::remove_dir_all(folder.rows()));
    open_engine(options, &folder.rows())
}

fn renew_or_use_memory(
    folder: &mut HistoryFolder,
    options: &StoreOptions,
) -> Box<dyn HistoryEngine> {
    renew_engine(folder, options).unwrap_or_else(|error| {
        tracing::warn!(%error, "the version history is kept in memory until the next start");
        Box::new(MemoryHistory::default())
    })
}

/// The history rows of a snapshot.
pub(super) fn history_of(
    path: &Path,
) -> Box<dyn Iterator<Item = Result<HistoryRow, SnapshotError>> + Send> {
    let mut reader = match SnapshotReader::open(path) {
        Ok(reader) => reader,
        Err(error) => return Box::new(std::iter::once(Err(error))),
    };
    Box::new(std::iter::from_fn(move || {
        loop {
            match reader.next() {
                Ok(Some(Item::State(_))) => {}
                Ok(Some(Item::History(row))) => return Some(Ok(row)),
                Ok(None) => return None,
                Err(error) => return Some(Err(error)),
            }
        }
    }))
}

/// Replaces the history by that of a snapshot that is being installed.
pub(super) fn replace_history(
    folder: &mut HistoryFolder,
    history: &HistoryWriter,
    options: &StoreOptions,
    snapshot: &Path,
    expected: u64,
) -> Result<(), SnapshotError> {
    let engine = renew_or_use_memory(folder, options);
    folder.covered = 0;
    folder
        .note(false)
        .map_err(|error| SnapshotError::io(&folder.dir, "written", error))?;
    folder.replaced += 1;
    let rows = history_of(snapshot);
    history.replace(engine, Rebuild { rows, expected });
    Ok(())
}
