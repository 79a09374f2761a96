//! `change list` and `change show`.

use holdfast_client::{
    ChangeState, Client, HistoryOptions, Key, ProposedChange, ProposedKey, ReadError, Revision,
    StoredChange, Value,
};
use holdfast_model::proposal::secret_key;
use serde_json::{Value as Json, json};

use super::{name, outlook::warn_about_proposal};
use crate::{
    command::kv::diff::{self, Reveal},
    convert::{
        prefix::{self, PrefixArgument},
        text::count,
        time,
        view::ValueView,
    },
    error::CommandError,
    session::Session,
};

/// List proposals that nobody has decided yet
#[derive(Debug, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::optional("Only proposals under this prefix [default: all]")
))]
pub(crate) struct List {
    #[command(flatten)]
    prefix: PrefixArgument,

    /// Also those that were decided
    #[arg(long)]
    all: bool,
}

impl List {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let (changes, prefix) = (client.changes(), self.prefix.beginning());
        let found = match changes.list(prefix).await {
            // Roles usually name a folder.
            Err(ReadError::Denied { .. }) if !prefix.is_empty() && !prefix.ends_with('/') => {
                changes.list(&format!("{prefix}/")).await
            }
            found => found,
        };
        let mut found = found.map_err(|error| prefix::advise(error, prefix))?;
        found.retain(|one| self.all || one.change.state == ChangeState::Proposed);
        if session.is_json() {
            let all = found.iter().map(to_json);
            return session.output.json(&Json::Array(all.collect()));
        }
        if found.is_empty() {
            session.output.info("there are no proposals");
            return Ok(());
        }
        let rows = found.iter().map(|one| {
            [
                name(&one.key),
                one.change.state.to_string(),
                count(one.change.keys.len() as u64, "key"),
                time::short(one.at),
                authors(one),
                note(&one.change),
            ]
        });
        let headings = ["NAME", "STATE", "CHANGES", "WHEN (UTC)", "BY", "NOTE"];
        session.output.rows(headings, rows.collect())
    }
}

/// Shows the difference that a proposal makes.
pub(super) async fn show(
    session: &Session,
    client: &Client,
    mut found: StoredChange,
    reveal: &Reveal,
) -> Result<(), CommandError> {
    if found.change.state == ChangeState::Proposed {
        warn_about_proposal(&session.output, client, &found).await;
    }
    // The decision has deleted the secrets.
    let open_at = found.revision.get() - u64::from(found.change.state != ChangeState::Proposed);
    for proposed in &mut found.change.keys {
        if let Ok(staged) = secret_key(&found.key, proposed.key.as_bytes()) {
            reveal
                .open(client, &staged, open_at, &mut proposed.value)
                .await?;
        }
    }
    let found = &found;
    if session.is_json() {
        return session.output.json(&to_json(found));
    }
    for proposed in &found.change.keys {
        let key = Key::try_from(proposed.key.clone());
        let key = key.map_err(|error| CommandError::failed(error.to_string()))?;
        let mut before = replaced(client, &key, proposed).await?;
        reveal
            .open(client, &key, proposed.replaces, &mut before)
            .await?;
        diff::show(
            &session.output,
            &key,
            before.as_ref(),
            proposed.value.as_ref(),
        )?;
    }
    session.output.info(format_args!(
        "{} by {}, {}: {}",
        found.change.state,
        authors(found),
        time::short(found.at),
        note(&found.change)
    ));
    Ok(())
}

/// Who proposed or decided, with the proposer if that is someone else.
pub(crate) fn authors(found: &StoredChange) -> String {
    let change = &found.change;
    // The proposer is the author of what an approval writes.
    let decider = match change.state {
        ChangeState::Approved if change.approver.is_empty() => "another person",
        ChangeState::Approved => &change.approver,
        _ => &found.author,
    };
    let proposer = if change.proposer.is_empty() {
        &found.author
    } else {
        &change.proposer
    };
    if decider == proposer {
        proposer.clone()
    } else {
        format!("{decider} (proposed by {proposer})")
    }
}

/// The note, with the reason of a rejection or an emergency.
fn note(change: &ProposedChange) -> String {
    match change.reason.as_str() {
        "" => change.note.clone(),
        reason => format!("{} ({reason})", change.note),
    }
}

/// The value that a proposal replaces, unless it is no longer kept.
pub(crate) async fn replaced(
    client: &Client,
    key: &Key,
    proposed: &ProposedKey,
) -> Result<Option<Value>, CommandError> {
    if proposed.replaces == 0 {
        return Ok(None);
    }
    let options = HistoryOptions {
        limit: 1,
        before: Revision::new(proposed.replaces + 1),
        values: true,
    };
    let history = client.key_history(key.clone(), options).await?;
    let version = history.versions.into_iter().next();
    Ok(version.and_then(|version| version.entry.value))
}

fn to_json(found: &StoredChange) -> Json {
    let keys = found.change.keys.iter().map(|proposed| {
        json!({
            "key": proposed.key,
            "replaces": proposed.replaces,
            "after": proposed.value.as_ref().map(ValueView::new),
        })
    });
    json!({
        "name": name(&found.key),
        "state": found.change.state.as_str(),
        "author": found.author,
        "approver": found.change.approver,
        "at": found.at,
        "note": found.change.note,
        "reason": found.change.reason,
        "keys": keys.collect::<Vec<_>>(),
    })
}
