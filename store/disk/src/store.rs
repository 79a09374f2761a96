//! The store: the state in memory, its version history and its snapshots.
//!
//! Readers share the state behind a lock that is held for one read or one batch of commands. Longer
//! reads use a [`Store::view`], a clone in O(1).

mod batch;
mod open;
mod rebuild;
mod snapshot_job;
mod state_hashes;
#[cfg(test)]
mod tests;
mod watch_notifier;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use holdfast_core::{State, StateHash, ValueLocation, VersionId};
use holdfast_os::reserve::is_shortage;
use holdfast_proto::{Value, log::v1::SnapshotMeta};
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use tokio::sync::watch;

pub(crate) use self::snapshot_job::snapshot_head;
pub use self::{
    batch::CommandBatch,
    rebuild::{Replay, ReplayedCommands},
    snapshot_job::SnapshotJob,
};
use self::{state_hashes::StateHashes, watch_notifier::WatchNotifier};
use crate::{
    error::OpenError,
    history::{
        EngineError, HistoryEngine, HistoryError, HistoryStatus, folder::HistoryFolder,
        sled::SledHistory, writer::HistoryWriter,
    },
    log::{LogPosition, LogState},
    loss_record::LossRecord,
    snapshot::{IncomingSnapshot, SnapshotError, SnapshotFile, Snapshots},
};

/// Opens a storage engine for the version history.
pub(crate) type OpenHistory =
    Arc<dyn Fn(&Path) -> Result<Box<dyn HistoryEngine>, EngineError> + Send + Sync>;

/// Options of a store.
#[derive(Clone)]
pub struct StoreOptions {
    pub(crate) open_history: OpenHistory,
    /// The last index of a log that has all entries from the first one on, so that it can replace a damaged snapshot.
    pub(crate) whole_log_until: Option<u64>,
}

impl StoreOptions {
    /// For the store beside a log in this state.
    pub fn beside(log: &LogState) -> Self {
        let last = log.last.filter(|_| log.purged.is_none());
        Self {
            whole_log_until: last.map(|last| last.index),
            ..Self::default()
        }
    }
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            open_history: Arc::new(|dir| Ok(Box::new(SledHistory::open(dir)?))),
            whole_log_until: None,
        }
    }
}

/// What was found on disk.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    /// The description that consensus wrote into the snapshot; `None` if there is no snapshot.
    pub meta: Option<Bytes>,
    /// The last command in the snapshot, or 0.
    pub snapshot_index: u64,
}

impl Recovered {
    /// Reads what [`Store::open`] would find in `dir`, without the version history. Blocks.
    pub fn read(dir: &Path, options: &StoreOptions) -> Result<Self, OpenError> {
        let newest = open::newest(&Snapshots::open(dir)?, options)?;
        Ok(Self::of(newest.as_ref().map(|(_, loaded)| loaded)))
    }

    fn of(snapshot: Option<&open::Loaded>) -> Self {
        Self {
            meta: snapshot.map(|loaded| loaded.meta.clone()),
            snapshot_index: snapshot.map_or(0, |loaded| loaded.index),
        }
    }

    /// Checks that there is no gap between snapshot and log. One arises when an older snapshot replaces
    /// a damaged one, or when a snapshot was deleted.
    pub fn check(&self, dir: &Path, log: &LogState) -> Result<(), OpenError> {
        let snapshot = self.last(dir)?.map(|last| last.index);
        let Some(purged) = log.purged.filter(|purged| snapshot < Some(purged.index)) else {
            return Ok(());
        };
        let before = match snapshot {
            Some(snapshot) => format!("the newest valid snapshot ends at {snapshot}"),
            None => "there is no valid snapshot".to_owned(),
        };
        let why = format!("the log begins at entry {}, and {before}", purged.index + 1);
        Err(OpenError::damaged(dir, why))
    }

    /// Whether the node has lost entries that it has acknowledged, and has not got them back yet.
    pub fn lacks_entries(&self, dir: &Path, log: &LogState) -> Result<bool, OpenError> {
        let last = log.last.max(self.last(dir)?);
        Ok(LossRecord::read(dir)?.is_some_and(|loss| LossRecord::exceeds(loss.required, last)))
    }

