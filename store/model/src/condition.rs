//! The one answer to "is my service safe?".
//!
//! A service is [protected](Condition::Protected) if it is known to work, would survive the loss of any one node, and nothing about
//! it needs attention. Otherwise its condition is that of its worst concern. Servers call [`assess`]; commands, the console, metrics
//! and the findings about services only present its result.
//!
//! Invariants:
//!
//! 1. **What is unknown or outdated is never protected.**
//! 2. **A service is down exactly when it has the finding `service-down`**, while the cluster has a quorum.
//! 3. **The texts about an app name no key**, and never contain what the service has written.
//! 4. **A service that has failed is down until it has been healthy.** No record says when its failures began, so there is no
//!    grace period, which each new attempt would begin again.

mod advice;
mod failover;
mod nodes;

use std::fmt;

use holdfast_proto::{Timestamp, v1};

pub use self::nodes::{Node, NodeState};
use crate::{
    app::{AppName, Definition},
    finding::Severity,
    service::Service,
};

/// How safe a service is, from the worst to the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// Nothing current says whether it works.
    Unknown,
    /// It should work, and does not.
    Down,
    /// An operator has stopped it.
    Stopped,
    /// It starts, restarts or moves without a failure, and is not known to work yet.
    Starting,
    /// It works, but would not survive the loss of a node, or something about it needs attention.
    AtRisk,
    /// It works, and would survive the loss of any one node.
    Protected,
}

/// The condition of an app, or of a service with failover that is no app.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Assessment {
    /// Its name.
    pub name: String,
    /// Otherwise the service is in the settings of agents.
    pub is_app: bool,
    /// How safe it is.
    pub condition: Condition,
    /// Why, as a sentence.
    pub reason: String,
    /// The command that improves the condition, or that shows its cause.
    pub next_step: Option<String>,
    /// The nodes on which the service is known to work.
    pub active: Vec<String>,
    /// The nodes that could take it over.
    pub spares: Vec<String>,
    /// The nodes whose last report may be outdated.
    pub unheard: Vec<String>,
}

/// What a cluster knows about one service.
#[derive(Clone, Debug)]
pub struct Facts<'a> {
    /// Its name.
    pub name: &'a str,
    /// `None` if it is no app.
    pub app: Option<(&'a AppName, &'a Definition)>,
    /// `None` if it has no failover.
    pub service: Option<&'a Service>,
    /// The nodes that have attached the app.
    pub nodes: &'a [Node],
    /// The description and the solution of each other finding about it that needs a person.
    pub troubles: &'a [(String, String)],
    /// That of the cluster.
    pub quorum: Quorum,
    /// Cluster time.
    pub now: Timestamp,
}

impl Facts<'_> {
    /// The times at which the condition may change, although no other fact does.
    pub fn turning_points(&self) -> impl Iterator<Item = Timestamp> {
        let after = |time: Timestamp, ms| Timestamp::from_millis(time.as_millis() + ms);
        let changes = self.nodes.iter().map(|node| node.since);
        let changes = changes.chain(self.service.map(|service| service.changed_at));
        let holder = self.service.and_then(|service| service.holder.as_ref());
        changes
            .map(move |time| after(time, SETTLE_MS + 1))
            .chain(holder.map(|holder| after(holder.since, failover::MOVED_MS)))
    }
}

/// Whether a cluster can decide anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// It cannot, so its records may be outdated.
    Lost,
    /// It can, until one more node fails.
    Fragile,
    /// It would still be able to after the loss of any node.
    Safe,
}

/// One fact about a service that an operator wants to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Concern {
    /// The best condition that it leaves the service.
    pub condition: Condition,
    /// The id and the severity of the finding that reports it, unless another finding does or none is due.
    pub finding: Option<(&'static str, Severity)>,
    /// A sentence that names the service.
    pub reason: String,
    /// As in [`Assessment`].
    pub next_step: Option<String>,
}

