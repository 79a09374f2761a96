//! The secrets of a machine that replace each other, and the rule for their state.
//!
//! A secret is in use if a holder has last named it. It is active unless that holder has a [cause](Purpose::causes) for
//! doubt. Nothing that happens to a newer secret brings an older one back into use.

use std::{cmp::Reverse, collections::BTreeMap};

use holdfast_proto::Timestamp;

use super::{
    ACCEPTED, ACTIVE, Deposit, DepositState, EscrowProblem, Facts, Heard, Listed, Machine,
    MachineRecord, NOTE, PROTECTOR, ProblemKind, REVEALED, ROTATE, holder::Holder, parts,
    problem::NO_KEY, protector_in,
};

#[derive(Debug, Default)]
pub(super) struct Purpose {
    pub(super) name: String,
    /// Newest first.
    pub(super) secrets: Vec<Stored>,
    pub(super) holders: Vec<Holder>,
    /// The revision of the last acceptance.
    pub(super) accepted: u64,
}

/// A secret with its markers.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) deposit: Deposit,
    /// Whether the machine has written this version, and not a rollback or an operator.
    pub(super) is_own: bool,
    pub(super) is_marked_active: bool,
    pub(super) is_requested: bool,
    activated: Option<Heard>,
    accepted: Option<Heard>,
}