    /// The last entry in the snapshot.
    fn last(&self, dir: &Path) -> Result<Option<LogPosition>, OpenError> {
        let meta = self.meta.clone().map(SnapshotMeta::decode);
        let meta = meta.transpose().map_err(|error| {
            OpenError::damaged(dir, format!("the description of its snapshot: {error}"))
        })?;
        let last = meta.and_then(|meta| meta.last_applied);
        Ok(last.map(|id| LogPosition {
            term: id.term,
            node: 0,
            index: id.index,
        }))
    }
}

/// The store; clones share it.
#[derive(Clone)]
pub struct Store(Arc<Inner>);

struct Inner {
    state: RwLock<Applied>,
    watchers: WatchNotifier,
    history: HistoryWriter,
    snapshots: Snapshots,
    newest: RwLock<Option<SnapshotFile>>,
    folder: Arc<Mutex<HistoryFolder>>,
    /// Reads the log to rebuild the history. `None` until it is set, and after the store was closed.
    replay: Mutex<Option<Replay>>,
    options: StoreOptions,
    cancels_snapshots: AtomicBool,
}

/// The state, and the last command applied to it.
#[derive(Clone)]
struct Applied {
    state: State,
    index: u64,
    hashes: StateHashes,
}

impl Store {
    /// Opens or creates the files in `dir`, and loads the newest valid snapshot. The caller then applies
    /// the log behind it. Blocks.
    pub fn open(dir: &Path, options: StoreOptions) -> Result<(Self, Recovered), OpenError> {
        open::open(dir, options)
    }

    /// Sets how to read the log. Needed to rebuild a damaged version history.
    pub fn replay_from(&self, replay: Replay) {
        *self.0.replay.lock() = Some(replay);
    }

    /// Waits until the version history can take the values that another batch replaces.
    pub async fn ready_to_apply(&self) {
        self.0.history.wait_for_space().await;
    }

    /// Number of groups in which watchers are notified.
    pub const WATCH_GROUPS: usize = watch_notifier::GROUPS;

    /// Tells one group of the receivers of [`Store::revisions`] about the newest revision. True if this
    /// has woken any.
    pub fn notify_watchers(&self, group: usize) -> bool {
        let revision = self.read(State::revision);
        self.0.watchers.notify(group, revision)
    }

    /// Wakes all receivers of [`Store::revisions`], also without a new revision.
    pub fn wake_watchers(&self) {
        self.0.watchers.notify_all(self.read(State::revision));
    }

    /// The state as it is now. Later commands do not change it.
    pub fn view(&self) -> State {
        self.0.state.read().state.clone()
    }

    /// Reads the state under the lock, for short reads.
    pub fn read<R>(&self, read: impl FnOnce(&State) -> R) -> R {
        read(&self.0.state.read().state)
    }

    /// The newest revision that watchers were notified of.
    pub fn revisions(&self) -> watch::Receiver<u64> {
        self.0.watchers.subscribe()
    }

    /// Log index of the last command applied.
    pub fn applied(&self) -> u64 {
        self.0.state.read().index
    }

    /// The hash of the state after a command. Known for recent ends of batches, and for recent indexes
    /// that are multiples of 256.
    pub fn hash_at(&self, index: u64) -> Option<StateHash> {
        self.0.state.read().hashes.at(index)
    }

    /// The value of an older version, checked against the digest in the state. Blocks on the disk.
    pub fn value(&self, id: &VersionId) -> Result<Value, HistoryError> {
        let (located, digest) = self.read(|state| {
            let known = state.history(id.key.as_bytes());
            let known = known.iter().find(|meta| meta.revision == id.revision);
            (state.locate(id), known.map(|meta| meta.digest))
        });
        match (located, digest) {
            (Some(ValueLocation::Memory(entry)), _) => Ok(entry.value.clone()),
            (Some(ValueLocation::Disk(_)), Some(digest)) => {
                self.0.history.row(id, digest).map(|row| row.value)
            }
            _ => Err(HistoryError::Missing),
        }
    }

