//! `rollout status`.

use holdfast_client::{Client, Rollout, formats::import_prefix};
use serde_json::{Value as Json, json};

use crate::{
    convert::{
        prefix::{self, PrefixArgument},
        text::count,
    },
    error::CommandError,
    session::Session,
};

/// Show how far rollouts are, and why they were reverted
#[derive(Debug, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::optional("Only the rollout for this prefix [default: the latest one of each prefix]")
))]
pub(crate) struct Status {
    #[command(flatten)]
    prefix: PrefixArgument,
}

impl Status {
    pub(super) async fn run(self, session: &Session, client: &Client) -> Result<(), CommandError> {
        if session.is_json()
            && let Some(prefix) = self.prefix.given()
        {
            return show_one(session, client, prefix).await;
        }
        let prefix = import_prefix(self.prefix.as_str());
        let rollouts = client
            .rollouts()
            .list(&prefix)
            .await
            .map_err(|error| prefix::advise(error, &prefix))?;
        if session.is_json() {
            let all = rollouts.iter().map(to_json);
            return session.output.json(&Json::Array(all.collect()));
        }
        if rollouts.is_empty() {
            session.output.info("there are no rollouts");
            return Ok(());
        }
        let rows = rollouts.iter().map(|rollout| {
            [
                rollout.prefix.clone(),
                rollout.state.as_str().to_owned(),
                step(rollout),
                count(rollout.instances.len() as u64, "instance"),
                rollout.reason.clone(),
            ]
        });
        let headings = ["PREFIX", "STATE", "STEP", "NEW VALUES", "REASON"];
        session.output.rows(headings, rows.collect())
    }
}

/// The present step: `25% (2 of 3)`.
pub(crate) fn step(rollout: &Rollout) -> String {
    match rollout.steps.get(rollout.step.wrapping_sub(1)) {
        Some(step) => format!("{step} ({} of {})", rollout.step, rollout.steps.len()),
        None => "starts".to_owned(),
    }
}

/// Writes one rollout as JSON.
pub(super) async fn show_one(
    session: &Session,
    client: &Client,
    prefix: &str,
) -> Result<(), CommandError> {
    let prefix = import_prefix(prefix);
    let mut rollouts = client.rollouts().list(&prefix).await?.into_iter();
    match rollouts.find(|rollout| rollout.prefix == prefix) {
        Some(rollout) => session.output.json(&to_json(&rollout)),
        None => Err(CommandError::failed(format!(
            "there was no rollout for {prefix}"
        ))),
    }
}

pub(super) fn to_json(rollout: &Rollout) -> Json {
    json!({
        "prefix": rollout.prefix,
        "state": rollout.state.as_str(),
        "step": rollout.step,
        "steps": rollout.steps.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "wait_ms": rollout.wait_ms,
        "instances": rollout.instances,
        "keys": rollout.keys.keys().collect::<Vec<_>>(),
        "reason": rollout.reason,
        "note": rollout.note,
    })
}
