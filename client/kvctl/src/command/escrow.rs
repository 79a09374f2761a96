//! `escrow`: finds and reveals the secrets that machines have deposited.

pub(crate) mod report;
pub(crate) mod search;

use clap::Subcommand;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use holdfast_client::escrow::Deposit;
use serde_json::{Value as Json, json};

use self::search::Search;
use crate::{
    command::secret::get::Get,
    convert::{
        arguments::ArgExt as _,
        text::{count, escape},
        time,
    },
    error::CommandError,
    prompt,
    session::Session,
};

/// Find and reveal the keys that machines have deposited, and list machines that need attention
#[derive(Debug, Subcommand)]
pub(crate) enum Escrow {
    /// Show the keys of a machine, or those whose id begins with a text, without opening them
    #[command(visible_aliases = ["list", "show"])]
    Find {
        /// Name of a machine or a part of it, or the start of an id [default: all keys]
        text: Option<String>,
        /// Ask a single node at once, which may be outdated. Without a majority this happens anyway, after the timeout
        #[arg(long)]
        local: bool,
    },
    /// Open the key that a machine uses, or the one with an id. The machine then replaces it
    Reveal {
        /// Name of a machine, or at least the first 8 characters of an id
        text: String,
        /// Which of the machine's keys, such as disk [default: its only one]
        #[arg(long)]
        name: Option<String>,
        /// Reason for the audit log; if the policy requires one, you are asked at a terminal
        #[arg(long, optional_text())]
        reason: String,
        /// Ask a single node at once, which may be outdated. Without a majority this happens anyway, after the timeout
        #[arg(long)]
        local: bool,
    },
    Report(report::Report),
    /// Ask machines for new keys. A running machine answers within a minute, and the others when they start
    Rotate {
        /// Names of machines, or at least the first 8 characters of ids
        #[arg(required_unless_present = "all", value_name = "MACHINE")]
        machines: Vec<String>,
        /// Ask all machines
        #[arg(long, conflicts_with = "machines")]
        all: bool,
        /// Only the keys with this name, such as disk [default: all]
        #[arg(long)]
        name: Option<String>,
        /// Do not ask for confirmation of --all
        #[arg(long, short)]
        yes: bool,
    },
    /// Vouch for a key that is reported as cloned or unheard
    ///
    /// The cluster forgets the other copies of the machine. A copy that still runs raises the doubt again.
    Accept {
        /// Name of a machine, or at least the first 8 characters of an id
        text: String,
        /// Which of the machine's keys, such as disk [default: its only one]
        #[arg(long)]
        name: Option<String>,
    },
}

impl Escrow {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        match self {
            Self::Find { text, local } => find(session, &text.unwrap_or_default(), local).await,
            Self::Reveal {
                text,
                name,
                reason,
                local,
            } => {
                let found = search(session, &text, name.as_deref(), local).await?;
                let chosen = found.choose()?;
                let [_, _, _, state, _, _, confirmed] = columns(chosen);
                let separator = if confirmed.is_empty() {
                    ""
                } else {
                    ", confirmed "
                };
                let output = &session.output;
                output.info(format_args!(
                    "{} ({state}{separator}{confirmed})",
                    chosen.key
                ));
                if let Some(doubt) = search::doubt(chosen) {
                    output.warn(doubt);
                }
                let all = found.of_machine(&session.connect().await?, chosen).await;
                for (other, why) in search::others(chosen, &all) {
                    let id = escape(&other.id);
                    output.info(format_args!("if it does not work, reveal {id}: {why}"));
                }
                let get = Get::of(chosen.key.clone(), reason, found.is_local);
                get.run(session).await
            }
            Self::Report(report) => report.run(session).await,
            Self::Rotate {
                machines,
                all,
                name,
                yes,
            } => rotate(session, &machines, name.as_deref(), all && !yes).await,
            Self::Accept { text, name } => accept(session, &text, name.as_deref()).await,
        }
    }
}

async fn search(
    session: &Session,
    text: &str,
    name: Option<&str>,
    local: bool,
) -> Result<Search, CommandError> {
    let client = session.connect().await?;
    let mut found = Search::run(&client, text, local).await?;
    if found.is_local && !local {
        session.output.warn(search::WITHOUT_MAJORITY);
    }
    found
        .deposits
        .retain(|one| name.is_none_or(|name| one.name == name));
    Ok(found)
}

