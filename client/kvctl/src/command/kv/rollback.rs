//! `rollback`: restores keys to an earlier revision.

use holdfast_client::{Client, Entry, HistoryOptions, Key, KeyRange, Revision};
use holdfast_model::record::Record;
use serde_json::json;

use super::diff;
use crate::{
    convert::{
        arguments::{parse_key, parse_revision},
        prefix::Prefix,
        text::count,
        view::KeyView,
    },
    error::CommandError,
    schemas,
    selection::{Selection, for_dry_run},
    session::Session,
};

/// Restore a key to its value at an earlier revision, as a new revision
#[derive(Debug, clap::Args)]
pub(crate) struct Rollback {
    /// Key to restore
    #[arg(value_parser = parse_key)]
    key: Key,

    /// Revision whose value is restored
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    to: Revision,

    /// Restore all keys below KEY/, or with KEY* all that begin with it
    #[arg(long)]
    prefix: bool,

    /// Show the changes without writing them
    #[arg(long)]
    dry_run: bool,

    /// Note that is stored in the history of each key [default: the restored revision]
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,

    /// Write also what a running service does not accept. The history says so
    #[arg(long)]
    force: bool,
}

impl Rollback {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let prefix = Prefix::of_key(&self.key);
        let range = match self.prefix {
            true => prefix.range(),
            false => KeyRange::single(&self.key),
        };
        let to = self.to;
        let note = self
            .note
            .clone()
            .unwrap_or_else(|| format!("rolled back to revision {to}"));
        let client = session.connect_to_write(self.force).await?;
        if self.prefix {
            let selection = Selection::new(&client, &session.output, &prefix);
            selection.warn_if_left_out("leave out --prefix").await;
        }
        if self.dry_run {
            return show_changes(session, &for_dry_run(&client).await, range, to).await;
        }
        let done = client.rollback(range, to, note).await?;
        if done.revision.is_none() && !self.prefix {
            self.check_key_existed(&client).await?;
        }
        if session.is_json() {
            return session.output.json(&json!({
                "revision": done.revision.map(Revision::get),
                "changed": done.changed,
            }));
        }
        session.output.info(match done.revision {
            Some(revision) => {
                let keys = count(done.changed, "key");
                format!("{keys} restored to revision {to}, as revision {revision}")
            }
            None => format!("nothing has changed since revision {to}; nothing was written"),
        });
        Ok(())
    }

    /// Fails if the key never existed: it is probably misspelt.
    async fn check_key_existed(&self, client: &Client) -> Result<(), CommandError> {
        let one = HistoryOptions {
            limit: 1,
            ..HistoryOptions::default()
        };
        let history = client.history(self.key.clone(), one).await?;
        if history.versions.is_empty() {
            return Err(CommandError::failed(format!(
                "no versions of {} are kept; nothing was changed, `kvctl list` shows all keys",
                self.key
            )));
        }
        Ok(())
    }
}

/// The differences between the newest revision and `to`, which a rollback would undo.
async fn show_changes(
    session: &Session,
    client: &Client,
    range: KeyRange,
    to: Revision,
) -> Result<(), CommandError> {
    let diff = client.diff(range, to, None).await?;
    let differences = diff.differences;
    let plain = differences
        .iter()
        .filter(|one| !one.before.iter().chain(&one.after).any(Entry::is_secret));
    // A preview cannot contain secrets, and a certificate is not whole without its key.
    let is_whole = plain.clone().count() == differences.len();
    let plain = plain.filter(|one| is_whole || Record::possible_at(one.key.as_bytes()).is_none());
    let restored = plain.map(|one| {
        (
            &one.key,
            one.before.as_ref().and_then(|entry| entry.value.as_ref()),
        )
    });
    schemas::warn_about_refused(&session.output, client, restored).await;
    if session.is_json() {
        let keys = differences.iter().map(|one| KeyView::new(&one.key));
        return session.output.json(&json!({
            "dry_run": true,
            "changed": differences.len(),
            "keys": keys.collect::<Vec<_>>(),
        }));
    }
    for difference in &differences {
        let value = |entry: &Option<Entry>| entry.as_ref().and_then(|entry| entry.value.clone());
        let (old, new) = (value(&difference.before), value(&difference.after));
        diff::show(&session.output, &difference.key, new.as_ref(), old.as_ref())?;
    }
    let keys = count(differences.len() as u64, "key");
    session.output.info(format_args!(
        "dry run, nothing was written: {keys} would change"
    ));
    Ok(())
}
