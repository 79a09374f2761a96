//! Whether a node is alive, and whether requests should be sent to it.

use std::sync::{Arc, OnceLock};

use holdfast_etcd::Probes;
use holdfast_kernel::{context::NodeContext, health::replication::STALLED_SYNC_MS};

/// The health of a node.
#[derive(Clone)]
pub struct Health {
    context: Arc<NodeContext>,
}

impl Health {
    pub(super) fn of(context: Arc<NodeContext>) -> Self {
        Self { context }
    }

    /// For the etcd port.
    pub(super) fn into_probes(self) -> Probes {
        let health = self.clone();
        Probes {
            live: Box::new(move || health.alive()),
            ready: Box::new(move || self.ready()),
            metrics: OnceLock::new(),
        }
    }

    /// Whether the process works; otherwise the reason.
    pub fn alive(&self) -> Result<(), String> {
        if let Some(why) = self.context.fence.reason() {
            return Err(why.to_string());
        }
        match &*self.context.replica.failure().borrow() {
            Some(why) => Err(why.clone()),
            None => Ok(()),
        }
    }

    /// How many certificates somebody has to renew within each of these numbers of days.
    #[cfg(feature = "programs")]
    pub(crate) fn expiring_certificates(&self, days: [u32; 3]) -> [usize; 3] {
        holdfast_kernel::health::expiry::counts(&self.context, days)
    }

    /// The findings of a moment ago.
    #[cfg(feature = "programs")]
    pub(crate) fn findings(&self) -> Arc<[holdfast_kernel::context::findings::Finding]> {
        self.context.findings.latest()
    }

    /// The conditions of the apps and services of a moment ago.
    #[cfg(feature = "programs")]
    pub(crate) fn conditions(&self) -> Vec<holdfast_model::condition::Condition> {
        self.context.findings.conditions.lock().clone()
    }

    /// Whether requests should be sent here; otherwise the reason.
    pub fn ready(&self) -> Result<(), String> {
        self.alive()?;
        if self.context.closing.is_cancelled() {
            return Err("the node is stopping".to_owned());
        }
        self.context.check_majority_has_joined()?;
        let (id, replica) = (self.context.id, &self.context.replica);
        let Some(role) = self.context.own_role() else {
            return Err("the node does not know yet that it is a member".to_owned());
        };
        if replica.health().pending_sync.as_millis() >= STALLED_SYNC_MS.into() {
            return Err("a write to the node's disk has not returned".to_owned());
        }
        match self.context.leadership() {
            leadership if leadership.leader == Some(id) && !leadership.is_self_ready => {
                Err("the node is the leader, but not ready yet".to_owned())
            }
            leadership if leadership.leader.is_none() => Err("no leader is known".to_owned()),
            _ if !self.has_quorum() => Err("no majority of the voters responds".to_owned()),
            _ if role.votes() && !replica.status().voters.contains(&id) => {
                Err("the node does not vote yet; it first has to receive the data".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// Whether there is a leader with a majority of the voters.
    pub fn has_quorum(&self) -> bool {
        *self.context.quorum.borrow()
    }
}
