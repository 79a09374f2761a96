//! `audit`: shows and verifies the audit log.

pub(crate) mod report;
pub(crate) mod tail;
pub(crate) mod verify;

use std::process::ExitCode;

use clap::Subcommand;

use crate::{error::CommandError, session::Session};

/// Show, search or verify the audit log: opened and changed secrets, and administrative actions
#[derive(Debug, Subcommand)]
pub(crate) enum Audit {
    #[command(visible_aliases = ["list", "show"])]
    Tail(tail::Tail),
    Report(report::Report),
    Verify(verify::Verify),
}

impl Audit {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        match self {
            Self::Tail(tail) => tail.run(session).await.map(|()| ExitCode::SUCCESS),
            Self::Report(report) => report.run(session).await.map(|()| ExitCode::SUCCESS),
            Self::Verify(verify) => verify.run(session).await,
        }
    }
}
