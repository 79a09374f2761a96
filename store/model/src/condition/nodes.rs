//! The concerns that follow from what the agents of an app report.

use holdfast_proto::{Timestamp, v1};

use super::{Concern, Condition, Facts, SETTLE_MS, advice};
use crate::{finding::Severity, report::ItemKind};

/// A node that has attached an app.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// What is known about the service there.
    pub state: NodeState,
    /// Since when its agent has reported the same.
    pub since: Timestamp,
}

/// What is known about the service of an app on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeState {
    /// Its agent has stopped, or has not reported for some time, or not since its machine has left the cluster.
    Silent,
    /// The member of the cluster with its name does not answer, so the machine may have ended since the last report.
    Unreachable,
    /// The service is not meant to run there now.
    Spare,
    /// The service has not passed a check with its files yet.
    Unchecked,
    /// The service does not work, for this reason.
    Fails(String),
    /// Nothing says that the service does not work.
    Works,
}

impl NodeState {
    /// By the items of a current report.
    pub fn of(items: &[v1::FleetItem]) -> Self {
        let says = |kind: ItemKind<'_>| kind.is_in(items);
        let mut health = items.iter().filter(|item| ItemKind::Health.matches(*item));
        match health.find(|item| item.failed) {
            _ if says(ItemKind::Stopped) => Self::Silent,
            _ if says(ItemKind::HookNotNeeded) => Self::Spare,
            Some(item) => Self::Fails(item.result.clone()),
            None if says(ItemKind::HealthUnchecked) || says(ItemKind::HookNotRun) => {
                Self::Unchecked
            }
            // An app reports its hook as soon as it has files.
            None if !says(ItemKind::Hook) => Self::Unchecked,
            None => Self::Works,
        }
    }
}

pub(super) fn active(nodes: &[Node]) -> Vec<&str> {
    names(nodes, |it| *it == NodeState::Works)
}

pub(super) fn spares(nodes: &[Node]) -> Vec<&str> {
    names(nodes, |it| *it == NodeState::Spare)
}

/// With failover, the lease of an agent shows that its machine is up.
pub(super) fn unheard<'a>(facts: &Facts<'a>) -> Vec<&'a str> {
    names(facts.nodes, |state| match state {
        NodeState::Silent => true,
        NodeState::Unreachable => facts.service.is_none(),
        _ => false,
    })
}

/// Whether an app without failover works on any node.
pub(super) fn availability(facts: &Facts<'_>) -> Option<Concern> {
    let (name, definition) = facts.app?;
    let unknown = |what: &str| facts.concern(Condition::Unknown, what);
    let unheard = unheard(facts);
    if unheard.len() == facts.nodes.len() {
        let concern = unknown("has no agent that is known to be up");
        let concern = concern.next(advice::revive(facts, &unheard));
        // One that nobody has attached yet has no service to lose.
        return Some(if unheard.is_empty() {
            concern
        } else {
            concern.reported("service-unprotected", Severity::Warning)
        });
    }
    if !definition.is_watched() {
        let concern =
            unknown("has no unit and no health check, so nothing tells whether its service runs");
        return Some(concern.next(format!("kvctl app set {name} --unit UNIT # or --health")));
    }
    if facts.nodes.iter().any(|it| it.state == NodeState::Works) {
        return None;
    }
    if let Some((node, why)) = failure(facts.nodes) {
        let concern = facts.down(&format!("fails on {node}: {why}"));
        return Some(concern.next(advice::diagnose(facts, node)));
    }
    let starting = names(facts.nodes, |it| *it == NodeState::Unchecked);
    if !starting.is_empty() {
        let what = format!("has not passed a check on {} yet", starting.join(", "));
        return Some(facts.concern(Condition::Starting, &what));
    }
    let what = "runs on no node";
    let is_new = |node: &Node| facts.now.millis_since(node.since) <= SETTLE_MS;
    Some(if facts.nodes.iter().all(is_new) {
        facts.concern(Condition::Starting, what)
    } else {
        facts.down(what).next(advice::status(facts))
    })
}

/// The nodes that could not stand in for another one.
pub(super) fn risks(facts: &Facts<'_>) -> Vec<Concern> {
    let at_risk = |what: String| facts.concern(Condition::AtRisk, &what);
    let mut concerns = Vec::new();
    let silent = names(facts.nodes, |it| *it == NodeState::Silent);
    if !silent.is_empty() {
        let what = format!("has no agent that reports on {}", silent.join(", "));
        concerns.push(at_risk(what).next(advice::revive(facts, &silent)));
    }
    // With failover, the leases of the agents and the record of the service say more.
    if facts.service.is_some() {
        return concerns;
    }
    if let Some((node, why)) = failure(facts.nodes) {
        let concern = at_risk(format!("fails on {node}: {why}"));
        concerns.push(concern.next(advice::diagnose(facts, node)));
    }
    for node in names(facts.nodes, |it| *it == NodeState::Unreachable) {
        let what = format!("may have lost {node}, which does not answer as a node of the cluster");
        concerns.push(at_risk(what).next("kvctl status"));
    }
    let ready = names(facts.nodes, |it| {
        matches!(it, NodeState::Works | NodeState::Spare)
    });
    if let [only] = ready[..] {
        let concern = at_risk(format!("is known to work only on {only}"));
        concerns.push(match facts.nodes.len() {
            1 => concern.next(advice::add_node(facts)),
            _ => concern.next(advice::status(facts)),
        });
    }
    concerns
}

/// The first node on which the service fails, and why.
fn failure(nodes: &[Node]) -> Option<(&str, &str)> {
    nodes.iter().find_map(|node| match &node.state {
        NodeState::Fails(why) => Some((node.name.as_str(), why.as_str())),
        _ => None,
    })
}

fn names(nodes: &[Node], is_wanted: impl Fn(&NodeState) -> bool) -> Vec<&str> {
    let wanted = nodes.iter().filter(|node| is_wanted(&node.state));
    wanted.map(|node| node.name.as_str()).collect()
}
