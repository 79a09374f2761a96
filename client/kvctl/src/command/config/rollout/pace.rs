//! The options of a new rollout, and `--follow`.

use std::time::Duration;

use holdfast_client::{Client, ReadError, Rollout, RolloutState, RolloutStep};

use super::status;
use crate::{convert::duration, error::CommandError, session::Session};

/// How fast a rollout proceeds.
#[derive(Debug, clap::Args)]
pub(crate) struct Pace {
    /// How many instances use the new values: numbers and shares, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "1,25%,100%")]
    pub(crate) steps: Vec<RolloutStep>,

    /// How long the instances of a step must work with them before the next one begins
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_nonzero, default_value = "5m")]
    pub(crate) wait: Duration,

    /// Show the progress until the rollout ends. Exits with 1 if it is reverted
    #[arg(long)]
    pub(crate) follow: bool,
}

/// Shows the steps of a rollout that has just begun, also across failovers, and fails unless it finishes.
pub(crate) async fn follow(
    session: &Session,
    client: &Client,
    prefix: &str,
) -> Result<(), CommandError> {
    let ended = until_ended(session, client, prefix).await?;
    if session.is_json() {
        session.output.json(&status::to_json(&ended))?;
    }
    if ended.state != RolloutState::Finished {
        return Err(CommandError::failed(format!(
            "the rollout for {prefix} was reverted: {}",
            ended.reason
        )));
    }
    session
        .output
        .info(format_args!("the rollout for {prefix} is finished"));
    Ok(())
}

/// Shows the steps, and returns the rollout when it has finished or was reverted.
pub(crate) async fn until_ended(
    session: &Session,
    client: &Client,
    prefix: &str,
) -> Result<Rollout, CommandError> {
    let (mut shown, mut keys) = (String::new(), None);
    loop {
        match client.rollouts().list(prefix).await {
            Ok(all) => {
                let rollout = all.into_iter().find(|rollout| rollout.prefix == prefix);
                let is_same = |rollout: &Rollout| {
                    *keys.get_or_insert_with(|| rollout.keys.clone()) == rollout.keys
                };
                let Some(rollout) = rollout.filter(is_same) else {
                    return Err(CommandError::failed(format!(
                        "the rollout for {prefix} has ended and its record is gone; `kvctl history` shows its keys"
                    )));
                };
                if !rollout.state.is_active() {
                    return Ok(rollout);
                }
                let progress = format!("{}: {}", rollout.state.as_str(), status::step(&rollout));
                if rollout.step > 0 && progress != shown {
                    session.output.info(&progress);
                    shown = progress;
                }
            }
            Err(error @ ReadError::Unreachable { .. }) => {
                session.output.warn(format_args!("still waiting: {error}"))
            }
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
