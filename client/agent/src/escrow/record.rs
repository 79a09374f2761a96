//! Which deposit this machine has put to use: `escrow/NAME.json` in the state folder. Without it, as after a new
//! installation, the agent deposits a new secret.

use std::{
    fs::{File, TryLockError},
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use holdfast_client::{Key, escrow::Deposit, guarded_fs};
use holdfast_os::{modes, replace_file, write_options};
use serde::{Deserialize, Serialize};

use super::EscrowError;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) key: String,
    /// By this machine's clock.
    pub(super) at_ms: u64,
    /// When this machine learned that the secret was revealed. The cluster may forget that in a restore.
    pub(super) revealed_ms: Option<u64>,
}

pub(super) struct RecordFile(PathBuf);

impl Record {
    pub(super) fn new(key: &Key, at: SystemTime) -> Self {
        Self {
            key: key.to_string(),
            at_ms: millis(at),
            revealed_ms: None,
        }
    }

    /// Returns whether the reveal of this secret is news.
    pub(super) fn notice_reveal(&mut self, deposits: &[Deposit], now: SystemTime) -> bool {
        let is_revealed = |one: &Deposit| one.revealed.is_some() && one.key.to_string() == self.key;
        let is_news = self.revealed_ms.is_none() && deposits.iter().any(is_revealed);
        self.revealed_ms = self.revealed_ms.or(is_news.then(|| millis(now)));
        is_news
    }
}

pub(super) fn millis(at: SystemTime) -> u64 {
    let since = at.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_millis() as u64
}

impl RecordFile {
    pub(super) fn new(state: &Path, name: &str) -> Self {
        Self(state.join("escrow").join(format!("{name}.json")))
    }

    pub(super) async fn load(&self) -> Option<Record> {
        let path = self.0.clone();
        let read = tokio::task::spawn_blocking(move || guarded_fs::read(path));
        serde_json::from_slice(&read.await.ok()?.ok()?).ok()
    }

    /// Locks a file beside the record.
    pub(super) async fn lock(&self) -> Result<File, EscrowError> {
        let path = self.0.with_extension("lock");
        let locked = tokio::task::spawn_blocking(move || {
            modes::create_private_folder(&path.with_file_name(""))?;
            let file = guarded_fs::open_to_write(&path, write_options(0o600).create(true))?;
            io::Result::Ok(file.try_lock().map(|()| file))
        });
        match locked
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)))
        {
            Ok(Ok(file)) => Ok(file),
            Ok(Err(TryLockError::WouldBlock)) => Err(EscrowError::StillRunning),
            Ok(Err(TryLockError::Error(error))) | Err(error) => {
                Err(EscrowError::Lock(self.0.clone(), error))
            }
        }
    }

    pub(super) async fn save(&self, record: Record) -> Result<(), EscrowError> {
        let path = self.0.clone();
        let written = tokio::task::spawn_blocking(move || {
            modes::create_private_folder(&path.with_file_name(""))?;
            replace_file(
                guarded_fs::entry(path)?,
                &serde_json::to_vec(&record)?,
                0o600,
            )
        });
        let written = written
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)));
        written.map_err(|error| EscrowError::Save(self.0.clone(), error))
    }
}