impl Purpose {
    pub(super) fn new(
        machine: &str,
        name: &str,
        keys: &[Listed<'_>],
        record: &MachineRecord,
        facts: &Facts,
    ) -> Self {
        let by_key: BTreeMap<_, _> = keys.iter().map(|one| (one.key.as_bytes(), one)).collect();
        let secrets = keys.iter().filter(|one| one.is_secret);
        let secrets = secrets.filter_map(|secret| Stored::new(machine, secret, &by_key));
        let holders = record.holders.iter().filter(|one| one.name == name);
        let mut purpose = Self {
            name: name.to_owned(),
            secrets: secrets.collect(),
            holders: holders.cloned().collect(),
            accepted: 0,
        };
        purpose
            .secrets
            .sort_by_key(|one| Reverse(one.deposit.revision));
        purpose.follow_markers(keys, facts);
        purpose.follow_acceptance();
        purpose
    }

    /// Scripts do not check in, and old deposits have only markers. The newest secret that they have put to use counts.
    fn follow_markers(&mut self, keys: &[Listed<'_>], facts: &Facts) {
        let ages = self
            .secrets
            .chunk_by(|one, other| one.deposit.revision == other.deposit.revision);
        let mut activated = ages.filter_map(|same_age| match same_age {
            [one] => Some((one.deposit.revision.get(), &*one.deposit.id, one.activated?)),
            _ => None,
        });
        let without_secret = keys.iter().filter_map(|marker| {
            let [_, _, id] = parts(marker.key.as_bytes().strip_suffix(ACTIVE.as_bytes())?)?;
            let is_alone = self.secret(id).is_none();
            is_alone.then(|| (marker.revision, id, marker.written()))
        });
        let newest = without_secret.chain(activated.next());
        let Some((deposited, id, heard)) = newest.max_by_key(|(revision, ..)| *revision) else {
            return;
        };
        let is_known = |one: &Holder| {
            one.id == id || one.deposited >= deposited || one.heard.revision >= heard.revision
        };
        if self.holders.iter().any(is_known) {
            return;
        }
        let (reported, problem) = facts.reports.get(&self.name).cloned().unwrap_or_default();
        let is_later = reported.at_ms > heard.at_ms;
        self.holders = vec![Holder {
            name: self.name.clone(),
            id: id.to_owned(),
            deposited,
            confirmed_ms: heard.at_ms,
            heard: if is_later { reported } else { heard },
            problem: if is_later { problem } else { String::new() },
            ..Holder::default()
        }];
    }

    /// An accepted secret ends the holders that were not heard since, except its own.
    fn follow_acceptance(&mut self) {
        let accepted = self.secrets.iter();
        let accepted = accepted.filter_map(|one| Some((&one.deposit.id, one.accepted?)));
        let Some((id, accepted)) = accepted.max_by_key(|(_, at)| at.revision) else {
            return;
        };
        let own = self.holders.iter_mut().filter(|one| one.id == *id);
        let Some(own) = own.max_by_key(|one| one.heard.revision) else {
            return;
        };
        if own.heard.revision < accepted.revision {
            own.heard = accepted;
        }
        self.accepted = accepted.revision;
        self.holders
            .retain(|one| one.heard.revision >= accepted.revision);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.secrets.is_empty() && self.holders.is_empty()
    }

    pub(super) fn secret(&self, id: &str) -> Option<&Stored> {
        self.secrets.iter().find(|one| one.deposit.id == id)
    }

    /// The secret that a holder uses, unless it was deleted or written again.
    pub(super) fn used_by(&self, holder: &Holder) -> Option<&Stored> {
        self.secret(&holder.id)
            .filter(|one| one.deposit.revision.get() == holder.deposited)
    }

    /// The revision of the newest secret in use.
    fn newest_in_use(&self) -> u64 {
        let revisions = self.holders.iter().map(|one| one.deposited);
        revisions.max().unwrap_or(0)
    }

    /// A newer secret that the machine may have put to use.
    pub(super) fn replacement(&self) -> Option<&Deposit> {
        let newest = &self.secrets.first()?.deposit;
        let mut waiting = self.holders.iter().filter_map(|one| one.next.as_ref());
        let is_begun = newest.revision.get() > self.newest_in_use().max(self.accepted);
        (is_begun && !waiting.any(|next| next.id == newest.id)).then_some(newest)
    }

    pub(super) fn last_activity_ms(&self) -> u64 {
        let deposited = self.secrets.first().map(|one| one.deposit.at.as_millis());
        let heard = self.holders.iter().map(|one| one.heard.at_ms);
        heard.chain(deposited).max().unwrap_or(0)
    }

    /// What is wrong with a holder, each with its cause and solution.
    pub(super) fn causes(&self, holder: &Holder, of: &Machine) -> Vec<(ProblemKind, String)> {
        let (machine, facts, id) = (&of.name, &of.facts, &holder.id);
        let (used, mut causes) = (self.used_by(holder), Vec::new());
        let mut add = |kind, detail: &str| causes.push((kind, detail.to_owned()));
        if id.is_empty() {
            add(ProblemKind::Missing, NO_KEY);
        } else if used.is_none() {
            let detail = format!("its key {id} was deleted or written again; start the machine");
            add(ProblemKind::Lost, &detail);
        }
        if holder.is_present == Some(false) {
            let detail = "the key is no longer on the disk; keep the machine running";
            add(ProblemKind::Contradicted, detail);
        }
        if facts.is_waiting {
            let detail = format!("it asks for a new certificate; `kvctl identity admit {machine}`");
            add(ProblemKind::Waiting, &detail);
        } else if holder.heard.at_ms < facts.asked_ms {
            let detail = "a new installation with its name was refused; give that a new token, or start the machine";
            add(ProblemKind::Refused, detail);
        }
        if self.holders.len() > 1 {
            let detail = format!(
                "the copy on {} uses this key; enrol each copy under its own name, then \
                 `kvctl escrow accept ID` for the one that stays",
                holder.host
            );
            add(ProblemKind::Cloned, &detail);
        }
        if !holder.problem.is_empty() {
            add(ProblemKind::Failing, &holder.problem);
        } else if let Some(next) = self.replacement().filter(|_| used.is_some()) {
            let detail = format!(
                "the disk may have {} by now; keep the machine running",
                next.id
            );
            add(ProblemKind::Replacing, &detail);
        }
        if holder.heard.is_before(facts.lost) {
            let detail = "not heard since the cluster was restored or reverted; start the machine";
            add(ProblemKind::Unheard, detail);
        } else if holder.heard.at_ms < facts.revoked_ms {
            let detail =
                "not heard since its certificate was replaced or revoked; see the log of its agent";
            add(ProblemKind::Unheard, detail);
        }
        if used.is_some() && holder.deposited <= facts.exposed {
            let detail =
                "a compromised node could open the key; start the machine, with a new token";
            add(ProblemKind::Exposed, detail);
        }
        if used.is_some_and(|one| one.is_requested) {
            add(ProblemKind::Requested, WHILE_RUNNING);
        }
        let newest_ms = holder.confirmed_ms.max(holder.heard.at_ms);
        if !holder.host.is_empty() && facts.now.at_ms > newest_ms + SILENT_MS {
            add(
                ProblemKind::Silent,
                "not heard for 30 days; start the machine",
            );
        }
        causes
    }

    pub(super) fn deposits(&self, machine: &Machine) -> Vec<Deposit> {
        let newest_in_use = self.newest_in_use();
        let describe = |stored: &Stored| {
            let mut deposit = stored.deposit.clone();
            deposit.hosts.clone_from(&machine.record.hosts);
            let is_user =
                |one: &&Holder| one.id == deposit.id && one.deposited == deposit.revision.get();
            let users = self.holders.iter().filter(is_user);
            let Some(holder) = users.max_by_key(|one| one.confirmed_ms) else {
                if deposit.revision.get() < newest_in_use {
                    deposit.state = DepositState::Replaced;
                }
                return deposit;
            };
            let causes = self.causes(holder, machine).into_iter();
            let kinds = causes.map(|(kind, _)| kind);
            deposit.doubts = kinds.filter(|kind| kind.is_doubt()).collect();
            // The other copies of a machine may be gone, but this one has just confirmed its secret.
            let mut confirmed = self.holders.iter().map(|one| one.confirmed_ms);
            let is_latest = confirmed.all(|ms| ms <= holder.confirmed_ms);
            deposit.state = match deposit.doubts[..] {
                [] => DepositState::Active,
                [ProblemKind::Cloned] if is_latest => DepositState::Active,
                _ => DepositState::Doubtful,
            };
            deposit.confirmed = Some(Timestamp::from_millis(holder.confirmed_ms));
            deposit.is_checked = holder.is_present.is_some();
            deposit.host.clone_from(&holder.host);
            deposit
        };
        self.secrets.iter().map(describe).collect()
    }

    pub(super) fn problems(&self, machine: &Machine, oldest: Timestamp) -> Vec<EscrowProblem> {
        let mut current = self.deposits(machine);
        current.retain(|one| one.state != DepositState::Replaced);
        let mut problems = Vec::new();
        let mut add = |kind, detail: &str, deposit: Option<&Deposit>| {
            problems.push(EscrowProblem {
                deposit: deposit.cloned(),
                ..EscrowProblem::new(&machine.name, kind, detail)
            });
        };
        if self.holders.is_empty() {
            add(ProblemKind::Missing, NO_KEY, current.first());
        }
        for holder in &self.holders {
            let used = current.iter().find(|one| one.id == holder.id);
            for (kind, detail) in self.causes(holder, machine) {
                add(kind, &detail, used.or(current.first()));
            }
            if used.is_some_and(|one| one.is_in_use() && one.at < oldest) {
                add(ProblemKind::Old, "see the log of its agent", used);
            }
        }
        if let Some(revealed) = current.iter().find(|one| one.revealed.is_some()) {
            add(ProblemKind::Revealed, WHILE_RUNNING, Some(revealed));
        }
        problems
    }
}

impl Stored {
    fn new(machine: &str, secret: &Listed<'_>, all: &BTreeMap<&[u8], &Listed<'_>>) -> Option<Self> {
        let marker = |suffix: &str| {
            let key = [secret.key.as_bytes(), suffix.as_bytes()].concat();
            all.get(&key[..]).copied()
        };
        // With the same revision, both were brought back by a rollback or a restore, which says nothing about the machine.
        let later = |suffix| marker(suffix).filter(|one| one.revision > secret.revision);
        let is_machine = |author: &str| author.strip_prefix("client/") == Some(machine);
        let mut deposit = Deposit::new(secret.key.clone(), secret.at, secret.revision)?;
        let revealed = marker(REVEALED).filter(|one| one.revision >= secret.revision);
        deposit.revealed = revealed.map(|one| (one.author.to_owned(), one.at));
        let protector = marker(PROTECTOR).and_then(|one| protector_in(one.note));
        deposit.protector = protector.unwrap_or_default();
        Some(Self {
            deposit,
            is_own: is_machine(secret.author),
            is_marked_active: marker(ACTIVE).is_some(),
            is_requested: later(ROTATE).is_some(),
            activated: match marker(ACTIVE) {
                None => (secret.note != NOTE).then(|| secret.written()),
                Some(_) => later(ACTIVE).map(Listed::written),
            },
            accepted: later(ACCEPTED)
                .filter(|one| !is_machine(one.author))
                .map(Listed::written),
        })
    }
}

impl Listed<'_> {
    fn written(&self) -> Heard {
        Heard {
            revision: self.revision,
            at_ms: self.at.as_millis(),
        }
    }
}

const WHILE_RUNNING: &str = "the machine replaces the key while it runs";
const SILENT_MS: u64 = 30 * 24 * 60 * 60 * 1_000;
