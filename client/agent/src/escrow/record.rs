//! Which deposit this machine has put to use: `escrow/NAME.json` in the state folder. Without it, as after a new
//! installation, the agent deposits a new secret.

use std::{
    fs::File,
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::SystemTime,
};

use holdfast_client::{Key, guarded_fs};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) key: String,
    /// By this machine's clock.
    pub(super) at_ms: u64,
}

pub(super) struct RecordFile(PathBuf);

impl Record {
    pub(super) fn new(key: &Key, at: SystemTime) -> Self {
        let since = at
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        Self {
            key: key.to_string(),
            at_ms: since.as_millis() as u64,
        }
    }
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

    pub(super) async fn save(&self, record: Record) -> Result<(), String> {
        let path = self.0.clone();
        let written = tokio::task::spawn_blocking(move || {
            let (folder, new) = (path.with_file_name(""), path.with_extension("new"));
            guarded_fs::create_dir_all(&folder, 0o711)?;
            let mut options = File::options();
            let mut file = guarded_fs::open_to_write(
                &new,
                options.write(true).create(true).truncate(true).mode(0o600),
            )?;
            file.write_all(&serde_json::to_vec(&record)?)?;
            file.sync_all()?;
            guarded_fs::rename(&new, &path)?;
            File::open(folder)?.sync_all()
        });
        let written = written
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)));
        written.map_err(|error| format!("cannot write {}: {error}", self.0.display()))
    }
}
