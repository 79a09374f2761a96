//! Makes backups on a running node.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use holdfast_kernel::{
    context::NodeContext,
    dir::{NodeDir, files},
    keyring::Keys,
};
use holdfast_raft::run_in_background;
use holdfast_seal::stream::Unlock;
use parking_lot::Mutex;
use tokio::sync::MutexGuard;

use super::{
    BackupError, BackupReader, Content, Drilled, Lock, Trust, copy::CopyCommands, drill,
    failed_tests::FailedTests, folder::Folder, verify,
};

/// The backups of a running node.
pub(crate) struct Backups {
    dir: Arc<NodeDir>,
    folder: Folder,
    /// Backups are made and verified one at a time, to limit disk load.
    busy: tokio::sync::Mutex<()>,
    problem: Mutex<String>,
    failed_tests: FailedTests,
    newest_at_ms: AtomicU64,
    newest_revision: AtomicU64,
    drilled_at_ms: AtomicU64,
    /// When someone last fetched one, since the start of this process.
    fetched_at: Mutex<Option<Instant>>,
}

impl Backups {
    pub(crate) fn new(dir: Arc<NodeDir>) -> Self {
        let configuration = dir.configuration();
        let folder = Folder::new(
            dir.backups(),
            configuration.name.clone(),
            configuration.cluster_id.as_str().into(),
        );
        let drilled = files::read(&dir.path().join(DRILLED)).unwrap_or_default();
        Self {
            drilled_at_ms: AtomicU64::new(drilled.trim().parse().unwrap_or(0)),
            failed_tests: FailedTests::load(dir.path()),
            folder,
            dir,
            busy: tokio::sync::Mutex::new(()),
            problem: Mutex::default(),
            fetched_at: Mutex::default(),
            newest_at_ms: AtomicU64::new(0),
            newest_revision: AtomicU64::new(0),
        }
    }

    pub(crate) fn dir(&self) -> &Arc<NodeDir> {
        &self.dir
    }

    pub(crate) fn folder(&self) -> &Folder {
        &self.folder
    }

    pub(crate) fn note_fetch(&self) {
        *self.fetched_at.lock() = Some(Instant::now());
    }

    /// Whether nothing takes them off this machine. A folder of the operator's choice may be a network share.
    pub(crate) fn stay_here(&self) -> bool {
        let fetched_at = *self.fetched_at.lock();
        let is_fetched = fetched_at.is_some_and(|at| at.elapsed() < MAX_FETCH_AGE);
        let has_own_folder = self.dir.configuration().backup.folder.is_some();
        !is_fetched && !has_own_folder && !CopyCommands::exist_in(self.dir.path())
    }

    /// Why the last scheduled backup failed, or else a test since the last successful test restore. Empty if none has.
    pub(crate) fn problem(&self) -> String {
        let failed_test = self.failed_tests.newest_after(self.drilled_at_ms());
        match (self.problem.lock().as_str(), failed_test) {
            ("", Some(why)) => format!("a test restore failed: {why}"),
            (problem, _) => problem.to_owned(),
        }
    }

    /// Why the last test of a backup has failed.
    pub(crate) fn failed_test(&self, path: &Path) -> Option<String> {
        self.failed_tests.of(path)
    }

    pub(crate) fn set_problem(&self, problem: String) {
        *self.problem.lock() = problem;
    }

    /// When the newest existing backup was made, as cluster time in milliseconds, or 0.
    pub(crate) fn newest_at_ms(&self) -> u64 {
        self.newest_at_ms.load(Ordering::Relaxed)
    }

    /// The revision of that backup, or 0.
    pub(crate) fn newest_revision(&self) -> u64 {
        self.newest_revision.load(Ordering::Relaxed)
    }

    /// When a backup of this node was last restored for a test, as cluster time in milliseconds, or 0.
    pub(crate) fn drilled_at_ms(&self) -> u64 {
        self.drilled_at_ms.load(Ordering::Relaxed)
    }

    /// Records a successful test restore. Blocks on the disk.
    fn record_drill(&self, at_ms: u64) {
        self.drilled_at_ms.store(at_ms, Ordering::Relaxed);
        let (path, text) = (self.dir.path().join(DRILLED), format!("{at_ms}\n"));
        if let Err(error) = files::write_atomically(&path, text.as_bytes(), files::Mode::Public) {
            tracing::warn!(%error, "could not record the time of a test restore");
        }
    }

