//! Machines whose deposits need attention.

use std::collections::BTreeSet;

use holdfast_proto::{Timestamp, v1};

use super::{Deposit, Machine};

/// What is wrong with a machine's deposits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EscrowProblem {
    /// The name of the machine's identity.
    pub machine: String,
    /// The kind of the problem.
    pub kind: ProblemKind,
    /// The deposit concerned; `None` if the machine has none.
    pub deposit: Option<Deposit>,
    /// The cause of the problem, and what to do.
    pub detail: String,
}

/// The kinds of problems with a machine's deposits, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ProblemKind {
    /// The machine may deposit a key, and has none in use.
    Missing,
    /// The key that the machine uses was deleted from the cluster.
    Lost,
    /// The machine has found that the key is no longer on its disk.
    Contradicted,
    /// A new installation with the machine's name waits for its admission.
    Waiting,
    /// A new installation with the machine's name was refused, and the machine was not heard since.
    Refused,
    /// Several hosts use the machine's identity.
    Cloned,
    /// The machine cannot check or replace its key.
    Failing,
    /// The machine has begun to replace its key, and has not confirmed the new one.
    Replacing,
    /// The machine has not confirmed its key since the cluster was restored or reverted, or since its admission.
    Unheard,
    /// A node that was removed as compromised could open the key.
    Exposed,
    /// A key was revealed and has not been replaced.
    Revealed,
    /// An operator has asked for a new key.
    Requested,
    /// The machine has not confirmed its key for 30 days.
    Silent,
    /// The key in use is too old.
    Old,
}

impl ProblemKind {
    const NAMES: [(Self, &str); 14] = [
        (Self::Missing, "missing"),
        (Self::Lost, "lost"),
        (Self::Contradicted, "contradicted"),
        (Self::Waiting, "waiting"),
        (Self::Refused, "refused"),
        (Self::Cloned, "cloned"),
        (Self::Failing, "failing"),
        (Self::Replacing, "replacing"),
        (Self::Unheard, "unheard"),
        (Self::Exposed, "exposed"),
        (Self::Revealed, "revealed"),
        (Self::Requested, "requested"),
        (Self::Silent, "silent"),
        (Self::Old, "old"),
    ];

    /// Returns the name of the kind in lower case.
    pub fn as_str(self) -> &'static str {
        let mut names = Self::NAMES.into_iter();
        let name = names.find_map(|(kind, name)| (kind == self).then_some(name));
        name.expect("every kind has a name")
    }

    /// A kind of a later release counts as a failure.
    pub(super) fn of(name: &str) -> Self {
        let mut names = Self::NAMES.into_iter();
        let kind = names.find_map(|(kind, other)| (other == name).then_some(kind));
        kind.unwrap_or(Self::Failing)
    }

    /// Whether the key may not open the disk.
    pub(super) fn is_doubt(self) -> bool {
        self < Self::Exposed || self == Self::Silent
    }
}

impl EscrowProblem {
    pub(super) fn new(machine: &str, kind: ProblemKind, detail: impl Into<String>) -> Self {
        Self {
            machine: machine.to_owned(),
            kind,
            deposit: None,
            detail: detail.into(),
        }
    }

    #[doc(hidden)]
    pub fn into_wire(self) -> v1::EscrowProblem {
        v1::EscrowProblem {
            machine: self.machine,
            kind: self.kind.as_str().to_owned(),
            detail: self.detail,
            deposit: self.deposit.map(Deposit::into_wire),
        }
    }

    #[doc(hidden)]
    pub fn from_wire(wire: v1::EscrowProblem) -> Self {
        Self {
            machine: wire.machine,
            kind: ProblemKind::of(&wire.kind),
            deposit: wire.deposit.and_then(Deposit::from_wire),
            detail: wire.detail,
        }
    }
}

/// The machines that are meant to deposit keys.
#[derive(Clone, Debug)]
pub struct Depositors {
    /// The identities that a rule allows to create keys below `escrow/NAME/`.
    pub names: BTreeSet<String>,
    /// The revoked identities that have keys there.
    pub revoked: BTreeSet<String>,
}

/// The problems of all machines that are not revoked, by kind and name. Keys from before `oldest` are old.
pub fn report(
    machines: impl IntoIterator<Item = Machine>,
    depositors: Depositors,
    oldest: Timestamp,
) -> Vec<EscrowProblem> {
    let mut without = depositors.names;
    let mut problems = Vec::new();
    for machine in machines {
        if !machine.is_empty() {
            without.remove(&machine.name);
        }
        if !depositors.revoked.contains(&machine.name) {
            problems.extend(machine.problems(oldest));
        }
    }
    let missing = |name: &String| EscrowProblem::new(name, ProblemKind::Missing, NO_KEY);
    problems.extend(without.iter().map(missing));
    problems.sort_by(|a, b| (a.kind, &a.machine).cmp(&(b.kind, &b.machine)));
    problems
}

pub(super) const NO_KEY: &str = "it has put no key to use; see the log of its agent";
