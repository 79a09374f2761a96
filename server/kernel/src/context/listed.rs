//! What a running replica knows about the addresses of its list.

use std::sync::Arc;

use super::NodeContext;
use crate::{
    dir::starts::Starts,
    health::status::members,
    listed::{
        ReplicaList,
        greeting::{Cluster, Greeter, Stage},
    },
};

/// The settings of a listed replica.
pub struct Listed {
    pub list: ReplicaList,
    /// See [`Cluster::founders`].
    pub founders: Vec<u64>,
    /// Whether this start waits until a majority of the list has joined.
    pub is_forming: bool,
}

/// The result of the last look at the list. A node without a list keeps the default.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct ListStatus {
    /// Whether the replica refuses writes until a majority of the list has joined its cluster.
    pub(crate) awaits_majority: bool,
    /// The addresses that do not answer as voters of its cluster.
    pub(crate) missing: Vec<String>,
    /// Those of them that serve another cluster with the same secret.
    pub(crate) foreign: Vec<String>,
    /// The addresses of the voters that run with another secret.
    pub(crate) other_secret: Vec<String>,
    /// The ids of the voters outside the list that somebody may have to remove.
    pub(crate) unlisted: Vec<u64>,
}

impl ListStatus {
    /// Why the listed replicas are not one cluster.
    pub(crate) fn problem(&self) -> Option<String> {
        self.second_cluster().or_else(|| {
            let missing = self.missing.join(", ");
            let why =
                "no majority of the listed replicas is known to have joined, so this replica refuses writes";
            self.awaits_majority
                .then(|| format!("{why}; it waits for {missing}"))
        })
    }

    /// Describes the other cluster, if there is one.
    pub(crate) fn second_cluster(&self) -> Option<String> {
        if self.foreign.is_empty() {
            return None;
        }
        let advice = if self.awaits_majority {
            "this cluster has no majority of the listed replicas, so it refuses writes. Choose the cluster whose data you \
             keep, stop the replicas of the others, move their folders away, and start them again. If several were restored, \
             keep one running, and use the repair `replace` on the others"
        } else {
            "stop the program there, move its folder away, and start it again"
        };
        let foreign = self.foreign.join(", ");
        Some(format!(
            "another cluster with the same secret runs at {foreign}; {advice}"
        ))
    }
}

impl NodeContext {
    /// Fails with the reason while this replica waits for a majority of its list.
    pub fn check_majority_has_joined(&self) -> Result<(), String> {
        let status = self.list_status.borrow();
        if !status.awaits_majority {
            return Ok(());
        }
        status.problem().map_or(Ok(()), Err)
    }

    /// The listed addresses at which the cluster has no member.
    pub(crate) fn not_joined(&self) -> Vec<String> {
        let members = self.read(members);
        let others = self.listed.iter().flat_map(|listed| listed.list.others());
        others
            .filter(|address| members.iter().all(|member| member.address != **address))
            .cloned()
            .collect()
    }

    /// Changes what the folder remembers. The node also works without that.
    pub(crate) fn remember(&self, change: impl FnOnce(&mut Starts)) {
        if let Err(error) = self.dir.update_starts(change) {
            tracing::warn!(%error, "could not store what this replica knows about its list");
        }
    }

    /// Answers the other listed replicas, if this node has a list.
    pub fn greeter(self: &Arc<Self>) -> Option<Greeter> {
        let listed = self.listed.as_ref()?;
        let founders = listed.founders.clone();
        let context = Arc::clone(self);
        let stage = move || {
            // A node without the key of the CA admits nobody, so nobody uses its pin.
            let ca_pin = context.ca.current().map(|ca| *ca.pin().as_bytes());
            let has_quorum = *context.quorum.borrow() && context.fence.reason().is_none();
            let members = context.read(members).into_iter();
            Stage::Member(Cluster {
                id: context.cluster.to_string(),
                ca_pin: ca_pin.unwrap_or_default(),
                can_admit: has_quorum && ca_pin.is_some(),
                founders: founders.clone(),
                members: members.map(|it| (it.name, it.address)).collect(),
                name: Some(context.name.to_string()),
                by_secret: context.dir.starts().unwrap_or_default().by_secret,
                ..Cluster::default()
            })
        };
        Some(Greeter {
            list: listed.list.clone(),
            stage: Arc::new(stage),
        })
    }
}
