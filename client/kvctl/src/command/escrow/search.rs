//! Finds the one key that a help desk means, and the others that could fit.

use std::collections::BTreeSet;

use holdfast_client::{
    Client, ReadError,
    escrow::{Deposit, DepositState, EscrowClient, ProblemKind},
};

use crate::{
    convert::text::{count, escape},
    error::CommandError,
};

/// The result of a search.
pub(crate) struct Search {
    text: String,
    pub(crate) deposits: Vec<Deposit>,
    /// Whether a single node has answered.
    pub(crate) is_local: bool,
}

impl Search {
    /// By a part of a name or of an id.
    pub(crate) async fn run(client: &Client, text: &str, local: bool) -> Result<Self, ReadError> {
        Self::ask(client, text, local, false).await
    }

    /// The keys of exactly this machine, which the node need not search for.
    pub(crate) async fn for_machine(
        client: &Client,
        machine: &str,
        local: bool,
    ) -> Result<Self, ReadError> {
        Self::ask(client, machine, local, true).await
    }

    /// A locked-out user cannot wait for a majority, so one node is enough.
    async fn ask(
        client: &Client,
        text: &str,
        local: bool,
        is_exact: bool,
    ) -> Result<Self, ReadError> {
        let current = if local {
            None
        } else {
            match find(client.escrow(), text, is_exact).await {
                Err(ReadError::Unreachable { .. }) => None,
                found => Some(found?),
            }
        };
        Ok(Self {
            text: text.trim().to_owned(),
            is_local: current.is_none(),
            deposits: match current {
                Some(deposits) => deposits,
                None => find(client.escrow().local(), text, is_exact).await?,
            },
        })
    }

    /// The one key that is meant.
    pub(crate) fn choose(&self) -> Result<&Deposit, CommandError> {
        let mut meant = self.meant()?;
        if meant.iter().any(|one| one.is_in_use()) {
            meant.retain(|one| one.is_in_use());
            // Among the copies of a machine: the one with this host name, or else the one that was heard last.
            let is_copy = |one: &&Deposit| one.name == meant[0].name && !one.name.is_empty();
            if meant.iter().all(is_copy) && meant[0].is_of(&self.text) {
                let rank =
                    |one: &&Deposit| (one.host.eq_ignore_ascii_case(&self.text), one.confirmed);
                meant = Vec::from_iter(meant.into_iter().max_by_key(rank));
            }
        }
        match meant[..] {
            [chosen] => Ok(chosen),
            _ => Err(CommandError::failed(format!(
                "{} match {}; nothing was opened, choose one by its id (`kvctl escrow find`) or with --name",
                count(meant.len() as u64, "key"),
                self.text
            ))),
        }
    }

    /// The keys that are meant and in use. There is at least one.
    pub(super) fn in_use(&self) -> Result<Vec<&Deposit>, CommandError> {
        let mut meant = self.meant()?;
        meant.retain(|one| one.is_in_use());
        if meant.is_empty() {
            Err(CommandError::failed(format!(
                "{} matches no key that is in use; nothing was changed, see `kvctl escrow find`",
                self.text
            )))
        } else {
            Ok(meant)
        }
    }

    /// The keys of the one machine with this name, or with this id. A part of a name is not enough: a reveal cannot be taken back.
    fn meant(&self) -> Result<Vec<&Deposit>, CommandError> {
        let text = &self.text;
        // A shorter one may be the name of a machine that has no key.
        let is_long = text.chars().filter(char::is_ascii_alphanumeric).count() >= MIN_ID;
        let has_id = |one: &Deposit| one.has_id(text) && (is_long || one.id.len() == text.len());
        let meant = self.deposits.iter();
        let mut meant = Vec::from_iter(meant.filter(|one| one.is_of(text) || has_id(one)));
        // A former host name counts only if no machine has that name now.
        let has_name = |one: &&&Deposit| {
            [&one.machine, &one.host]
                .iter()
                .any(|name| name.eq_ignore_ascii_case(text))
        };
        let current = BTreeSet::from_iter(meant.iter().filter(has_name).map(|one| &one.machine));
        meant.retain(|one| current.is_empty() || current.contains(&one.machine));
        let machines = BTreeSet::from_iter(meant.iter().map(|one| &one.machine[..]));
        Err(CommandError::failed(match machines.len() {
            1 => return Ok(meant),
            0 if self.deposits.is_empty() => {
                format!("no machine and no id matches {text}; nothing was opened or changed")
            }
            0 => format!(
                "{text} is only a part of a name, or less than {MIN_ID} characters of an id; nothing was opened or changed, \
                 see `kvctl escrow find`"
            ),
            _ => format!(
                "{text} matches the machines {}; nothing was opened or changed, choose a key by its id (`kvctl escrow find`)",
                Vec::from_iter(machines).join(" and ")
            ),
        }))
    }

    /// The keys of a deposit's machine, as far as the caller may list them.
    pub(crate) async fn of_machine(&self, client: &Client, deposit: &Deposit) -> Vec<Deposit> {
        let escrow = if self.is_local {
            client.escrow().local()
        } else {
            client.escrow()
        };
        let found = escrow.of_machine(&deposit.machine).await;
        found.map_or_else(|_| self.deposits.clone(), |(deposits, _)| deposits)
    }
}

async fn find(escrow: EscrowClient, text: &str, is_exact: bool) -> Result<Vec<Deposit>, ReadError> {
    if is_exact {
        Ok(escrow.of_machine(text).await?.0)
    } else {
        escrow.find(text).await
    }
}

/// The other keys that could fit where this one is asked for, and why. `all` are newest first.
pub(crate) fn others<'a>(chosen: &Deposit, all: &'a [Deposit]) -> Vec<(&'a Deposit, String)> {
    let same = all.iter().filter(|one| {
        one.machine == chosen.machine && one.name == chosen.name && one.key != chosen.key
    });
    let (replaced, current): (Vec<_>, _) =
        same.partition(|one| one.state == DepositState::Replaced);
    let explain = |one: &'a Deposit| {
        let why = match one.state {
            DepositState::Replaced => "an earlier key, for an old copy of the disk".to_owned(),
            DepositState::Unconfirmed => "deposited, and not confirmed".to_owned(),
            _ if one.host.is_empty() => "in use".to_owned(),
            _ => format!("in use on {}", escape(&one.host)),
        };
        (one, why)
    };
    let latest = replaced.into_iter().take(MAX_REPLACED);
    current.into_iter().chain(latest).map(explain).collect()
}

/// Why a key may not work, for the person who reveals it.
pub(crate) fn doubt(deposit: &Deposit) -> Option<String> {
    let causes = deposit.doubts.iter().map(|kind| match kind {
        ProblemKind::Contradicted => "the machine has not found it on its disk",
        ProblemKind::Waiting | ProblemKind::Refused => "the machine may have been installed again",
        ProblemKind::Cloned => "there are several copies of the machine",
        ProblemKind::Replacing => "the machine was replacing it",
        ProblemKind::Unheard => "the machine may have a key that the cluster does not know",
        ProblemKind::Silent => "the machine has not confirmed it for 30 days",
        _ => "the machine cannot check or replace it",
    });
    let causes = Vec::from_iter(causes).join("; ");
    (!causes.is_empty()).then(|| format!("this key may not work: {causes}"))
}

pub(crate) const WITHOUT_MAJORITY: &str =
    "the cluster has no majority; this is the state of a single node, which may be outdated";
const MIN_ID: usize = 8;
const MAX_REPLACED: usize = 2;
