//! `app`: puts an existing service on several nodes, with its files unchanged. See [`holdfast_app`].

mod add;
mod agent_settings;
mod arrival;
mod attach;
mod certificate;
#[cfg(unix)]
mod confinement;
mod detach;
pub(crate) mod diff;
mod discard;
#[cfg(unix)]
mod drop_in;
mod edit;
mod export;
#[cfg(unix)]
mod inspection;
mod known_units;
mod local_path;
mod machine;
mod options;
mod publication;
mod push;
mod redefinition;
pub(crate) mod revert;
mod role;
mod rollback;
mod set;
pub(crate) mod status;
#[cfg(unix)]
mod systemd;
#[cfg_attr(windows, path = "app/windows_services.rs")]
mod units;

use clap::Subcommand;
use holdfast_app::{App, AppName};

use super::{Running, boxed};
use crate::{convert::arguments::ArgExt as _, error::CommandError, session::Session};

/// Keep the files of an existing service the same on several nodes, with a certificate and failover if you like
#[derive(Debug, clap::Args)]
pub(crate) struct AppCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Add(add::Add),
    Set(set::Set),
    Attach(attach::Attach),
    Token(attach::Token),
    /// Show all apps
    #[command(visible_alias = "ls")]
    List,
    #[command(visible_alias = "show")]
    Status(status::Status),
    Diff(diff::Diff),
    Push(push::Push),
    Discard(discard::Discard),
    Edit(edit::Edit),
    History(status::History),
    Rollback(rollback::Rollback),
    Export(export::Export),
    Detach(detach::Detach),
    Remove(detach::Remove),
}

impl AppCommand {
    pub(super) fn run(self, session: &Session) -> Running<'_> {
        match self.action {
            Action::Add(command) => boxed(command.run(session)),
            Action::Set(command) => boxed(command.run(session)),
            Action::Attach(command) => boxed(command.run(session)),
            Action::Token(command) => boxed(command.run(session)),
            Action::List => boxed(status::list(session)),
            Action::Status(command) => boxed(command.run(session)),
            Action::Diff(command) => boxed(command.run(session)),
            Action::Push(command) => boxed(command.run(session)),
            Action::Discard(command) => boxed(command.run(session)),
            Action::Edit(command) => boxed(command.run(session)),
            Action::History(command) => boxed(command.run(session)),
            Action::Rollback(command) => boxed(command.run(session)),
            Action::Export(command) => boxed(command.run(session)),
            Action::Detach(command) => boxed(command.run(session)),
            Action::Remove(command) => boxed(command.run(session)),
        }
    }
}

/// Names the app of a command.
#[derive(Debug, clap::Args)]
struct Named {
    /// Name of the app
    name: AppName,

    /// Reason for the audit log, if the command reads files of the app
    #[arg(long, optional_text())]
    reason: String,
}

impl Named {
    async fn connect(&self, session: &Session) -> Result<App, CommandError> {
        Ok(App::new(
            &session.connect().await?,
            &self.name,
            &self.reason,
        ))
    }
}
