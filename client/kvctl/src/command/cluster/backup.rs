//! `backup`: creates, lists, verifies and downloads backups, and restores a prefix. `kvd restore` restores a cluster.

mod create;
mod destination;
mod fetch;
mod list;
mod restore;
pub(crate) mod undo;
mod verify;

use clap::Subcommand;
use holdfast_client::{BackupFile, Client};
use serde::Serialize;

use crate::{error::CommandError, session::Session};

/// Create, list, verify and download backups, and restore a prefix from one
///
/// Each node creates one every day and keeps seven; [backup] in node.toml changes that. A backup is stored
/// on the node that created it. To restore a whole cluster, run `kvd restore` on a new host.
#[derive(Debug, Subcommand)]
pub(crate) enum Backup {
    Create(create::Create),
    #[command(visible_alias = "show")]
    List(list::List),
    Verify(verify::Verify),
    Drill(verify::Drill),
    Fetch(fetch::Fetch),
    Restore(restore::Restore),
}

impl Backup {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        match self {
            Self::Create(command) => command.run(session).await,
            Self::List(command) => command.run(session).await,
            Self::Verify(command) => command.run(session).await,
            Self::Drill(command) => command.run(session).await,
            Self::Fetch(command) => command.run(session).await,
            Self::Restore(command) => command.run(session).await,
        }
    }
}

/// The backup with this name, or else the newest of this cluster.
async fn find(client: &Client, name: Option<&str>) -> Result<BackupFile, CommandError> {
    let all = client.backups().list().await?;
    let found = all.backups.into_iter().find(|backup| match name {
        Some(name) => backup.name == name,
        None => backup.problem.is_empty() && backup.cluster == all.cluster,
    });
    found.ok_or_else(|| {
        let mut message = match name {
            Some(name) => {
                format!("there is no backup {name}; `kvctl backup list` shows the existing ones")
            }
            None => "there is no backup yet; `kvctl backup create` creates one".to_owned(),
        };
        for problem in all.problems {
            message.push_str("\n  ");
            message.push_str(&problem);
        }
        CommandError::failed(message)
    })
}

/// A backup as JSON. Its content is unknown if it has a problem.
#[derive(Serialize)]
struct BackupView<'a> {
    name: &'a str,
    node: &'a str,
    #[serde(flatten)]
    content: Option<ContentView<'a>>,
    problem: &'a str,
    failed_test: Option<&'a str>,
}

impl<'a> BackupView<'a> {
    fn new(backup: &'a BackupFile) -> Self {
        Self {
            name: &backup.name,
            node: &backup.member_name,
            content: backup.problem.is_empty().then(|| ContentView::new(backup)),
            problem: &backup.problem,
            failed_test: backup.failed_test.as_deref(),
        }
    }
}

#[derive(Serialize)]
struct ContentView<'a> {
    at: String,
    bytes: u64,
    index: u64,
    revision: u64,
    keys: u64,
    sealed: bool,
    scheduled: bool,
    epoch: Option<u64>,
    state_hash: String,
    cluster_id: &'a str,
}

impl<'a> ContentView<'a> {
    fn new(backup: &'a BackupFile) -> Self {
        Self {
            at: backup.at.to_string(),
            bytes: backup.bytes,
            index: backup.index,
            revision: backup.revision,
            keys: backup.keys,
            sealed: backup.sealed,
            scheduled: backup.scheduled,
            epoch: (backup.epoch != 0).then_some(backup.epoch),
            state_hash: hex::encode(&backup.state_hash),
            cluster_id: &backup.cluster,
        }
    }
}
