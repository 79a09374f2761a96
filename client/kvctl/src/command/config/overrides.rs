//! `override`: emergency overrides, signed without a server.

mod show;
mod sign;

use std::process::ExitCode;

use clap::Subcommand;
use holdfast_client::{Override, Timestamp};
use serde::Serialize;

use crate::{error::CommandError, session::Session};

/// Sign and inspect emergency overrides: signed files that replace settings of a service for a limited time
#[derive(Debug, Subcommand)]
pub(crate) enum Overrides {
    Sign(sign::Sign),
    Show(show::Show),
    /// List the instances that report an override in use
    List,
}

impl Overrides {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        match self {
            Self::Sign(command) => command.run(session).await,
            Self::Show(command) => command.run(session),
            Self::List => list(session).await.map(|()| ExitCode::SUCCESS),
        }
    }
}

async fn list(session: &Session) -> Result<(), CommandError> {
    let mut fleet = session.connect().await?.fleet().list("").await?;
    fleet
        .entries
        .retain(|entry| entry.report.override_in_use.is_some());
    if fleet.entries.is_empty() && !session.is_json() {
        session.output.info("no instance reports an override");
        return Ok(());
    }
    super::fleet::show::show(session, "", &fleet)
}

/// Everything except the values.
#[derive(Serialize)]
struct OverrideView<'a> {
    prefix: &'a str,
    signer: &'a str,
    signed_at: String,
    expires_at: String,
    reason: &'a str,
    fields: Vec<String>,
}

impl<'a> OverrideView<'a> {
    fn new(read: &'a Override) -> Self {
        Self {
            prefix: read.prefix(),
            signer: read.signer(),
            signed_at: Timestamp::from(read.signed()).to_string(),
            expires_at: Timestamp::from(read.expires()).to_string(),
            reason: read.reason(),
            fields: read.fields(),
        }
    }
}
