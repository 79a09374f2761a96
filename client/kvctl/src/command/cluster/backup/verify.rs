//! `backup verify` and `backup drill`: checks a backup, and restores it for a test.

use holdfast_client::VerifiedBackup;
use serde_json::{Value as Json, json};

use super::find;
use crate::{
    convert::text::count,
    error::CommandError,
    output::{GOOD, Output},
    session::Session,
};

/// Verify a backup on the node that stores it
///
/// Checks the signature, every byte, and that the data has the recorded state hash. Needs as much free memory
/// on the node as the data takes, and may take minutes. For a copy on this machine, use `kvd verify-backup`.
#[derive(Debug, clap::Args)]
pub(crate) struct Verify {
    /// Name of the backup, as shown by `kvctl backup list` [default: the newest]
    #[arg(value_name = "NAME")]
    name: Option<String>,
}

/// Test the restore of a backup on the node that stores it
///
/// Does everything that `verify` does, then restores the backup into a temporary folder, opens it and compares
/// the state hash. The folder is deleted afterwards. The node keeps serving.
#[derive(Debug, clap::Args)]
pub(crate) struct Drill {
    /// Name of the backup, as shown by `kvctl backup list` [default: the newest]
    #[arg(value_name = "NAME")]
    name: Option<String>,
}

impl Verify {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        check(session, self.name.as_deref(), false).await
    }
}

impl Drill {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        check(session, self.name.as_deref(), true).await
    }
}

async fn check(session: &Session, name: Option<&str>, drill: bool) -> Result<(), CommandError> {
    let client = session.connect().await?;
    let backup = find(&client, name).await?;
    let found = client
        .backups()
        .verify(backup.member, &backup.name, drill)
        .await?;
    if session.is_json() {
        session.output.json(&found_json(&found, drill))
    } else {
        show(&session.output, &found, drill)
    }
}

fn show(output: &Output, found: &VerifiedBackup, drill: bool) -> Result<(), CommandError> {
    let result = if drill {
        "valid and can be restored"
    } else {
        "valid"
    };
    output.line(format_args!(
        "{} on {} is {GOOD}{result}{GOOD:#}: revision {}, {}, {}, state hash {} · {} ms",
        found.backup.name,
        found.backup.member_name,
        found.backup.revision,
        count(found.keys, "key"),
        count(found.past_rows, "older version"),
        hex::encode(&found.state_hash),
        found.took.as_millis(),
    ))
}

fn found_json(found: &VerifiedBackup, drill: bool) -> Json {
    json!({
        "name": found.backup.name,
        "node": found.backup.member_name,
        "drill": drill,
        "revision": found.backup.revision,
        "keys": found.keys,
        "past_rows": found.past_rows,
        "state_hash": hex::encode(&found.state_hash),
        "took_ms": u64::try_from(found.took.as_millis()).unwrap_or(u64::MAX),
    })
}
