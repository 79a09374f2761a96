//! `fleet`: which services and agents use which revision, and why some do not use the newest.

mod forget;
pub(in crate::command) mod show;

use std::process::ExitCode;

use clap::Subcommand;
use holdfast_client::{Client, FleetEntry, Standing};
use serde_json::json;

use crate::{convert::arguments::consistency, error::CommandError, session::Session};

/// Show which revision of their configuration services use, and why some do not use the newest
///
/// Problems are listed first. Services report every minute; one that has not reported for three minutes is
/// stale. Reports are kept for 30 days.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Fleet {
    #[command(subcommand)]
    action: Option<Action>,

    /// Show only configurations and sets of files with this prefix [default: all]
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,

    /// Exit with 1 unless there are reports and all of them show the newest revision, without overrides and
    /// problems
    #[arg(long)]
    check: bool,

    /// Read from the connected node, which may be outdated; works without a quorum
    #[arg(long)]
    local: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    Forget(forget::Forget),
    /// Accept the cluster's state after all nodes have returned to snapshots
    ///
    /// Services and agents that know the lost history keep their values until then. Afterwards they replace them with the
    /// cluster's, so first write again what they must not lose.
    AcceptRevert,
}

impl Fleet {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let client = session.connect().await?;
        if let Some(action) = self.action {
            match action {
                Action::Forget(forget) => forget.run(session, &client).await?,
                Action::AcceptRevert => accept_revert(session, &client).await?,
            }
            return Ok(ExitCode::SUCCESS);
        }
        let fleet = client.fleet();
        let fleet = fleet
            .list_with(self.prefix.clone(), consistency(self.local))
            .await?;
        show::show(session, &self.prefix, &fleet)?;
        let is_current = |entry: &FleetEntry| entry.standing() == Standing::Applied;
        let all_current = !fleet.entries.is_empty() && fleet.entries.iter().all(is_current);
        Ok(match self.check && !all_current {
            true => ExitCode::FAILURE,
            false => ExitCode::SUCCESS,
        })
    }
}

async fn accept_revert(session: &Session, client: &Client) -> Result<(), CommandError> {
    let revision = client.fleet().accept_revert().await?.get();
    if session.is_json() {
        return session.output.json(&json!({ "revision": revision }));
    }
    session.output.info(format_args!(
        "accepted at revision {revision}; services and agents follow within seconds, see `kvctl fleet`"
    ));
    Ok(())
}