/// Returns the condition of a service, and all its concerns with the worst first.
pub fn assess(facts: &Facts<'_>) -> (Assessment, Vec<Concern>) {
    let mut concerns = Vec::from_iter(outdated(facts));
    let (mut active, mut spares) = match facts.service {
        Some(service) => {
            concerns.extend(failover::concerns(facts, service));
            (Vec::from_iter(service.active()), service.spares())
        }
        None => {
            concerns.extend(nodes::availability(facts));
            (nodes::active(facts.nodes), nodes::spares(facts.nodes))
        }
    };
    concerns.extend(
        facts
            .troubles
            .iter()
            .map(|(description, solution)| Concern {
                condition: Condition::AtRisk,
                finding: None,
                reason: description.clone(),
                next_step: Some(solution.clone()),
            }),
    );
    concerns.extend(nodes::risks(facts));
    concerns.extend(facts.service.and_then(|it| failover::fragile(facts, it)));
    concerns.sort_by_key(|concern| concern.condition);

    let worst = concerns
        .first()
        .filter(|it| it.condition != Condition::Protected);
    let worst = worst
        .cloned()
        .unwrap_or_else(|| protected(facts, &active, &spares));
    if worst.condition < Condition::AtRisk {
        active.clear();
    }
    if worst.condition == Condition::Unknown {
        spares.clear();
    }
    let unheard = nodes::unheard(facts);
    let assessment = Assessment {
        name: facts.name.to_owned(),
        is_app: facts.app.is_some(),
        condition: worst.condition,
        reason: worst.reason,
        next_step: worst.next_step,
        active: active.into_iter().map(str::to_owned).collect(),
        spares: spares.into_iter().map(str::to_owned).collect(),
        unheard: unheard.into_iter().map(str::to_owned).collect(),
    };
    (assessment, concerns)
}

fn outdated(facts: &Facts<'_>) -> Option<Concern> {
    let what = match facts.service {
        Some(_) => "may have stopped, because the cluster has no quorum",
        None => "cannot report, because the cluster has no quorum",
    };
    let concern = facts.concern(Condition::Unknown, what);
    (facts.quorum == Quorum::Lost).then(|| concern.next("kvctl status"))
}

fn protected(facts: &Facts<'_>, active: &[&str], spares: &[&str]) -> Concern {
    let mut what = format!("runs on {}", active.join(", "));
    if !spares.is_empty() {
        what += &format!(", and {} could take over", spares.join(" or "));
    }
    facts.concern(Condition::Protected, &what)
}

impl Facts<'_> {
    /// `what` continues a sentence whose subject is the service.
    fn concern(&self, condition: Condition, what: &str) -> Concern {
        let noun = if self.app.is_some() { "app" } else { "service" };
        Concern {
            condition,
            finding: None,
            reason: format!("the {noun} {} {what}", self.name),
            next_step: None,
        }
    }

    /// Always critical.
    fn down(&self, what: &str) -> Concern {
        self.concern(Condition::Down, what)
            .reported("service-down", Severity::Critical)
    }
}

impl Concern {
    fn reported(self, id: &'static str, severity: Severity) -> Self {
        let finding = Some((id, severity));
        Self { finding, ..self }
    }

    fn next(self, step: impl Into<String>) -> Self {
        let next_step = Some(step.into());
        Self { next_step, ..self }
    }
}

impl Condition {
    /// From the worst to the best.
    pub const ALL: [Self; 6] = [
        Self::Unknown,
        Self::Down,
        Self::Stopped,
        Self::Starting,
        Self::AtRisk,
        Self::Protected,
    ];

    /// As people, JSON and metrics have it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Down => "down",
            Self::Stopped => "stopped",
            Self::Starting => "starting",
            Self::AtRisk => "at risk",
            Self::Protected => "protected",
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Assessment {
    /// For a service that no server has assessed.
    pub fn unknown(name: &str, is_app: bool, reason: String) -> Self {
        Self {
            name: name.to_owned(),
            is_app,
            condition: Condition::Unknown,
            reason,
            next_step: Some("kvctl status".to_owned()),
            active: Vec::new(),
            spares: Vec::new(),
            unheard: Vec::new(),
        }
    }

    /// A condition of a newer server is unknown.
    pub fn from_wire(wire: v1::Assessment) -> Self {
        let mut all = Condition::ALL.into_iter();
        let condition = all.find(|it| it.as_str() == wire.condition);
        Self {
            name: wire.name,
            is_app: wire.is_app,
            condition: condition.unwrap_or(Condition::Unknown),
            reason: wire.reason,
            next_step: Some(wire.next_step).filter(|step| !step.is_empty()),
            active: wire.active,
            spares: wire.spares,
            unheard: wire.unheard,
        }
    }

    /// The inverse of [`Self::from_wire`].
    pub fn into_wire(self) -> v1::Assessment {
        v1::Assessment {
            name: self.name,
            is_app: self.is_app,
            condition: self.condition.to_string(),
            reason: self.reason,
            next_step: self.next_step.unwrap_or_default(),
            active: self.active,
            spares: self.spares,
            unheard: self.unheard,
        }
    }
}

/// A move takes a moment, so a service on no node counts as down only after this time.
const SETTLE_MS: u64 = 10_000;

#[cfg(test)]
mod tests;
