//! `schema`: what services expect of their configuration.

mod check;
mod publish;
mod show;

use std::process::ExitCode;

use clap::Subcommand;

use crate::{error::CommandError, session::Session};

/// Show what services expect of their settings, and check files against that
///
/// Services publish schemas themselves. A change that a running service does not accept is refused.
#[derive(Debug, Subcommand)]
pub(crate) enum Schema {
    #[command(visible_alias = "list")]
    Show(show::Show),
    Check(check::Check),
    Publish(publish::Publish),
}

impl Schema {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        match self {
            Self::Show(command) => command.run(session).await.map(|()| ExitCode::SUCCESS),
            Self::Check(command) => command.run(session).await,
            Self::Publish(command) => command.run(session).await.map(|()| ExitCode::SUCCESS),
        }
    }
}
