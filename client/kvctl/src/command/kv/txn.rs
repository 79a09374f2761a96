//! `txn`: several operations in one revision, under conditions.

mod file;

use std::path::PathBuf;

use holdfast_client::{OperationResult, Transacted};
use serde_json::{Value as Json, json};

use crate::{
    convert::{arguments::read_text, entry, text::count, view::EntryView},
    error::CommandError,
    session::Session,
};

/// Run a transaction from a JSON file: all operations in one revision, or none
///
/// FILE.json: {"note": TEXT, "if": [CONDITION…], "then": [OPERATION…], "else": [OPERATION…]}
#[derive(Debug, clap::Args)]
#[command(after_long_help = file::HELP)]
pub(crate) struct Txn {
    /// Transaction file; - reads standard input
    #[arg(value_name = "FILE.json")]
    file: PathBuf,

    /// Note that is stored in the history of each key [default: "note" in the file]
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,

    /// Write even if the schema of a running service refuses it. The history records that
    #[arg(long)]
    force: bool,
}

impl Txn {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let text = read_text(&self.file)?;
        let parsed = file::parse(&text).map_err(|error| {
            let name = self.file.display();
            CommandError::usage(format!(
                "{name}: {error}; nothing was done, see `kvctl txn --help`"
            ))
        })?;
        let note = self.note.or(parsed.note).unwrap_or_default();
        let has_otherwise = parsed.has_otherwise;
        let client = session.connect_to_write(self.force).await?;
        let done = client.transact(parsed.transaction, note).await?;
        let keys = file::put_keys(&serde_json::from_str(&text).unwrap_or_default());
        crate::similar_keys::warn(&session.output, &client, &keys).await;
        if session.is_json() {
            session.output.json(&json!({
                "succeeded": done.succeeded,
                "revision": done.revision,
                "results": results_json(&done.results),
            }))?;
        } else {
            show(session, &done)?;
        }
        if !done.succeeded && !has_otherwise {
            return Err(CommandError::failed(
                "a condition is false; nothing was changed, read the keys again before you retry",
            ));
        }
        Ok(())
    }
}

fn show(session: &Session, done: &Transacted) -> Result<(), CommandError> {
    let mut rows = Vec::new();
    result_rows(&done.results, &mut rows);
    if !rows.is_empty() {
        session
            .output
            .rows(["OPERATION", "KEY", "TYPE", "VALUE"], rows)?;
    }
    if done.succeeded {
        session.output.info(format_args!(
            "the conditions are true; revision {}",
            done.revision
        ));
    } else {
        session.output.info(format_args!(
            "a condition is false; revision {}",
            done.revision
        ));
    }
    Ok(())
}

fn result_rows(results: &[OperationResult], rows: &mut Vec<[String; 4]>) {
    let text = |text: &str| text.to_owned();
    for result in results {
        match result {
            OperationResult::Range { entries, .. } => {
                if entries.is_empty() {
                    rows.push([text("get"), String::new(), String::new(), text("not found")]);
                }
                for entry in entries {
                    let [kind, value] = entry::type_and_value(entry);
                    rows.push([text("get"), entry.key.to_string(), kind, value]);
                }
            }
            OperationResult::Put { .. } => {
                rows.push([text("put"), String::new(), String::new(), text("done")]);
            }
            OperationResult::Delete { deleted, .. } => {
                let keys = count(*deleted, "key");
                rows.push([text("delete"), String::new(), String::new(), keys]);
            }
            OperationResult::Transaction { succeeded, results } => {
                let branch = if *succeeded { "then" } else { "else" };
                rows.push([text("txn"), String::new(), String::new(), text(branch)]);
                result_rows(results, rows);
            }
        }
    }
}

fn results_json(results: &[OperationResult]) -> Vec<Json> {
    results
        .iter()
        .map(|result| match result {
            OperationResult::Range {
                entries,
                more,
                count,
            } => json!({
                "get": {
                    "entries": entries.iter().map(EntryView::new).collect::<Vec<_>>(),
                    "more": more,
                    "count": count,
                }
            }),
            OperationResult::Put { .. } => json!({ "put": {} }),
            OperationResult::Delete { deleted, .. } => json!({ "delete": { "deleted": deleted } }),
            OperationResult::Transaction { succeeded, results } => json!({
                "txn": { "succeeded": succeeded, "results": results_json(results) }
            }),
        })
        .collect()
}
