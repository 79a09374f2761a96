//! `backup fetch`: saves a copy of a backup on this machine.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use holdfast_client::{BackupFile, Client, guarded_fs};
use serde_json::json;

use super::find;
use crate::{error::CommandError, plaintext::create_private, session::Session};

/// Save a copy of a backup on this machine
///
/// The file must not exist; only you can read it. `kvd verify-backup` checks it, and `kvd restore` creates a
/// cluster from it.
#[derive(Debug, clap::Args)]
pub(crate) struct Fetch {
    /// Name of the backup, as shown by `kvctl backup list` [default: the newest]
    #[arg(value_name = "NAME")]
    name: Option<String>,

    /// File to create
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

impl Fetch {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let backup = find(&client, self.name.as_deref()).await?;
        save(&client, &backup, &self.out).await?;
        if session.is_json() {
            return session.output.json(&json!({
                "name": backup.name,
                "node": backup.member_name,
                "bytes": backup.bytes,
                "file": self.out,
            }));
        }
        session.output.line(format_args!(
            "{} from {} saved in {}",
            backup.name,
            backup.member_name,
            self.out.display()
        ))
    }
}

/// Downloads a backup into a new file. Deletes the file if that fails.
pub(super) async fn save(
    client: &Client,
    backup: &BackupFile,
    out: &Path,
) -> Result<(), CommandError> {
    let failed = |error: io::Error| {
        CommandError::failed(format!(
            "could not write {}: {error}; the incomplete file was deleted",
            out.display()
        ))
    };
    let mut file = create_private(out).map_err(|error| {
        CommandError::failed(format!("could not create {}: {error}", out.display()))
    })?;
    let saving = async {
        let mut fetched = client.backups().fetch(backup.member, &backup.name).await?;
        let mut bytes = 0;
        while let Some(part) = fetched.next().await? {
            bytes += part.len() as u64;
            file.write_all(&part).map_err(failed)?;
        }
        if bytes != backup.bytes {
            return Err(CommandError::failed(format!(
                "received {bytes} of {} bytes; the incomplete file was deleted, try again",
                backup.bytes
            )));
        }
        file.sync_all().map_err(failed)
    };
    let saved = saving.await;
    if saved.is_err() {
        // If this fails too: every reader rejects an incomplete backup.
        let _ = guarded_fs::entry(out).and_then(fs::remove_file);
    }
    saved
}
