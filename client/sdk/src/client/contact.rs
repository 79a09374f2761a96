//! The first contact with a cluster, and learning its members and its leader.

use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use holdfast_proto::{Backoff, v1};

use super::Client;
use crate::{
    ConnectError,
    client::call::is_about_trust,
    reason::{self, FailureClass},
    transport::{
        attempt::Attempt,
        circuit::jittered,
        member_file::MemberFile,
        node::{Needs, Node},
    },
};

impl Client {
    /// Saves the members in a file, and tries those of an earlier run when an address of the context fails.
    #[doc(hidden)]
    pub fn remember_members(&self, file: MemberFile) {
        self.nodes().remember_in(file);
    }

    /// Waits a moment for a member list that is on its way, before a program ends.
    #[doc(hidden)]
    pub async fn until_members_known(&self) {
        let deadline = Instant::now() + self.options().hedge_after;
        while self.inner.refreshing.load(Ordering::Acquire) && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        self.nodes().save_generation();
    }

    /// Contacts all nodes and returns when the first has responded.
    #[doc(hidden)]
    pub async fn wait_for_server(&self) -> Result<(), ConnectError> {
        let started = Instant::now();
        self.renew_if_expired(self.timeout).await;
        let mut rejected = None;
        let mut last = String::new();
        let mut pause = BACKOFF.pauses();
        while started.elapsed() < self.timeout {
            let probe =
                |node: Arc<Node>| async move { self.probe(&node).await.map_err(|e| (node, e)) };
            let mut probes: FuturesUnordered<_> =
                self.nodes().all().iter().cloned().map(probe).collect();
            let mut pending = false;
            loop {
                let response =
                    tokio::time::timeout(self.options().hedge_after, probes.next()).await;
                let failed = match response {
                    Ok(Some(Ok(()))) => return Ok(()),
                    Ok(None) => break,
                    Ok(Some(Err(failed))) => Some(failed),
                    Err(_) => None,
                };
                probes.extend(self.nodes().add_remembered().into_iter().map(probe));
                let Some((node, status)) = failed else {
                    continue;
                };
                if let Some(result) = self.agent_connected(&status) {
                    return result;
                }
                last = format!("{}: {}", node.address(), reason::describe(&status));
                if node.classify(&status) == FailureClass::Untrusted || is_about_trust(&status) {
                    rejected = Some(last.clone());
                } else {
                    pending = true;
                }
            }
            // Another node may still accept this client, so wait a moment for those without a
            // response.
            if (!pending || started.elapsed() > REJECTION_GRACE)
                && let Some(message) = rejected
            {
                return Err(ConnectError::Unauthorized { message });
            }
            tokio::time::sleep(jittered(pause())).await;
        }
        let waited = started.elapsed();
        if last.is_empty() {
            last = self.nodes().unavailable_reason(started);
        }
        Err(match (rejected, &self.inner.agent) {
            (Some(message), _) => ConnectError::Unauthorized { message },
            (None, Some(_)) => ConnectError::NoAgent { waited, last },
            (None, None) => ConnectError::Unreachable { waited, last },
        })
    }

    /// Whether an agent's response to [`Client::probe`] completes the connection. An agent without
    /// a reachable server still serves its last known state.
    fn agent_connected(&self, status: &tonic::Status) -> Option<Result<(), ConnectError>> {
        let socket = self.inner.agent.as_ref()?;
        if reason::node_is_healthy(status) {
            return Some(Ok(()));
        }
        let refuses = status.code() == tonic::Code::PermissionDenied;
        refuses.then(|| {
            Err(ConnectError::AgentRefuses {
                socket: socket.clone(),
                message: status.message().to_owned(),
            })
        })
    }

    /// Asks a node for its identity and its leader. Needs no majority.
    async fn probe(&self, node: &Arc<Node>) -> Result<(), tonic::Status> {
        let attempt = Attempt::new(node, self.options().attempt_timeout.min(self.timeout));
        let request = attempt.request(v1::StatusRequest { local: true });
        let response = attempt.cluster().status(request).await?.into_inner();
        self.nodes().record_response(node, Needs::Node);
        if let Some(header) = &response.header {
            self.record_cluster_name(header);
            self.nodes()
                .apply_header(node, header, Some(response.leader));
        }
        self.nodes().continue_with(node);
        self.refresh_leader(node);
        Ok(())
    }

    /// Fetches the member list and the leader from one node.
    async fn fetch_members(&self, node: &Arc<Node>) -> Result<(), tonic::Status> {
        let attempt = Attempt::new(node, self.options().attempt_timeout.min(self.timeout));
        let request = attempt.request(v1::MemberListRequest {});
        let known_term = self.nodes().term();
        let response = attempt.cluster().member_list(request).await?.into_inner();
        self.nodes().record_response(node, Needs::Node);
        if let Some(header) = &response.header {
            // A majority has confirmed this response.
            if header.term < known_term {
                self.nodes().forget_versions();
            }
            self.nodes()
                .apply_header(node, header, Some(response.leader));
        }
        self.nodes().apply_members(&response);
        Ok(())
    }

    /// Refreshes the leader and the member list in the background, from the node that reported a
    /// change.
    pub(crate) fn refresh_leader(&self, node: &Arc<Node>) {
        // An agent handles failover itself.
        if self.inner.agent.is_some() || self.inner.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let (client, node) = (self.clone(), Arc::clone(node));
        tokio::spawn(async move {
            if let Err(status) = client.fetch_members(&node).await {
                tracing::debug!(
                    status = status.message(),
                    "the leader and members could not be refreshed"
                );
            }
            client.inner.refreshing.store(false, Ordering::Release);
            if client.nodes().has_standbys() {
                client.measure_distances().await;
            }
        });
    }
}

/// How long nodes without a response may outweigh one that rejects this client.
const REJECTION_GRACE: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::from_millis(20, 500);
