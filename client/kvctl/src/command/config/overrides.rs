//! `override`: emergency overrides, signed without a server.

mod show;
mod sign;

use std::{
    io::{self, Read as _},
    path::Path,
    process::ExitCode,
};

use clap::Subcommand;
use holdfast_client::{Override, guarded_fs};
use serde::Serialize;

use crate::{
    convert::time::{self, from_system_time},
    error::CommandError,
    session::Session,
};

/// Sign and inspect emergency overrides: signed files that replace settings of a service for a limited time
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct Overrides {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Sign(sign::Sign),
    Show(show::Show),
    /// List the instances that report an override in use
    List,
}

impl Overrides {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        match self.action {
            Action::Sign(command) => command.run(session).await,
            Action::Show(command) => command.run(session),
            Action::List => list(session).await.map(|()| ExitCode::SUCCESS),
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
            signed_at: time::rfc3339(from_system_time(read.signed())),
            expires_at: time::rfc3339(from_system_time(read.expires())),
            reason: read.reason(),
            fields: read.fields(),
        }
    }
}

/// Reads a file, or standard input if the path is `-`.
fn read(path: &Path) -> Result<String, CommandError> {
    let text = if path.as_os_str() == "-" {
        let mut text = String::new();
        io::stdin().lock().read_to_string(&mut text).map(|_| text)
    } else {
        guarded_fs::read_to_string(path)
    };
    text.map_err(|error| CommandError::usage(format!("could not read {}: {error}", path.display())))
}
