//! Services that run on one node at a time. Agents decide among themselves, with transactions on these keys:
//!
//! | key below `holdfast/services/NAME/` | lease | value |
//! |---|---|---|
//! | `state` | | [`ServiceState`]. Each version has a note that describes its [`Event`] |
//! | `holder` | of the agent that runs the service | its node. The revision of this key is the fencing token |
//! | `agents/NODE` | of that node's agent | [`Readiness`] |
//! | `nodes/NODE` | | none; it lists a candidate also while it is down |
//!
//! Invariants:
//!
//! 1. **`holder` ends only with its lease, or with an event of its agent**, which has stopped the service before.
//! 2. **A node on which the service has failed gets it again only if no other can run it**, so it never moves in a circle.
//! 3. **During a [`Maintenance`], the holder's lease does not expire, and no node takes over.**

mod activity;
mod event;
mod maintenance;
mod name;
mod port;
mod rules;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use holdfast_proto::{LeaseId, Timestamp};
use serde::{Deserialize, Serialize};

pub use self::{
    activity::Activity,
    event::{Change, Event, Release, Step, files_in_note},
    maintenance::{Maintenance, Stage},
    name::{Part, ServiceName},
    port::Port,
    rules::check,
};
use crate::{
    format,
    record::{Stored, Violation, require},
};

/// Contains a folder for each service.
pub const FOLDER: &str = "holdfast/services/";

/// All keys of a service at one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// Its name.
    pub name: ServiceName,
    /// What outlasts its holder.
    pub state: ServiceState,
    /// When the state was written.
    pub changed_at: Timestamp,
    /// The agent that may run it.
    pub holder: Option<Holder>,
    /// The candidates, each with its agent if that is up.
    pub nodes: BTreeMap<String, Option<Agent>>,
    /// 0 if there is no state yet.
    state_revision: u64,
}

/// The value of `state`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceState {
    /// Counts the events, so that no older state can be written again.
    pub serial: u64,
    /// The node that holds the service, or held it last.
    pub node: Option<String>,
    /// Another node that held it right before.
    pub previous: Option<String>,
    /// What that node has reported last.
    pub phase: Phase,
    /// Why the service has come to this node; when it is stopped, why it has left.
    pub reason: String,
    /// Whether that was no failure.
    pub is_planned: bool,
    /// What is wrong while it is [`Phase::Failing`].
    pub problem: Option<String>,
    /// For each set that it needs: the revision of the proven files. No node starts it with an older one.
    /// Without an entry, a node needs the newest revision.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub worked: BTreeMap<String, u64>,
    /// The sets in `worked` whose files a start has proven. In older records, a reload may have proven the others.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub proven_by_start: BTreeSet<String>,
    /// For each set in `worked` that has templates: their digest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub templates: BTreeMap<String, String>,
    /// For each set: the files with which it was last healthy, unless those are the proven ones.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub running: BTreeMap<String, Running>,
    /// The ports on which it has last served its addresses.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ports: BTreeSet<Port>,
    /// How long its last start took, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_ms: Option<u64>,
    /// For each set: the last revision with which it has failed, while it was healthy with the one before.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rejected: BTreeMap<String, u64>,
    /// Whether agents leave the service as it is.
    pub is_paused: bool,
    /// Whether an operator has stopped it. It is then also paused.
    #[serde(default)]
    pub is_stopped: bool,
    /// Set while the holder's guard may be disarmed. The service is then also paused.
    pub maintenance: Option<Maintenance>,
    /// The serial of the last maintenance that was ended.
    pub ended_maintenance: Option<u64>,
    /// Lasts until the service is healthy on the target.
    pub moving: Option<Move>,
    /// The nodes that have given up, with their reasons.
    pub failed: BTreeMap<String, String>,
}

/// The files of a set that the holder uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    /// The revision of their values.
    pub revision: u64,
    /// Whether the holder has gone back to them by more than the last change.
    pub is_second_step: bool,
}

