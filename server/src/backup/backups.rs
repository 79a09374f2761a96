//! Makes backups on a running node.

use std::{
    io::Write,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use bytes::Bytes;
use holdfast_core::State;
use holdfast_proto::log::v1::BackupHeader;
use holdfast_raft::{Replica, run_in_background};
use holdfast_seal::{PublicKey, Recipient, stream::Reader};
use parking_lot::Mutex;
use tokio::sync::MutexGuard;

use super::{BackupError, folder::Folder, format};
use crate::dir::{NodeDir, files};

/// The backups of a running node.
pub(crate) struct Backups {
    dir: Arc<NodeDir>,
    folder: Folder,
    /// Backups are made and verified one at a time, to limit disk load.
    busy: tokio::sync::Mutex<()>,
    problem: Mutex<String>,
    newest_at_ms: AtomicU64,
    drilled_at_ms: AtomicU64,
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
            folder,
            dir,
            busy: tokio::sync::Mutex::new(()),
            problem: Mutex::default(),
            newest_at_ms: AtomicU64::new(0),
        }
    }

    pub(crate) fn dir(&self) -> &Arc<NodeDir> {
        &self.dir
    }

    pub(crate) fn folder(&self) -> &Folder {
        &self.folder
    }

    /// Why the last scheduled backup failed, or empty.
    pub(crate) fn problem(&self) -> String {
        self.problem.lock().clone()
    }

    pub(crate) fn set_problem(&self, problem: String) {
        *self.problem.lock() = problem;
    }

    /// When the newest existing backup was made, as cluster time in milliseconds, or 0.
    pub(crate) fn newest_at_ms(&self) -> u64 {
        self.newest_at_ms.load(Ordering::Relaxed)
    }

    /// When a backup of this node was last restored for a test, as cluster time in milliseconds, or 0.
    pub(crate) fn drilled_at_ms(&self) -> u64 {
        self.drilled_at_ms.load(Ordering::Relaxed)
    }

    /// Records a successful test restore. Blocks on the disk.
    pub(crate) fn record_drill(&self, at_ms: u64) {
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
    pub(crate) fn refresh(&self) -> Result<(), BackupError> {
        let own = self.folder.own()?;
        let newest = own.iter().max_by_key(|backup| backup.header().at_ms);
        let at_ms = newest.map_or(0, |backup| backup.header().at_ms);
        self.newest_at_ms.store(at_ms, Ordering::Relaxed);
        metrics::gauge!("holdfast_backup_newest_timestamp_seconds").set(at_ms as f64 / 1_000.0);
        metrics::gauge!("holdfast_backup_newest_bytes")
            .set(newest.map_or(0.0, |backup| backup.bytes() as f64));
        metrics::gauge!("holdfast_backups").set(own.len() as f64);
        Ok(())
    }

    /// Makes a backup and returns its path.
    pub(crate) async fn make(
        self: &Arc<Self>,
        replica: &Replica,
        scheduled: bool,
    ) -> Result<PathBuf, BackupError> {
        let _exclusive = self.exclusive().await;
        let begun = Instant::now();
        let made = self.make_alone(replica, scheduled).await;
        let result = if made.is_ok() { "made" } else { "failed" };
        metrics::counter!("holdfast_backups_total", "result" => result).increment(1);
        metrics::histogram!("holdfast_backup_seconds").record(begun.elapsed());
        made
    }

    async fn make_alone(
        self: &Arc<Self>,
        replica: &Replica,
        scheduled: bool,
    ) -> Result<PathBuf, BackupError> {
        let job = replica.backup().await?;
        let state = job.state();
        let cluster = state.cluster();
        let configuration = self.dir.configuration();
        let header = BackupHeader {
            cluster_id: configuration.cluster_id.clone(),
            cluster_name: cluster.map_or_else(String::new, |cluster| cluster.name.to_string()),
            lineage: cluster.map_or_else(String::new, |cluster| cluster.lineage.to_string()),
            member: configuration.id.0,
            member_name: configuration.name.to_string(),
            index: job.index(),
            revision: state.revision(),
            state_hash: Bytes::copy_from_slice(state.hash().as_bytes()),
            at_ms: replica.now_ms(),
            keys: state.usage().keys,
            body: 0,
            epoch: state.newest_epoch().map_or(0, |epoch| epoch.epoch),
            scheduled,
            program: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let readers = readers(state);
        let backups = self.clone();
        let made = run_in_background("backup", move || {
            let signer = backups.dir.signing_identity()?;
            backups.folder.prepare()?;
            let (unpublished, file) = backups.folder.begin(header.at_ms, header.index)?;
            let path = unpublished.path.clone();
            let archive = |to: &mut dyn Write| job.write_to(to).map_err(BackupError::from);
            let readers: Vec<Reader<'_>> = readers
                .iter()
                .map(|(recipient, key)| Reader::Holder(*recipient, key))
                .collect();
            format::write(&path, file, header, &readers, &signer, archive)?;
            let made = unpublished.publish()?;
            backups.refresh()?;
            Ok(made)
        });
        made.await
            .unwrap_or_else(|error| Err(BackupError::Thread(error.to_string())))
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

/// Returns the keys that a backup is encrypted for: those of the members and the recovery key. Without a
/// keyring there are no secrets, and the backup is not encrypted.
fn readers(state: &State) -> Vec<(Recipient, PublicKey)> {
    let Some(recovery) = state.recovery() else {
        return Vec::new();
    };
    let members = state
        .key_holders()
        .map(|(id, key)| (Recipient::Member(id.0), &key.public_key));
    members
        .chain([(Recipient::Recovery, &recovery.public_key)])
        .filter_map(|(recipient, key)| Some((recipient, PublicKey::from_bytes(key).ok()?)))
        .collect()
}

/// The file in the node's folder with the time of the last test restore.
const DRILLED: &str = "backup-drilled";
