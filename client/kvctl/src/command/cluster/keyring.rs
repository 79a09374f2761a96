//! `keyring`: the keys that encrypt secrets, the members that hold them, and their recovery.

mod init_recovery;
mod progress;
mod recovery_secret;
mod rotate;
mod shares;
mod status;
mod verify_recovery;

use clap::Subcommand;

use crate::{error::CommandError, session::Session};

/// Manage the keys that encrypt secrets, and their recovery key
#[derive(Debug, Subcommand)]
pub(crate) enum Keyring {
    InitRecovery(init_recovery::InitRecovery),
    VerifyRecovery(verify_recovery::VerifyRecovery),
    #[command(visible_aliases = ["list", "show"])]
    Status(status::Status),
    Rotate(rotate::Rotate),
}

impl Keyring {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        match self {
            Self::InitRecovery(command) => command.run(session).await,
            Self::VerifyRecovery(command) => command.run(session).await,
            Self::Status(command) => command.run(session).await,
            Self::Rotate(command) => command.run(session).await,
        }
    }
}
