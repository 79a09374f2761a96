//! `alert`: who is notified of findings, and when.

mod rule;
mod set;
mod silence;

use std::process::ExitCode;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use holdfast_client::{AlertError, AlertsClient, ReceiverName};
use serde_json::json;

use crate::{
    convert::{arguments::only_named, time},
    error::CommandError,
    session::Session,
};

/// Notify people of findings by webhook, chat, e-mail or a command
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Alert {
    /// Add a receiver that does not exist yet
    Create(set::Set),
    Set(set::Set),
    Rule(rule::Rule),
    Silence(silence::Silence),
    /// List the receivers with their rules and last deliveries
    #[command(visible_alias = "show")]
    List {
        /// Only this receiver [default: all]
        name: Option<String>,
    },
    /// Send a test notification from each node; exits with 1 unless all are delivered
    Test {
        /// Name of the receiver [default: all]
        name: Option<ReceiverName>,
    },
    /// Remove a receiver and its rule
    Remove {
        /// Name of the receiver
        name: ReceiverName,
    },
}

impl Alert {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        match self {
            Self::Create(set) => set.create(session).await?,
            Self::Set(set) => set.run(session).await?,
            Self::Rule(rule) => rule.run(session).await?,
            Self::Silence(silence) => silence.run(session).await?,
            Self::List { name } => list(session, name.as_deref()).await?,
            Self::Test { name } => return test(session, name).await,
            Self::Remove { name } => {
                session.connect().await?.alerts().remove(&name).await?;
                done(session, &name, "was removed")?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

async fn list(session: &Session, name: Option<&str>) -> Result<(), CommandError> {
    let receivers = session.connect().await?.alerts().list().await?;
    let receivers = only_named("alert", receivers, name, |one| &one.name)?;
    if session.is_json() {
        let each = receivers.iter().map(|receiver| {
            json!({
                "name": receiver.name,
                "destination": receiver.destination,
                "secret": receiver.is_secret,
                "rule": receiver.rule,
                "delivered_at": receiver.delivered_at,
                "problem": receiver.problem,
                "silenced_until": receiver.silenced_until,
            })
        });
        return session
            .output
            .json(&json!({ "receivers": each.collect::<Vec<_>>() }));
    }
    if receivers.is_empty() {
        session.output.info(NO_RECEIVERS);
        return Ok(());
    }
    let rows = receivers.into_iter().map(|receiver| {
        let mut rule = rule::describe(&receiver.rule);
        if let Some(until) = receiver.silenced_until {
            rule += &format!("; silenced until {} UTC", time::short(until));
        }
        [
            receiver.name,
            receiver.destination,
            rule,
            receiver.delivered_at.map(time::short).unwrap_or_default(),
            receiver.problem.unwrap_or_default(),
        ]
    });
    session.output.rows(
        ["NAME", "DESTINATION", "RULE", "DELIVERED (UTC)", "PROBLEM"],
        rows.collect(),
    )
}

async fn test(session: &Session, name: Option<ReceiverName>) -> Result<ExitCode, CommandError> {
    let alerts = session.connect().await?.alerts();
    let mut results = Vec::new();
    for name in named_or_all(&alerts, name).await? {
        let deliveries = alerts.test(&name).await?.into_iter();
        results
            .extend(deliveries.map(|delivery| (name.to_string(), delivery.node, delivery.problem)));
    }
    let has_failed = results.iter().any(|(.., problem)| problem.is_some());
    let results = results.into_iter();
    if session.is_json() {
        let each = results
            .map(|(name, node, problem)| json!({ "name": name, "node": node, "problem": problem }));
        session
            .output
            .json(&json!({ "deliveries": each.collect::<Vec<_>>() }))?;
    } else {
        let rows = results
            .map(|(name, node, problem)| [name, node, problem.unwrap_or("delivered".to_owned())]);
        session
            .output
            .rows(["RECEIVER", "FROM", "RESULT"], rows.collect())?;
    }
    Ok(ExitCode::from(u8::from(has_failed)))
}

async fn named_or_all(
    alerts: &AlertsClient,
    name: Option<ReceiverName>,
) -> Result<Vec<ReceiverName>, CommandError> {
    if let Some(name) = name {
        return Ok(vec![name]);
    }
    let receivers = alerts.list().await?;
    if receivers.is_empty() {
        return Err(CommandError::failed(NO_RECEIVERS));
    }
    Ok(receivers.iter().flat_map(|one| one.name.parse()).collect())
}

fn done(session: &Session, name: &ReceiverName, result: &str) -> Result<(), CommandError> {
    if session.is_json() {
        session.output.json(&json!({ "name": name.to_string() }))
    } else {
        session.output.line(format_args!("{name} {result}"))
    }
}

/// Accepts the names of `values`.
fn one_of<T: Copy + Send + Sync>(
    values: &'static [T],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(values.iter().copied().map(name)).map(move |chosen| {
        let mut values = values.iter().copied();
        values
            .find(|value| name(*value) == chosen)
            .expect("clap accepts only these names")
    })
}

impl From<AlertError> for CommandError {
    fn from(error: AlertError) -> Self {
        match error {
            AlertError::Write(error) => error.into(),
            AlertError::Invalid(why) => Self::usage(format!("{why}; nothing was changed")),
            AlertError::Missing(_) => Self::failed(format!("{error}; see `kvctl alert list`")),
            other => Self::failed(other.to_string()),
        }
    }
}

const NO_RECEIVERS: &str = "there are no receivers; add one with `kvctl alert set`";