    /// Waits for exclusive use of the backups.
    pub(crate) async fn exclusive(&self) -> MutexGuard<'_, ()> {
        self.busy.lock().await
    }

    /// Updates the status and metrics from the folder. Blocks on the disk.
    pub(crate) fn refresh(&self, now_ms: u64) -> Result<(), BackupError> {
        let own = self.folder.own()?;
        self.failed_tests.keep_those_in(&self.dir.backups());
        // One from before the clock was set back would hide that backups have stopped.
        let newest = own
            .iter()
            .max_by_key(|backup| (backup.header().at_ms <= now_ms, backup.header().at_ms));
        let at_ms = newest.map_or(0, |backup| backup.header().at_ms);
        self.newest_at_ms.store(at_ms, Ordering::Relaxed);
        let revision = newest.map_or(0, |backup| backup.header().revision);
        self.newest_revision.store(revision, Ordering::Relaxed);
        metrics::gauge!("holdfast_backup_newest_timestamp_seconds").set(at_ms as f64 / 1_000.0);
        metrics::gauge!("holdfast_backup_newest_bytes")
            .set(newest.map_or(0.0, |backup| backup.bytes() as f64));
        metrics::gauge!("holdfast_backups").set(own.len() as f64);
        Ok(())
    }

    /// Makes a backup and returns its path.
    pub(crate) async fn make(
        self: &Arc<Self>,
        context: &NodeContext,
        scheduled: bool,
    ) -> Result<PathBuf, BackupError> {
        let _exclusive = self.exclusive().await;
        let begun = Instant::now();
        let made = self.make_alone(context, scheduled).await;
        let result = if made.is_ok() { "made" } else { "failed" };
        metrics::counter!("holdfast_backups_total", "result" => result).increment(1);
        metrics::histogram!("holdfast_backup_seconds").record(begun.elapsed());
        made
    }

    async fn make_alone(
        self: &Arc<Self>,
        context: &NodeContext,
        scheduled: bool,
    ) -> Result<PathBuf, BackupError> {
        let job = context.replica.backup().await?;
        let keyring = context.keys.opened(job.state()).ok();
        let (backups, at_ms) = (self.clone(), context.signing_ms());
        let made = run_in_background("backup", move || {
            backups.folder.prepare()?;
            let (unpublished, file) = backups.folder.begin(at_ms, job.index())?;
            let content = Content {
                job,
                keyring,
                at_ms,
                scheduled,
            };
            content.write(&backups.dir, &unpublished.path, file)?;
            let made = unpublished.publish()?;
            backups.refresh(at_ms)?;
            Ok(made)
        });
        made.await
            .unwrap_or_else(|error| Err(BackupError::Thread(error.to_string())))
    }

    /// Verifies a backup of this node, with `drills` also by a test restore. A failure is remembered. Blocks.
    pub(crate) fn test(
        &self,
        path: &Path,
        context: &NodeContext,
        drills: bool,
    ) -> Result<Drilled, BackupError> {
        let now_ms = context.replica.now_ms();
        let tested = self.read_whole(path, &context.keys, drills.then_some(now_ms));
        match &tested {
            Ok(_) if drills => self.failed_tests.remove(path),
            Ok(_) => {}
            Err(error) => self.failed_tests.add(path, now_ms, error.public_message()),
        }
        tested
    }

    fn read_whole(
        &self,
        path: &Path,
        keys: &Keys,
        drilled_at_ms: Option<u64>,
    ) -> Result<Drilled, BackupError> {
        let trust = Trust::Authority(self.dir.signing_identity()?.ca);
        let lock = match keys.node() {
            Some(key) => Lock::Key(Unlock::Member(self.dir.configuration().id.0, key)),
            None => Lock::None,
        };
        let contents = verify(BackupReader::open(path)?, &trust, &lock)?;
        let Some(at_ms) = drilled_at_ms else {
            return Ok(Drilled {
                keys: contents.state.usage().keys,
                past_rows: contents.history_rows,
                state_hash: *contents.state.hash().as_bytes(),
            });
        };
        // A test restore needs the memory a second time.
        drop(contents);
        let scratch = self.folder.scratch(at_ms)?;
        let found = drill(BackupReader::open(path)?, &trust, &lock, scratch.path())?;
        self.record_drill(at_ms);
        Ok(found)
    }
}

/// Runs blocking work on a separate thread.
pub(crate) async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, BackupError> + Send + 'static,
) -> Result<R, BackupError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| BackupError::Thread(error.to_string()))?
}

/// The file in the node's folder with the time of the last test restore.
const DRILLED: &str = "backup-drilled";
const MAX_FETCH_AGE: Duration = Duration::from_secs(7 * 24 * 60 * 60);