/// What the service does on its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The node has released it.
    #[default]
    Stopped,
    /// It is not healthy yet.
    Starting,
    /// It is healthy.
    Running,
    /// It has ended or is unhealthy, and the node tries again.
    Failing,
}

/// A move in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The node to which the service returns if it does not become healthy.
    pub from: Option<String>,
    /// The target.
    pub to: String,
    /// The reason for the move, as text for an operator.
    pub reason: String,
    /// Whether the reason is no failure.
    pub is_planned: bool,
    /// Whether the target starts with the files that it has, although it is not ready because of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_edits: bool,
}

/// The key `holder`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Its node.
    pub node: String,
    /// The lease of its agent.
    pub lease: LeaseId,
    /// Increases with each holder.
    pub token: u64,
    /// When it took over.
    pub since: Timestamp,
}

/// The key `agents/NODE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Agent {
    /// Its lease.
    pub lease: LeaseId,
    /// Its value.
    pub readiness: Readiness,
}

/// What an agent says about its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    /// Why it could not take over.
    pub problem: Option<String>,
    /// Whether it takes over in spite of that problem if no other node is ready.
    #[serde(default)]
    pub can_stand_in: bool,
    /// Its place among the preferred nodes, from 0.
    pub preference: Option<usize>,
    /// Why its hook has failed.
    pub hook_failure: Option<String>,
    /// A set whose files the running service refuses, and for which there are no others. It might not start again.
    pub refused_set: Option<String>,
    /// Whether it and its guard support a [`Maintenance`]. Every agent does, but 0.3.0 begins none without this flag.
    #[serde(default)]
    pub can_disarm: bool,
    /// Whether it keeps the service running while it cannot renew its lease.
    #[serde(default)]
    pub continues_without_quorum: bool,
    /// The floating addresses that it would give to the service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<IpAddr>,
}