    /// Whether older versions can be read.
    pub fn history_status(&self) -> HistoryStatus {
        self.0.history.status()
    }

    /// The newest complete snapshot on disk.
    pub fn newest_snapshot(&self) -> Option<SnapshotFile> {
        self.0.newest.read().clone()
    }

    /// A snapshot of the current state, to be written on another thread. O(1).
    pub fn prepare_snapshot(&self, meta: Bytes) -> SnapshotJob {
        // Before the state is cloned, so that the history keeps every version that the clone knows.
        let pin = self.0.history.pin();
        let applied = self.0.state.read();
        SnapshotJob::new(
            self.clone(),
            applied.state.clone(),
            applied.index,
            meta,
            pin,
        )
    }

    /// A file for a snapshot that another node sends.
    pub fn incoming_snapshot(&self) -> Result<IncomingSnapshot, SnapshotError> {
        let temporary = self.0.snapshots.temporary("incoming")?;
        Ok(IncomingSnapshot { temporary })
    }

    /// Checks a received snapshot completely, as [`Store::install`] does. Blocks.
    pub fn check(&self, incoming: &IncomingSnapshot) -> Result<(), SnapshotError> {
        open::load(incoming.temporary.path()).map(drop)
    }

    /// Replaces state and history by a received snapshot, and returns its description by consensus. The
    /// snapshot is checked first; an error leaves everything unchanged. Blocks, also while space or file descriptors are lacking.
    pub fn install(&self, incoming: IncomingSnapshot) -> Result<Bytes, SnapshotError> {
        let Inner {
            snapshots,
            history,
            options,
            ..
        } = &*self.0;
        let loaded = self.when_possible(|| open::load(incoming.temporary.path()))?;
        let file = self.when_possible(|| snapshots.publish(&incoming.temporary, loaded.index))?;
        let mut folder = self.0.folder.lock();
        self.when_possible(|| {
            open::replace_history(
                &mut folder,
                history,
                options,
                &file.path,
                loaded.history_rows,
            )
        })?;
        let revision = loaded.state.revision();
        *self.0.state.write() = Applied {
            hashes: StateHashes::starting_at(loaded.index, loaded.state.hash()),
            state: loaded.state,
            index: loaded.index,
        };
        *self.0.newest.write() = Some(file);
        self.0.watchers.notify_all(revision);
        Ok(loaded.meta)
    }

    /// Repeats a step while space or file descriptors are lacking, because consensus would stop the node for its error.
    fn when_possible<T>(
        &self,
        mut step: impl FnMut() -> Result<T, SnapshotError>,
    ) -> Result<T, SnapshotError> {
        loop {
            match step() {
                Err(SnapshotError::Io { source, .. }) if is_shortage(&source) => {}
                outcome => return outcome,
            }
            if self.0.cancels_snapshots.load(Ordering::Relaxed) {
                return Err(SnapshotError::Cancelled);
            }
            std::thread::sleep(SHORTAGE_POLL_INTERVAL);
        }
    }

    /// Makes every [`SnapshotJob`] fail soon, also those that have begun.
    pub fn cancel_snapshots(&self) {
        self.0.cancels_snapshots.store(true, Ordering::Relaxed);
    }

    /// Blocks until the version history is written no more.
    pub fn stop_writer(&self) {
        self.0.history.stop();
        *self.0.replay.lock() = None;
    }

    /// Closes the store cleanly, so that the next start can use the history as it is. Blocks.
    pub fn close(&self) {
        self.stop_writer();
        let mut folder = self.0.folder.lock();
        match self.history_status() {
            HistoryStatus::Ready => {
                folder.covered = self.applied();
                folder.note_or_warn(true);
            }
            HistoryStatus::Rebuilding { .. } => folder.note_or_warn(false),
            HistoryStatus::Failed { .. } => folder.distrust(),
        }
    }
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store")
            .field("applied", &self.applied())
            .finish_non_exhaustive()
    }
}

const SHORTAGE_POLL_INTERVAL: Duration = Duration::from_millis(100);
