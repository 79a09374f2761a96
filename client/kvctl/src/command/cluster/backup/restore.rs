//! `backup restore`: brings one prefix back into the running cluster.

use std::{
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use holdfast_client::{RestoreOptions, RestoredKey, Revision};
use holdfast_os::guarded_fs;
use serde_json::json;

use crate::{
    command::kv::rollback::report_batches,
    convert::{
        prefix::Prefix,
        text::count,
        time,
        view::{KeyView, join},
    },
    error::CommandError,
    plaintext,
    session::Session,
};

/// Bring back the keys and secrets that a backup has below a prefix, as a new revision
///
/// `kvctl backup fetch` saves a backup of a node as a file. `kvctl rollback` undoes the change. Missing versions of named
/// keys and encryption certificates return beside the newer ones, only to decrypt, and stay until you retire them.
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    /// A backup of this cluster; - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Restore the keys below PREFIX/, or with PREFIX* all that begin with it
    #[arg(long, value_name = "PREFIX")]
    prefix: Prefix,

    /// Also delete the keys below the prefix that the backup lacks
    #[arg(long)]
    sync: bool,

    /// Give a key that has become a secret its older value as plaintext, instead of encrypting that value. Needs the right to reveal
    #[arg(long)]
    replace_secret: bool,

    /// File with recovery shares, for a backup whose epoch the cluster lacks. The node receives them, and does not store them
    #[arg(long, value_name = "FILE")]
    shares_file: Option<PathBuf>,

    /// Show the changes without writing them
    #[arg(long)]
    dry_run: bool,

    /// Note that is stored in the history of each key [default: the revision of the backup]
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,

    /// Write even if the schema of a running service refuses it. The history records that
    #[arg(long)]
    force: bool,
}

impl Restore {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let file = read(&self.file).map_err(|error| {
            CommandError::failed(format!("could not read {}: {error}", self.file.display()))
        })?;
        let mut options = RestoreOptions::default();
        (options.sync, options.dry_run) = (self.sync, self.dry_run);
        (options.replace_secrets, options.in_batches) = (self.replace_secret, true);
        options.note = self.note.unwrap_or_default();
        options.shares = self
            .shares_file
            .as_deref()
            .map(plaintext::read_file)
            .transpose()?;
        let client = session.connect_to_write(self.force).await?;
        let backups = client.backups();
        let done = backups.restore(file, self.prefix.range(), options).await?;
        for warning in &done.warnings {
            session.output.warn(warning);
        }
        report_batches(&session.output, &done.batches)?;
        for objection in &done.objections {
            session
                .output
                .warn(format_args!("this would be refused: {objection}"));
        }
        if session.is_json() {
            let keys = done.keys.iter().map(|one| {
                let fields = json!({ "change": change(one), "secret": one.is_secret });
                join(KeyView::new(&one.key), fields)
            });
            return session.output.json(&json!({
                "dry_run": self.dry_run,
                "revision": done.revision.map(Revision::get),
                "backup_revision": done.backup_revision,
                "batches": done.batches.written,
                "changed": done.keys.len(),
                "keys": keys.collect::<Vec<_>>(),
                "warnings": done.warnings,
            }));
        }
        for one in &done.keys {
            let kind = if one.is_secret { " (secret)" } else { "" };
            session
                .output
                .line(format_args!("{:7} {}{kind}", change(one), one.key))?;
        }
        let (keys, prefix) = (count(done.keys.len() as u64, "key"), &self.prefix);
        let backup = format!("the backup of {} UTC", time::short(done.backup_at));
        session.output.info(match done.revision {
            Some(revision) => {
                format!("{keys} changed according to {backup}, as revision {revision}")
            }
            None if done.batches.resumed => format!("the keys below {prefix} agree with {backup}"),
            None if done.keys.is_empty() => {
                format!("{backup} has no key below {prefix} that differs; nothing was written")
            }
            None => format!("dry run, nothing was written: {keys} would change"),
        });
        Ok(())
    }
}

fn read(file: &Path) -> io::Result<Vec<u8>> {
    if file != "-" {
        return guarded_fs::read(file);
    }
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn change(key: &RestoredKey) -> &'static str {
    match (key.existed, key.is_deleted) {
        (_, true) => "deleted",
        (true, false) => "changed",
        (false, false) => "added",
    }
}
