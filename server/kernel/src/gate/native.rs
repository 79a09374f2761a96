//! Holdfast's own API at the gate.

mod methods;

use std::{sync::Arc, time::Instant};

use http::HeaderMap;
use tonic::Status;
use tracing::Span;

use super::{POLICY_TIMEOUT, Protocol, generation, method::Method, release, witness};
use crate::{
    access::{Caller, Required},
    context::NodeContext,
    identity::tls::dial,
    status::Reason,
};

/// The name of the metadata with which a client names its cluster.
pub const CLUSTER: &str = "holdfast-cluster";

/// The name of the metadata in which every response gives the member id of the leader, as far as the node knows it.
pub const LEADER: &str = "holdfast-leader";

/// The API for clients and peers.
pub struct Native(pub Arc<NodeContext>);

impl Protocol for Native {
    const METHODS: &'static [Method] = methods::METHODS;

    fn unlisted(path: &str) -> &'static Method {
        if path.starts_with(RAFT_PATH) {
            &RAFT
        } else if path.starts_with("/grpc.") {
            &HEALTH_OR_REFLECTION
        } else {
            &UNKNOWN
        }
    }

    fn early_refusal(&self, caller: &Caller, headers: &HeaderMap) -> Option<Status> {
        generation::refusal(&self.0, caller, headers)
    }

    fn refusal(&self, method: &Method, headers: &HeaderMap) -> Option<Status> {
        let (context, cluster) = (&self.0, &*self.0.cluster);
        // Otherwise its vote or its acknowledgement would count for that member.
        if let Some(meant) = dial::addressee_of(headers).filter(|meant| *meant != context.id) {
            return Some(Status::unavailable(format!(
                "member {} answers in place of member {meant}; start that one with its own folder",
                context.id
            )));
        }
        if let Some(why) = context.fence.reason()
            && !method.is_served_when_fenced
        {
            return Some(Reason::Fenced.status(why.to_string()));
        }
        if let Some(meant) = headers.get(CLUSTER)
            && meant.as_bytes() != cluster.as_bytes()
        {
            return Some(Reason::WrongCluster.status(format!(
                "this node belongs to cluster {cluster}, not to the requested one; use a context or endpoints \
                 of that cluster"
            )));
        }
        (context.is_witness && !method.is_served_by_witness).then(|| witness::refusal(context))
    }

    fn must_wait(&self, method: &Method, caller: &Caller, headers: &HeaderMap) -> bool {
        method.name == RAFT.name && release::unchecked(&self.0, caller, headers).is_some()
    }

    async fn confirm(
        &self,
        method: &Method,
        caller: &Caller,
        headers: &HeaderMap,
    ) -> Result<(), Status> {
        if let Some(name) = release::unchecked(&self.0, caller, headers)
            && method.name == RAFT.name
        {
            return release::check(&self.0, name).await;
        }
        let deadline = Instant::now() + POLICY_TIMEOUT;
        self.0
            .permit(caller, deadline, |_, permit| permit.meets(method.required))
            .await
    }

    fn span(method: &Method, caller: &Caller) -> Span {
        tracing::info_span!("request", method = method.name, author = %caller.author())
    }

    fn describe(&self, response: &mut HeaderMap, is_served: bool) {
        if let Some(leader) = self.0.leadership().leader.filter(|_| is_served) {
            response.insert(LEADER, leader.0.into());
        }
        generation::name(&self.0, response);
    }
}

/// Whether a method only elects or follows a leader. A removed voter may use these until the quorum no longer
/// counts it: it may have the longest log, and then nobody else can be elected to complete its removal.
pub(super) fn is_consensus(path: &str) -> bool {
    path.strip_prefix(RAFT_PATH)
        .is_some_and(|method| !["Forward", "ReadIndex"].contains(&method))
}

const RAFT_PATH: &str = "/holdfast.peer.v1.Raft/";
/// Raft counts its own messages. A removed node may be needed for the change that removes it, and a node with a diverged state
/// has stopped its replica.
const RAFT: Method = Method::new("holdfast.peer.v1.Raft", Required::Node)
    .uncounted()
    .when_fenced();
const HEALTH_OR_REFLECTION: Method = Method::new("other", Required::Open)
    .when_fenced()
    .on_witness();
/// The router reports it as not found.
const UNKNOWN: Method = Method::new("other", Required::Certificate);
