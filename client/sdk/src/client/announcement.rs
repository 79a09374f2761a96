//! Tells all nodes that this client renews leases.
//!
//! A node prefers the connections on which leases are renewed, but renewals go to the leader. Without the announcement,
//! the first renewal after the loss of the leader would wait behind all other clients that change their node then.

use std::time::{Duration, Instant};

use super::Client;
use crate::transport::attempt::Attempt;

impl Client {
    /// Sends a keep-alive without any lease to each node, in the background. Does nothing if it did so recently.
    pub(crate) fn announce_renewals(&self) {
        let nodes = self.nodes().all();
        let mut announced_at = self.inner.announced_at.lock();
        if nodes.len() == 1 || announced_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return;
        }
        *announced_at = Some(Instant::now());
        for node in nodes.iter().filter(|node| !node.is_witness()) {
            tokio::spawn(announce(Attempt::new(node, INTERVAL)));
        }
    }
}

async fn announce(attempt: Attempt) {
    let request = attempt.request(futures::stream::empty());
    // A node that misses this announcement gets the next one.
    if let Ok(responses) = attempt.lease().keep_alive(request).await {
        let _ = tokio::time::timeout(INTERVAL, responses.into_inner().message()).await;
    }
}

/// Nodes restart, and connections are replaced.
const INTERVAL: Duration = Duration::from_secs(10);
