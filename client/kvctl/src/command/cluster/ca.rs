//! `ca`: the cluster CA, which issues the certificates of nodes and clients.

mod replace;
pub(super) mod rotation;
mod show;

use clap::Subcommand;

use crate::{error::CommandError, session::Session};

/// Show and replace the CA that issues the certificates of nodes and clients
#[derive(Debug, Subcommand)]
pub(crate) enum Ca {
    #[command(visible_alias = "list")]
    Show(show::Show),
    Replace(replace::Replace),
}

impl Ca {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        match self {
            Self::Show(command) => command.run(session).await,
            Self::Replace(command) => command.run(session).await,
        }
    }
}
