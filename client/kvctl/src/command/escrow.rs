//! `escrow`: finds and reveals the secrets that machines have deposited.

pub(crate) mod report;

use clap::Subcommand;
use holdfast_client::escrow::{Deposit, DepositState};
use holdfast_model::cluster_version::MACHINES;
use serde_json::{Value as Json, json};

use crate::{
    command::secret::get::Get,
    convert::{text::count, time},
    error::CommandError,
    session::Session,
};

/// Find and reveal the keys that machines have deposited, and list machines that need attention
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Escrow {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the keys of a machine, or those whose id begins with a text, without opening them
    #[command(visible_aliases = ["list", "show"])]
    Find {
        /// Name of a machine or a part of it, or the start of an id [default: all keys]
        text: Option<String>,
    },
    /// Open the key that a machine uses, or the one with an id. The machine then replaces it
    Reveal {
        /// Name of a machine, or at least the first 8 characters of an id
        text: String,
        /// Which of the machine's keys, such as disk [default: its only one]
        #[arg(long)]
        name: Option<String>,
        /// Reason for the audit log; if the policy requires one, you are asked at a terminal
        #[arg(
            long,
            value_name = "TEXT",
            default_value = "",
            hide_default_value = true
        )]
        reason: String,
    },
    Report(report::Report),
}

impl Escrow {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        match self.action {
            Action::Find { text } => find(session, &text.unwrap_or_default()).await,
            Action::Reveal { text, name, reason } => {
                let mut found = search(session, &text).await?;
                found.retain(|one| name.as_ref().is_none_or(|name| one.name == *name));
                let chosen = choose(session, &text, &found)?;
                session
                    .output
                    .info(format_args!("{} ({})", chosen.key, chosen.state.as_str()));
                Get::of(chosen.key.clone(), reason).run(session).await
            }
            Action::Report(report) => report.run(session).await,
        }
    }
}

async fn search(session: &Session, text: &str) -> Result<Vec<Deposit>, CommandError> {
    let client = session.connect().await?;
    let found = client.escrow().find(text).await?;
    if found.is_empty() && client.cluster().info().await?.version < MACHINES {
        return Err(CommandError::failed(
            "older nodes cannot search for deposits; update every node first, or use `kvctl secret get`",
        ));
    }
    Ok(found)
}

async fn find(session: &Session, text: &str) -> Result<(), CommandError> {
    let found = search(session, text).await?;
    if session.is_json() {
        let keys: Vec<Json> = found.iter().map(deposit_json).collect();
        return session.output.json(&json!({ "keys": keys }));
    }
    if found.is_empty() {
        session.output.info("no machine and no id matches");
        return Ok(());
    }
    let headings = [
        "MACHINE",
        "NAME",
        "ID",
        "STATE",
        "DEPOSITED (UTC)",
        "REVEALED",
    ];
    session
        .output
        .rows(headings, found.iter().map(columns).collect())
}

/// The one key that is meant. A part of a name is not enough: a reveal cannot be taken back.
fn choose<'a>(
    session: &Session,
    text: &str,
    found: &'a [Deposit],
) -> Result<&'a Deposit, CommandError> {
    let text = text.trim();
    let of_machine: Vec<_> = found
        .iter()
        .filter(|one| one.machine.eq_ignore_ascii_case(text))
        .collect();
    let is_active = |one: &&Deposit| one.state == DepositState::Active;
    // A shorter one may be the name of a machine that has no key.
    let is_long = text.chars().filter(char::is_ascii_alphanumeric).count() >= MIN_ID;
    let has_id = |one: &&Deposit| one.has_id(text) && (is_long || one.id.len() == text.len());
    let candidates: Vec<_> = match of_machine.iter().any(is_active) {
        true => of_machine.iter().copied().filter(is_active).collect(),
        false if of_machine.is_empty() => found.iter().filter(has_id).collect(),
        false => of_machine.clone(),
    };
    let [chosen] = candidates[..] else {
        return Err(CommandError::failed(
            match (candidates.len(), found.len()) {
                (0, 0) => format!("no machine and no id matches {text}; nothing was opened"),
                (0, _) => format!(
                    "{text} is only a part of a name, or less than {MIN_ID} characters of an id; nothing was opened, see `kvctl escrow find`"
                ),
                (keys, _) => format!(
                    "{} match {text}; nothing was opened, choose one by its id (`kvctl escrow find`) or with --name",
                    count(keys as u64, "key")
                ),
            },
        ));
    };
    let newer = of_machine
        .iter()
        .filter(|one| one.name == chosen.name && one.revision > chosen.revision);
    for other in newer {
        session.output.warn(format_args!(
            "the machine was replacing this key; if it does not work, reveal {}",
            other.id
        ));
    }
    Ok(chosen)
}

/// Machine, name, id, state, time and reveal.
pub(crate) fn columns(deposit: &Deposit) -> [String; 6] {
    let revealed = deposit.revealed.as_ref();
    [
        deposit.machine.clone(),
        deposit.name.clone(),
        deposit.id.clone(),
        deposit.state.as_str().to_owned(),
        time::short(deposit.at),
        revealed.map_or_else(String::new, |(by, at)| {
            format!("{} by {by}", time::short(*at))
        }),
    ]
}

fn deposit_json(deposit: &Deposit) -> Json {
    json!({
        "key": deposit.key.to_string(),
        "machine": deposit.machine,
        "name": deposit.name,
        "id": deposit.id,
        "state": deposit.state.as_str(),
        "deposited_at": time::rfc3339(deposit.at),
        "revealed_at": deposit.revealed.as_ref().map(|(_, at)| time::rfc3339(*at)),
        "revealed_by": deposit.revealed.as_ref().map(|(by, _)| by),
    })
}

const MIN_ID: usize = 8;
