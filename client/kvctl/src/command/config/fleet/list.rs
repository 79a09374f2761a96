//! `fleet list`: the reports below a prefix or the readers of a key, and the wait until all are up to date.

use std::{process::ExitCode, time::Duration};

use holdfast_client::{
    Fleet, FleetClient, FleetEntry, ReadError, Standing,
    admin::{KeyReaders, Presence},
};
use tokio::time::{Instant, sleep};

use super::{readers, show};
use crate::{
    convert::{
        arguments::consistency,
        duration,
        prefix::{self, PrefixArgument},
    },
    error::CommandError,
    session::Session,
};

#[derive(Debug, Default, PartialEq, clap::Args)]
#[command(mut_arg(
    "prefix",
    prefix::optional(
        "Show only settings and sets of files with this prefix, or the readers of this key [default: all]"
    )
))]
pub(super) struct List {
    #[command(flatten)]
    prefix: PrefixArgument,

    /// Exit with 1 unless there are reports and all of them show the newest revision as loaded, without
    /// overrides and problems; for a key: unless it has readers and all have loaded its value
    #[arg(long)]
    check: bool,

    /// Repeat --check until it passes, for at most this long
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    wait: Option<Duration>,

    /// Read from the connected node, which may be outdated; works without a quorum
    #[arg(long)]
    local: bool,
}

enum Found {
    Reports(Fleet),
    Readers(KeyReaders),
}

impl List {
    pub(super) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let fleet = session.connect().await?.fleet();
        let (began, wait) = (Instant::now(), self.wait.unwrap_or_default());
        let found = loop {
            let found = self.look(&fleet).await;
            let may_change = match &found {
                Ok(found) => !found.is_current(),
                Err(error) => matches!(error, ReadError::Unreachable { .. }),
            };
            let remaining = wait.saturating_sub(began.elapsed());
            if !may_change || remaining.is_zero() {
                break found?;
            }
            sleep(remaining.min(POLL_INTERVAL)).await;
        };
        match &found {
            Found::Reports(fleet) => show::show(session, self.prefix.beginning(), fleet)?,
            Found::Readers(all) => readers::show(session, self.prefix.as_str(), all)?,
        }
        let is_check = self.check || self.wait.is_some();
        Ok(if is_check && !found.is_current() {
            ExitCode::FAILURE
        } else {
            ExitCode::SUCCESS
        })
    }

    async fn look(&self, fleet: &FleetClient) -> Result<Found, ReadError> {
        let consistency = consistency(self.local);
        if let Some(key) = self.prefix.keys().key()
            && let Some(readers) = fleet.readers(key, consistency).await?
        {
            return Ok(Found::Readers(readers));
        }
        let prefix = self.prefix.beginning().to_owned();
        Ok(Found::Reports(fleet.list_with(prefix, consistency).await?))
    }
}

impl Found {
    /// Without any report, nothing is known.
    fn is_current(&self) -> bool {
        match self {
            Self::Reports(fleet) => {
                let is_applied = |entry: &FleetEntry| entry.standing() == Standing::Applied;
                !fleet.entries.is_empty() && fleet.entries.iter().all(is_applied)
            }
            Self::Readers(all) => {
                let readers = || all.readers.iter().map(|one| &one.reader);
                readers().any(|reader| reader.presence != Presence::Revoked)
                    && !readers().any(|reader| reader.is_awaited())
            }
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