impl Service {
    /// Reads the keys of one service. Keys that this version does not know are left out.
    pub fn read<'a>(
        name: ServiceName,
        keys: impl Iterator<Item = Stored<'a>>,
    ) -> Result<Self, Violation> {
        let mut service = Self {
            name,
            state: ServiceState::default(),
            changed_at: Timestamp::from_millis(0),
            holder: None,
            nodes: BTreeMap::new(),
            state_revision: 0,
        };
        for stored in keys {
            let invalid = |why| Violation(format!("{} is not valid: {why}", stored.key));
            match (Part::of(stored.key).map(|(_, part)| part), stored.lease) {
                (Some(Part::State), _) => {
                    service.state = format::read(stored.text).map_err(invalid)?;
                    (service.state_revision, service.changed_at) = (stored.revision, stored.at);
                }
                (Some(Part::Holder), Some(lease)) => {
                    service.holder = Some(Holder {
                        node: stored.text.to_owned(),
                        lease,
                        token: stored.revision,
                        since: stored.at,
                    });
                }
                (Some(Part::Agent(node)), Some(lease)) => {
                    let readiness = format::read(stored.text).map_err(invalid)?;
                    service
                        .nodes
                        .insert(node.to_owned(), Some(Agent { lease, readiness }));
                }
                (Some(Part::Node(node)), _) => {
                    service.nodes.entry(node.to_owned()).or_default();
                }
                _ => {}
            }
        }
        Ok(service)
    }

    /// Reads the keys of all services.
    pub fn all<'a>(keys: impl Iterator<Item = Stored<'a>>) -> Vec<Result<Self, Violation>> {
        let mut services = BTreeMap::<_, Vec<_>>::new();
        for stored in keys {
            if let Some((name, _)) = Part::of(stored.key) {
                services.entry(name).or_default().push(stored);
            }
        }
        let read = |(name, keys): (_, Vec<_>)| Self::read(name, keys.into_iter());
        services.into_iter().map(read).collect()
    }

    /// Fails unless an agent has or had it in its settings.
    pub fn require_existence(&self) -> Result<(), Violation> {
        require(self.state_revision > 0 || !self.nodes.is_empty(), || {
            format!(
                "there is no service {}; `kvctl service list` shows those that agents have in their settings",
                self.name
            )
        })
    }

    /// The node of its holder.
    pub fn active(&self) -> Option<&str> {
        self.holder.as_ref().map(|holder| holder.node.as_str())
    }

    /// Whether a node may be running it.
    pub fn is_occupied(&self) -> bool {
        self.holder.is_some() || self.state.maintenance.is_some()
    }

    /// Whether it is healthy on its holder.
    pub fn is_running(&self) -> bool {
        self.holder.is_some() && self.state.phase == Phase::Running
    }

    /// What the agent of a node says, if it is up.
    pub fn readiness(&self, node: &str) -> Option<&Readiness> {
        Some(&self.nodes.get(node)?.as_ref()?.readiness)
    }

    /// What the agent of the holder says.
    pub fn active_readiness(&self) -> Option<&Readiness> {
        self.readiness(self.active()?)
    }

    /// Why a node could not take over now.
    pub fn obstacle(&self, node: &str) -> Option<&str> {
        match self.readiness(node) {
            Some(readiness) => readiness.problem.as_deref(),
            None => Some("its agent is down or cut off"),
        }
    }

    /// Why the target of a move could not take over now.
    pub fn obstacle_to(&self, moving: &Move) -> Option<&str> {
        let can_stand_in = self.readiness(&moving.to).is_some_and(|it| it.can_stand_in);
        let is_excused = moving.keeps_edits && can_stand_in;
        self.obstacle(&moving.to).filter(|_| !is_excused)
    }

    /// The [successors](Self::successors) on which it has not failed. The others are only a last resort.
    pub fn spares(&self) -> Vec<&str> {
        let mut nodes = self.successors();
        nodes.retain(|node| !self.state.failed.contains_key(*node));
        nodes
    }

    /// The nodes that are ready, in the order in which they try to take over.
    pub fn successors(&self) -> Vec<&str> {
        let mut nodes = self.candidates();
        nodes.retain(|node| self.obstacle(node).is_none());
        nodes
    }

    /// The same with those that [can stand in](Readiness::can_stand_in).
    pub fn candidates(&self) -> Vec<&str> {
        let state = &self.state;
        let moving = state.moving.as_ref();
        let can_run = |it: &Readiness| it.problem.is_none() || it.can_stand_in;
        let nodes = self.nodes.keys().map(String::as_str);
        let mut nodes: Vec<&str> = nodes
            .filter(|node| {
                Some(*node) != self.active() && self.readiness(node).is_some_and(can_run)
            })
            .collect();
        nodes.sort_by_key(|&node| {
            let is_ready = self.obstacle(node).is_none();
            (
                moving.is_none_or(|moving| moving.to != node || self.obstacle_to(moving).is_some()),
                moving.is_none_or(|moving| moving.from.as_deref() != Some(node)),
                state.failed.contains_key(node),
                !is_ready,
                self.preference(node),
                state.node.as_deref() != Some(node),
            )
        });
        nodes
    }

    /// The node to which a holder hands the service over: the first on which it has not failed.
    pub fn heir(&self) -> Option<&str> {
        let mut successors = self.successors().into_iter();
        successors.find(|node| !self.state.failed.contains_key(*node))
    }

    /// The place of a node among the preferred ones; the others come last.
    pub fn preference(&self, node: &str) -> usize {
        let preference = self
            .readiness(node)
            .and_then(|readiness| readiness.preference);
        preference.unwrap_or(usize::MAX)
    }
}

impl ServiceState {
    /// Parses the stored text.
    pub fn from_json(json: &str) -> Result<Self, serde_json::Error> {
        format::read(json)
    }

    /// Whether it differs from the state before only in what agents note for each other.
    pub fn only_notes_files(&self, before: &Self) -> bool {
        let without_notes = Self {
            serial: before.serial,
            worked: before.worked.clone(),
            proven_by_start: before.proven_by_start.clone(),
            templates: before.templates.clone(),
            running: before.running.clone(),
            ..self.clone()
        };
        without_notes == *before
    }
}

impl Readiness {
    /// The text to store.
    pub fn to_json(&self) -> String {
        format::write(self)
    }
}

#[cfg(test)]
mod tests;
