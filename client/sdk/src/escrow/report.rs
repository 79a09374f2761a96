//! Machines whose deposits need attention.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use holdfast_model::escrow::FOLDER;
use holdfast_proto::v1;

use super::{Deposit, DepositState, EscrowClient, deposit::is_same_purpose};
use crate::ReadError;

/// What is wrong with a machine's deposits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EscrowProblem {
    /// The name of its identity.
    pub machine: String,
    /// What is wrong.
    pub kind: ProblemKind,
    /// The deposit concerned; `None` if the machine has none.
    pub deposit: Option<Deposit>,
}

/// Kinds of problems, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ProblemKind {
    /// The machine may deposit a key, and has none in use.
    Missing,
    /// A key was revealed and has not been replaced.
    Revealed,
    /// The key in use is too old.
    Old,
}

impl ProblemKind {
    /// Its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Revealed => "revealed",
            Self::Old => "old",
        }
    }
}

impl EscrowClient {
    /// Lists the problems of all machines that are not revoked, by kind and name. Needs `list` on `escrow/`.
    pub async fn report(&self, max_age: Duration) -> Result<Vec<EscrowProblem>, ReadError> {
        let response = self.client.call(self.client.read_call(), |attempt| {
            let request = attempt.request(v1::DepositorsRequest {});
            async move { attempt.access().depositors(request).await }
        });
        let machines = response.await?.message;
        let (mut deposits, _) = self.read(vec![FOLDER.into()]).await?;
        let revoked = BTreeSet::from_iter(machines.revoked);
        deposits
            .retain(|one| one.state != DepositState::Replaced && !revoked.contains(&one.machine));
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let oldest_ms = now.saturating_sub(max_age).as_millis() as u64;

        let (mut without, mut problems) = (BTreeSet::from_iter(machines.names), Vec::new());
        for versions in deposits.chunk_by(is_same_purpose) {
            without.remove(&versions[0].machine);
            let active = versions
                .iter()
                .find(|one| one.state == DepositState::Active);
            let revealed = versions.iter().find(|one| one.revealed.is_some());
            let found = [
                (
                    ProblemKind::Missing,
                    versions.first().filter(|_| active.is_none()),
                ),
                (ProblemKind::Revealed, revealed),
                (
                    ProblemKind::Old,
                    active.filter(|one| one.at.as_millis() < oldest_ms),
                ),
            ];
            problems.extend(found.into_iter().filter_map(|(kind, deposit)| {
                Some(EscrowProblem {
                    machine: deposit?.machine.clone(),
                    kind,
                    deposit: deposit.cloned(),
                })
            }));
        }
        problems.extend(without.into_iter().map(|machine| EscrowProblem {
            machine,
            kind: ProblemKind::Missing,
            deposit: None,
        }));
        problems.sort_by(|a, b| (a.kind, &a.machine).cmp(&(b.kind, &b.machine)));
        Ok(problems)
    }
}