async fn find(session: &Session, text: &str, local: bool) -> Result<(), CommandError> {
    let found = search(session, text, None, local).await?.deposits;
    if session.is_json() {
        return print_json(session, &found);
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
        "CONFIRMED",
    ];
    session
        .output
        .rows(headings, found.iter().map(columns).collect())
}

/// Without `machines`, asks all.
async fn rotate(
    session: &Session,
    machines: &[String],
    name: Option<&str>,
    asks: bool,
) -> Result<(), CommandError> {
    let mut keys = Vec::new();
    if machines.is_empty() {
        keys = search(session, "", name, false).await?.deposits;
        keys.retain(Deposit::is_in_use);
    }
    for text in machines {
        let found = search(session, text, name, false).await?;
        keys.extend(found.in_use()?.into_iter().cloned());
    }
    let number = count(keys.len() as u64, "key");
    prompt::confirm_unless(
        !asks,
        &format!("This asks the machines to replace {number}. Continue?"),
    )?;
    let escrow = session.connect().await?.escrow();
    let requests = stream::iter(&keys).map(|one| escrow.rotate(&one.key));
    let requests = requests.buffer_unordered(CONCURRENT_REQUESTS);
    requests.try_collect::<()>().await?;
    if session.is_json() {
        return print_json(session, &keys);
    }
    session.output.info(format_args!(
        "asked to replace {number}; `kvctl escrow report` lists them as requested until that is done"
    ));
    Ok(())
}

async fn accept(session: &Session, text: &str, name: Option<&str>) -> Result<(), CommandError> {
    let found = search(session, text, name, false).await?;
    let [chosen] = found.in_use()?[..] else {
        return Err(CommandError::failed(format!(
            "{text} uses several keys; nothing was changed, choose one by its id (`kvctl escrow find`) or with --name"
        )));
    };
    session
        .connect()
        .await?
        .escrow()
        .accept(&chosen.key)
        .await?;
    let mut now = search(session, &chosen.machine, name, false)
        .await?
        .deposits;
    now.retain(|one| one.key == chosen.key);
    if session.is_json() {
        return print_json(session, &now);
    }
    session.output.info(format_args!("accepted {}", chosen.key));
    if let Some(doubt) = now.first().and_then(search::doubt) {
        session.output.warn(doubt);
    }
    Ok(())
}

/// Machine, name, id, state, time, reveal and confirmation.
pub(crate) fn columns(deposit: &Deposit) -> [String; 7] {
    let revealed = deposit.revealed.as_ref();
    let is_renamed = |host: &&String| !host.eq_ignore_ascii_case(&deposit.machine);
    let host = Some(&deposit.host).filter(|host| !host.is_empty());
    let unchecked = if deposit.is_checked {
        ""
    } else {
        ", unchecked"
    };
    [
        match host.or(deposit.hosts.first()).filter(is_renamed) {
            Some(host) => format!("{} ({host})", deposit.machine),
            None => deposit.machine.clone(),
        },
        deposit.name.clone(),
        match deposit.protector.as_str() {
            "" => deposit.id.clone(),
            protector => format!("{} (protector {protector})", deposit.id),
        },
        deposit.state.as_str().to_owned(),
        time::short(deposit.at),
        revealed.map_or_else(String::new, |(by, at)| {
            format!("{} by {by}", time::short(*at))
        }),
        (deposit.confirmed).map_or_else(String::new, |at| time::short(at) + unchecked),
    ]
}

fn print_json(session: &Session, deposits: &[Deposit]) -> Result<(), CommandError> {
    let keys: Vec<Json> = deposits.iter().map(deposit_json).collect();
    session.output.json(&json!({ "keys": keys }))
}

fn deposit_json(deposit: &Deposit) -> Json {
    json!({
        "key": deposit.key.to_string(),
        "machine": deposit.machine,
        "name": deposit.name,
        "id": deposit.id,
        "protector": Some(&deposit.protector).filter(|id| !id.is_empty()),
        "state": deposit.state.as_str(),
        "deposited_at": deposit.at,
        "revealed_at": deposit.revealed.as_ref().map(|(_, at)| *at),
        "revealed_by": deposit.revealed.as_ref().map(|(by, _)| by),
        "confirmed_at": deposit.confirmed,
        "checked": deposit.is_checked,
        "doubts": Vec::from_iter(deposit.doubts.iter().map(|kind| kind.as_str())),
        "host": Some(&deposit.host).filter(|host| !host.is_empty()),
        "hosts": deposit.hosts,
    })
}

const CONCURRENT_REQUESTS: usize = 16;
