//! `audit`: shows and verifies the audit log.

pub(crate) mod report;
pub(crate) mod tail;
pub(crate) mod verify;

use std::process::ExitCode;

use clap::Subcommand;

use crate::{error::CommandError, session::Session};

/// Show, search or verify the audit log: opened and changed secrets, and administrative actions
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Audit {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    #[command(visible_aliases = ["list", "show"])]
    Tail(tail::Tail),
    Report(report::Report),
    Verify(verify::Verify),
}

impl Audit {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        match self.action {
            Action::Tail(tail) => tail.run(session).await.map(|()| ExitCode::SUCCESS),
            Action::Report(report) => report.run(session).await.map(|()| ExitCode::SUCCESS),
            Action::Verify(verify) => verify.run(session).await,
        }
    }
}
