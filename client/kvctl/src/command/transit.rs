//! `transit`: named keys, and the data that they encrypt.

mod data;

use std::time::Duration;

use clap::Subcommand;
use holdfast_client::{
    Client, FleetEntry, Revision,
    transit::{KeyVersions, TransitClient, TransitName},
};
use holdfast_model::{
    advice::forget_command,
    key_life::{Holder, Version},
    report::ItemKind,
    transit::parse_version,
};
use serde_json::{Value as Json, json};

use self::data::Data;
use crate::{
    command::cluster::backup::undo,
    convert::{arguments::ArgExt as _, holder::holder, time},
    error::CommandError,
    prompt,
    session::Session,
};

/// Manage named keys, and encrypt data that every node can decrypt
#[derive(Debug, Subcommand)]
pub(crate) enum Transit {
    /// Create a key
    Create {
        #[command(flatten)]
        change: Change,
        /// Derive a key for each context, which every encryption and decryption must then give
        #[arg(long)]
        derived: bool,
    },
    /// Add a version. It encrypts as soon as all services and agents that use the key have it
    Rotate {
        #[command(flatten)]
        change: Change,
        /// Do not wait for them. If a version is waiting already, activate that one
        #[arg(long)]
        now: bool,
    },
    /// List the keys with their versions
    #[command(visible_alias = "ls")]
    List,
    /// Show the versions of a key
    Show {
        /// Name of the key
        name: TransitName,
    },
    /// Encrypt standard input
    Encrypt(Data),
    /// Decrypt the ciphertext on standard input
    Decrypt(Data),
    /// Encrypt each line of standard input, a ciphertext, again with the active version. Refuses while a newer one waits
    Rewrap(Data),
    /// Destroy an older version. What it has encrypted can then no longer be decrypted
    Retire {
        #[command(flatten)]
        change: Change,
        /// The version, or all to remove the key
        #[arg(id = "number", value_name = "VERSION", value_parser = parse_retired)]
        version: Retired,
        /// Do not ask
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Change {
    /// Name of the key
    name: TransitName,
    /// Note for the history and the audit log
    #[arg(long, optional_text())]
    note: String,
}

/// `None`: all versions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retired(Option<u32>);

impl Transit {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let transit = client.transit();
        let shows_versions = matches!(self, Self::Show { .. });
        let name = match self {
            Self::List => return list(session, &transit).await,
            Self::Show { name } => name,
            Self::Encrypt(data) => return data.encrypt(session, &transit).await,
            Self::Decrypt(data) => return data.decrypt(&transit).await,
            Self::Rewrap(data) => return data.rewrap(session, &transit).await,
            Self::Create { change, derived } => {
                if derived {
                    transit.create_derived(&change.name, &change.note).await?
                } else {
                    transit.create(&change.name, &change.note).await?
                }
                change.name
            }
            Self::Rotate { change, now } => rotate(&transit, change, now).await?,
            Self::Retire {
                change,
                version,
                yes,
            } => return retire(session, &client, change, version, yes).await,
        };
        let key = transit.get(&name).await?;
        if let Some(wait) = waiting(&transit, &key).await {
            session.output.warn(wait);
        }
        if session.is_json() {
            session.output.json(&json(&key))
        } else if shows_versions {
            table(session, &[key])
        } else {
            session
                .output
                .line(format_args!("{name} encrypts with version {}", key.active))
        }
    }
}

async fn list(session: &Session, transit: &TransitClient) -> Result<(), CommandError> {
    let keys = transit.list().await?;
    if session.is_json() {
        return session
            .output
            .json(&json!({ "keys": Vec::from_iter(keys.iter().map(json)) }));
    }
    if keys.is_empty() {
        session
            .output
            .info("there is no named key that you may read");
        return Ok(());
    }
    table(session, &keys)
}

fn table(session: &Session, keys: &[KeyVersions]) -> Result<(), CommandError> {
    let rows = keys.iter().flat_map(|key| {
        key.versions.iter().map(|(version, (_, at))| {
            [
                key.name.to_string(),
                version.to_string(),
                state(key, *version).to_owned(),
                time::short(*at),
            ]
        })
    });
    session
        .output
        .rows(["KEY", "VERSION", "STATE", "CREATED (UTC)"], rows.collect())
}

async fn rotate(
    transit: &TransitClient,
    change: Change,
    now: bool,
) -> Result<TransitName, CommandError> {
    let Change { name, note } = change;
    if !now || transit.get(&name).await?.pending().is_none() {
        transit.rotate(&name, &note).await?;
    }
    if now {
        transit.activate(&name, &note).await?;
    }
    let deadline = tokio::time::Instant::now() + ACTIVATION_TIMEOUT;
    while transit.get(&name).await?.pending().is_some() && tokio::time::Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(name)
}

/// Says for whom a version waits, and how to end the wait.
async fn waiting(transit: &TransitClient, key: &KeyVersions) -> Option<String> {
    let (version, written, _) = key.pending()?;
    let name = &key.name;
    let holders = transit.holders(name).await.unwrap_or_default();
    Some(match behind(&holders, written, Holder::delays) {
        Some(Late { names, forget }) => format!(
            "version {version} waits for {names}; start them, remove those that are gone for good with {forget}, or run \
             `kvctl transit rotate {name} --now`"
        ),
        None => format!("version {version} waits for the leader to activate it"),
    })
}

async fn retire(
    session: &Session,
    client: &Client,
    change: Change,
    retired: Retired,
    yes: bool,
) -> Result<(), CommandError> {
    let (Change { name, note }, Retired(version)) = (change, retired);
    let transit = client.transit();
    let (key, holders) = (transit.get(&name).await?, transit.holders(&name).await?);
    let is_older = version.is_some_and(|version| version < key.active);
    if let Some(Late { names, forget }) =
        behind(&holders, key.activated, Holder::may_encrypt_with_older).filter(|_| is_older)
    {
        return Err(CommandError::failed(format!(
            "{names} may still encrypt with an older version than {}; nothing was retired. Start them, or remove those that are \
             gone for good with {forget}",
            key.active
        )));
    }
    for holder in &holders {
        let uses = holder
            .report
            .items
            .iter()
            .filter(|item| ItemKind::Decrypted.matches(*item));
        let uses =
            uses.filter(|item| version.is_none_or(|version| item.digest == version.to_be_bytes()));
        if let Some(day) = uses.map(|item| &item.result).max() {
            session.output.warn(format_args!(
                "{} has decrypted with it on {day}",
                holder.instance
            ));
        }
    }
    let what = version.map_or_else(
        || format!("the key {name}"),
        |version| format!("version {version} of {name}"),
    );
    let backup = announce_backup(session, client, &key, version).await;
    prompt::confirm_unless(
        yes,
        &format!("Destroy {what}? What it has encrypted can then no longer be decrypted."),
    )?;
    match version {
        Some(version) => transit.retire(&name, version, &note).await?,
        None => transit.destroy(&name, &note).await?,
    }
    if session.is_json() {
        session
            .output
            .json(&json!({ "name": name.as_str(), "retired": version, "backup": backup }))
    } else {
        session.output.line(format_args!(
            "{what} is destroyed; older backups may still contain it"
        ))
    }
}

/// Names a backup that has a version, or all of them.
async fn announce_backup(
    session: &Session,
    client: &Client,
    key: &KeyVersions,
    version: Option<u32>,
) -> Option<String> {
    let (prefix, (written, _)) = match version {
        Some(version) => (
            key.name.version_key(version).to_string(),
            key.versions.get(&version)?,
        ),
        None => (key.name.prefix(), key.versions.values().max()?),
    };
    let has_version = |revision: Revision| std::future::ready(revision.get() >= *written);
    undo::announce(session, client, &prefix, has_version).await
}

/// Holders that are behind.
struct Late {
    names: String,
    /// The command that forgets the first of them.
    forget: String,
}

/// The holders that have not reported this revision.
fn behind(
    holders: &[FleetEntry],
    since: u64,
    is_late: fn(&Holder, Version<'_>) -> bool,
) -> Option<Late> {
    let version = Version {
        since,
        ..Version::default()
    };
    let late = holders
        .iter()
        .filter(|entry| is_late(&holder(entry), version));
    let late = Vec::from_iter(late);
    let first = late.first()?;
    let prefix = String::from_utf8_lossy(first.report.subject.prefix());
    let command = forget_command(&prefix, &first.identity, &first.instance);
    let names = late
        .iter()
        .map(|it| format!("{} of {}", it.instance, it.identity));
    Some(Late {
        names: Vec::from_iter(names).join(", "),
        forget: match late.len() {
            1 => format!("`{command}`"),
            _ => format!("commands like `{command}`"),
        },
    })
}

fn state(key: &KeyVersions, version: u32) -> &'static str {
    match version.cmp(&key.active) {
        std::cmp::Ordering::Less => "decrypts",
        std::cmp::Ordering::Equal => "active",
        std::cmp::Ordering::Greater if version < key.latest() => "decrypts",
        std::cmp::Ordering::Greater => "waiting",
    }
}

fn json(key: &KeyVersions) -> Json {
    let versions = key.versions.iter().map(|(version, (_, at))| {
        json!({ "version": version, "state": state(key, *version), "created_at": *at })
    });
    json!({ "name": key.name.as_str(), "active": key.active, "derived": key.is_derived, "versions": Vec::from_iter(versions) })
}

fn parse_retired(text: &str) -> Result<Retired, &'static str> {
    match text {
        "all" => Ok(Retired(None)),
        _ => parse_version(text)
            .map(Some)
            .map(Retired)
            .ok_or("use a number from 1, or all"),
    }
}

const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
