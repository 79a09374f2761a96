//! `backup create`: creates a backup in addition to the scheduled ones.

use std::path::PathBuf;

use holdfast_client::Client;
use serde_json::json;

use super::{BackupView, destination::Destination};
use crate::{
    command::cluster::find_member::resolve,
    convert::{
        text::{count, size},
        view::join,
    },
    error::CommandError,
    session::Session,
};

/// Create a backup now
///
/// The cluster keeps serving. The backup is kept until you delete it and does not count towards the
/// scheduled ones. If the cluster has a keyring, the backup is encrypted for its key holders and the recovery
/// key; otherwise it is plaintext.
#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Member that stores the backup, by name or id [default: the connected node; with --copy, the node of root]
    #[arg(long, value_name = "MEMBER")]
    node: Option<String>,

    /// Also save a copy in this new file or pipe on this machine, in case the nodes are lost; - for standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,

    /// Also run that member's copy commands (backup-commands.toml), to see whether they work
    #[arg(long)]
    copy: bool,
}

impl Create {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let destination = self
            .out
            .as_deref()
            .map(|out| Destination::of(out, session))
            .transpose()?;
        let client = session.connect().await?;
        let node = match (&self.node, self.copy) {
            (None, true) => Some(node_to_copy(session, &client).await?),
            (node, _) => node.clone(),
        };
        let member = match &node {
            Some(node) => Some(resolve(&client, node).await?),
            None => None,
        };
        let created = client.backups().create_and_copy(member, self.copy).await;
        let (created, copied) = created.map_err(|error| match node.filter(|_| self.copy) {
            Some(node) => CommandError::from(error).context(node),
            None => error.into(),
        })?;
        let backup = &created.backup;
        if let Some(destination) = destination {
            destination.save(&client, backup).await.map_err(|failure| {
                failure.context(format_args!("the backup {} was created", backup.name))
            })?;
        }
        if destination == Some(Destination::StandardOutput) {
            return Ok(());
        }
        if session.is_json() {
            let took_ms = u64::try_from(created.took.as_millis()).unwrap_or(u64::MAX);
            let fields = json!({ "took_ms": took_ms, "file": self.out, "copied": copied });
            return session.output.json(&join(BackupView::new(backup), fields));
        }
        session.output.line(format_args!(
            "{} · on {} · revision {} · {} · {} · {} · {} ms",
            backup.name,
            backup.member_name,
            backup.revision,
            count(backup.keys, "key"),
            size(backup.bytes, "bytes"),
            if backup.sealed {
                "encrypted"
            } else {
                "plaintext"
            },
            created.took.as_millis(),
        ))?;
        if self.copy {
            session
                .output
                .info(format_args!("copied by {}", copied.join(", ")));
        }
        match self.out {
            None if self.copy => {}
            Some(out) => session
                .output
                .info(format_args!("copy saved in {}", out.display())),
            None => session.output.info(
                "the backup is stored on that node only; `kvctl backup fetch` saves a copy elsewhere",
            ),
        }
        Ok(())
    }
}

/// Each node has its own copy commands, so it must be clear whose are tried.
async fn node_to_copy(session: &Session, client: &Client) -> Result<String, CommandError> {
    if let Some(local) = session.source()?.node()? {
        return Ok(local);
    }
    match &client.cluster().member_list().await?.members[..] {
        [only] => Ok(only.name.clone()),
        _ => Err(CommandError::usage(
            "each node has its own copy commands; name one with --node",
        )),
    }
}
