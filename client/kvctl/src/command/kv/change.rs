//! `change`: changes that need the approval of a second person.

pub(crate) mod outlook;
mod propose;
pub(crate) mod show;

use clap::Subcommand;
use holdfast_client::{
    ChangeError, Client, Key, ProposedChange, Revision, StoredChange, formats::import_prefix,
};
use serde_json::json;

use super::diff::Reveal;
use crate::{
    command::config::rollout::{
        pace::{self, Pace},
        start,
    },
    convert::arguments::ArgExt as _,
    error::CommandError,
    session::Session,
};

/// Propose a change, and approve or reject those of others
///
/// For prefixes that nobody may change alone: see `Approval` in docs/reference/safe-changes.md.
#[derive(Debug, Subcommand)]
pub(crate) enum Change {
    Propose(propose::Propose),
    List(show::List),
    Show(Named),
    Approve(Approve),
    Reject(Reject),
}

/// Show what a proposal changes
#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    /// Name of the proposal, as `kvctl change list` shows it
    name: String,

    #[command(flatten)]
    reveal: Reveal,
}

/// Apply a proposal
///
/// Nothing is written if one of its keys has changed since it was proposed.
#[derive(Debug, clap::Args)]
#[command(mut_group("Pace", |group| group.requires("rollout")))]
pub(crate) struct Approve {
    /// Name of the proposal, as `kvctl change list` shows it
    name: String,

    /// Apply your own proposal without a second person, for this reason. The history and the audit log show it
    #[arg(long, value_name = "REASON")]
    emergency: Option<String>,

    /// Start a rollout of the values for the services that read this prefix, instead of writing them for all at once
    #[arg(long, value_name = "PREFIX", conflicts_with = "emergency")]
    rollout: Option<String>,

    #[command(flatten)]
    pace: Pace,

    /// Write even if the schema of a running service refuses it. The history records that
    #[arg(long)]
    force: bool,
}

/// Reject a proposal, or withdraw an own one
#[derive(Debug, clap::Args)]
pub(crate) struct Reject {
    /// Name of the proposal, as `kvctl change list` shows it
    name: String,

    /// Why
    #[arg(long, optional_text())]
    reason: String,
}

impl Change {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        match self {
            Self::Propose(command) => command.run(session).await,
            Self::List(command) => command.run(session).await,
            Self::Show(Named { name, reveal }) => {
                let client = session.connect().await?;
                let found = find(&client, &name).await?;
                show::show(session, &client, found, &reveal).await
            }
            Self::Approve(approve) => {
                let client = session.connect_to_write(approve.force).await?;
                let found = find(&client, &approve.name).await?;
                let changes = client.changes();
                if let Some(prefix) = approve.rollout.as_deref().map(import_prefix) {
                    let Pace {
                        steps,
                        wait,
                        follow,
                    } = approve.pace;
                    start::instances(&client, &prefix).await?;
                    let revision = changes.roll_out(&found, &prefix, &steps, wait).await?;
                    return if follow {
                        pace::follow(session, &client, &prefix).await
                    } else {
                        done(session, &approve.name, "approved for a rollout", revision)
                    };
                }
                let revision = match approve.emergency {
                    Some(reason) => changes.apply_in_emergency(&found, reason).await?,
                    None => changes.approve(&found).await?,
                };
                done(session, &approve.name, "applied", revision)
            }
            Self::Reject(Reject { name, reason }) => {
                let client = session.connect().await?;
                let found = find(&client, &name).await?;
                let revision = client.changes().reject(&found, reason).await?;
                done(session, &name, "rejected", revision)
            }
        }
    }
}

fn done(session: &Session, name: &str, what: &str, revision: Revision) -> Result<(), CommandError> {
    session.report(
        &json!({ "name": name, "result": what, "revision": revision.get() }),
        format_args!("{name} was {what} at revision {revision}"),
    )
}

/// The prefix of a proposal for one key.
pub(crate) fn folder(key: &Key) -> String {
    let text = key.to_string();
    text[..text.rfind('/').map_or(0, |slash| slash + 1)].to_owned()
}

/// Prints the name of a new proposal.
pub(crate) fn proposed(session: &Session, key: &Key) -> Result<(), CommandError> {
    let name = name(key);
    if session.is_json() {
        return session.output.json(&json!({ "name": name }));
    }
    session.output.line(&name)?;
    session.output.info(format_args!(
        "someone else can apply it with `kvctl change approve {name}`"
    ));
    Ok(())
}

/// The name without the prefix that all proposals have.
pub(crate) fn name(key: &Key) -> String {
    let text = key.to_string();
    match text.strip_prefix(ProposedChange::PREFIX) {
        Some(name) => name.to_owned(),
        None => text,
    }
}

async fn find(client: &Client, name: &str) -> Result<StoredChange, CommandError> {
    let key = Key::try_from(format!("{}{name}", ProposedChange::PREFIX))
        .map_err(|error| CommandError::usage(error.to_string()))?;
    let found = client.changes().get(&key).await?;
    found.ok_or_else(|| {
        CommandError::failed(format!(
            "there is no proposal {name}; `kvctl change list` shows all"
        ))
    })
}

impl From<ChangeError> for CommandError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Read(error) => error.into(),
            ChangeError::Write(error) => error.into(),
            ChangeError::Invalid(_) => Self::usage(error.to_string()),
            other => Self::failed(other.to_string()),
        }
    }
}

/// How many keys of a proposal are read at once.
pub(crate) const CONCURRENT_READS: usize = 32;
