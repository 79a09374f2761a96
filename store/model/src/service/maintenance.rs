//! The time for which a service runs without its agent and without the cluster.
//!
//! Invariant: the record is committed before the guard is disarmed. It is removed only after the guard is armed or the service
//! has ended, or when an operator declares the node switched off.

use serde::{Deserialize, Serialize};

use super::{Service, ServiceState};
use crate::record::{Violation, require};

/// A holder whose guard may be disarmed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// The serial of the state with which it began.
    pub serial: u64,
    /// The holder's node.
    pub node: String,
    /// The holder's fencing token.
    pub token: u64,
    /// How far it is.
    pub stage: Stage,
}

/// What the holder has confirmed, or is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// It is asked to disarm its guard.
    Beginning,
    /// Nodes and agents can be stopped.
    Disarmed,
    /// It is asked to arm its guard. The pause then ends, too.
    Ending,
}

impl Service {
    /// The stage of its maintenance, if it has one.
    pub fn stage(&self) -> Option<Stage> {
        Some(self.state.maintenance.as_ref()?.stage)
    }

    /// Whether the cluster was restored to a state from before this maintenance, and no node has taken over since.
    pub fn has_lost(&self, maintenance: &Maintenance) -> bool {
        let holder = self.holder.as_ref();
        self.state.serial < maintenance.serial
            && holder.is_none_or(|holder| holder.token <= maintenance.token)
    }

    pub(super) fn begin_maintenance(&self, state: &mut ServiceState) -> Result<(), Violation> {
        let name = &self.name;
        if state.maintenance.is_some() {
            return Ok(());
        }
        let holder = self.holder.as_ref().filter(|_| !state.is_stopped);
        let holder = holder.ok_or_else(|| {
            Violation(format!(
                "{name} does not run; start it first, or pause it without --maintenance"
            ))
        })?;
        require(
            self.active_readiness()
                .is_some_and(|agent| agent.can_disarm),
            || {
                format!(
                    "an older agent has started {name} on {}; upgrade the agents, then move the service, or stop and start it",
                    holder.node
                )
            },
        )?;
        state.maintenance = Some(Maintenance {
            serial: state.serial + 1,
            node: holder.node.clone(),
            token: holder.token,
            stage: Stage::Beginning,
        });
        Ok(())
    }

    /// Changes nothing while the restored state has an earlier holder or maintenance.
    pub(super) fn recall(&self, state: &mut ServiceState, lost: &Maintenance) {
        let is_same = self
            .holder
            .as_ref()
            .is_none_or(|holder| holder.token == lost.token);
        if self.has_lost(lost) && is_same && state.maintenance.is_none() {
            // With its serial, so that no agent recalls it again.
            (state.serial, state.is_paused, state.moving) = (lost.serial, true, None);
            state.maintenance = Some(Maintenance {
                stage: Stage::Beginning,
                ..lost.clone()
            });
        }
    }
}

impl ServiceState {
    pub(super) fn advance(&mut self, from: Stage, to: Stage) {
        if let Some(maintenance) = self.maintenance.as_mut().filter(|it| it.stage == from) {
            maintenance.stage = to;
        }
    }

    pub(super) fn end_maintenance(&mut self) {
        if let Some(maintenance) = self.maintenance.take() {
            self.ended_maintenance = Some(maintenance.serial);
            self.is_paused = self.is_stopped || maintenance.stage != Stage::Ending;
        }
    }
}

impl Maintenance {
    /// Why the service cannot be changed now.
    pub(super) fn refusal(&self, service: &Service) -> String {
        let (name, node) = (&service.name, &self.node);
        format!(
            "{name} is in maintenance, and may run on {node}; start the agent there, and run `kvctl service resume {name}` \
             (if {node} is switched off, add --force in `kvctl`)"
        )
    }
}
