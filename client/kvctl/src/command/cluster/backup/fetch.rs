//! `backup fetch`: saves a copy of a backup on this machine.

use std::path::PathBuf;

use serde_json::json;

use super::{destination::Destination, find};
use crate::{error::CommandError, session::Session};

/// Save a copy of a backup on this machine
///
/// The file must not exist; only you can read it. `kvd verify-backup` checks it, and `kvd restore` creates a
/// cluster from it.
#[derive(Debug, clap::Args)]
pub(crate) struct Fetch {
    /// Name of the backup, as shown by `kvctl backup list` [default: the newest]
    #[arg(value_name = "NAME")]
    name: Option<String>,

    /// File to create, or a pipe; - for standard output
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

impl Fetch {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let destination = Destination::of(&self.out, session)?;
        let client = session.connect().await?;
        let backup = find(&client, self.name.as_deref()).await?;
        destination.save(&client, &backup).await?;
        if destination == Destination::StandardOutput {
            return Ok(());
        }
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
