//! `rollout`: gives new values to a few instances of a service first.

pub(crate) mod pace;
pub(crate) mod start;
pub(crate) mod status;

use clap::Subcommand;
use holdfast_client::RolloutError;

use crate::{
    convert::prefix::{self, PrefixArgument},
    error::CommandError,
    session::Session,
};

/// Give new values to a few instances of a service first, and return to the old ones if there is a problem
///
/// The rollout continues as long as the instances report that they use the new values and are healthy. It is reverted as
/// soon as one rejects them, becomes unhealthy or stops reporting.
#[derive(Debug, Subcommand)]
pub(crate) enum Rollout {
    Start(start::Start),
    #[command(visible_aliases = ["list", "show"])]
    Status(status::Status),
    /// Begin no further step. Problems still revert the rollout
    Pause(Named),
    /// Continue after `pause`
    Resume(Named),
    /// Return all instances to the old values at once
    Revert(Named),
}

#[derive(Debug, clap::Args)]
#[command(mut_arg("prefix", prefix::required("Prefix of the rollout")))]
pub(crate) struct Named {
    #[command(flatten)]
    prefix: PrefixArgument,
}

impl Rollout {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let (prefix, done) = match self {
            Self::Start(command) => return command.run(session, &client).await,
            Self::Status(command) => return command.run(session, &client).await,
            Self::Pause(Named { prefix }) => {
                client.rollouts().pause(prefix.as_str()).await?;
                (prefix, "paused")
            }
            Self::Resume(Named { prefix }) => {
                client.rollouts().resume(prefix.as_str()).await?;
                (prefix, "continued")
            }
            Self::Revert(Named { prefix }) => {
                let reason = "reverted by an operator";
                client.rollouts().revert(prefix.as_str(), reason).await?;
                (prefix, "reverted")
            }
        };
        if session.is_json() {
            return status::show_one(session, &client, prefix.as_str()).await;
        }
        session.output.info(format_args!(
            "the rollout for {} was {done}",
            prefix.as_str()
        ));
        Ok(())
    }
}

impl From<RolloutError> for CommandError {
    fn from(error: RolloutError) -> Self {
        match error {
            RolloutError::Read(error) => error.into(),
            RolloutError::Write(error) => error.into(),
            RolloutError::Invalid(_) => Self::usage(error.to_string()),
            other => Self::failed(other.to_string()),
        }
    }
}
