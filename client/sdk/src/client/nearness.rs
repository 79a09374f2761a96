//! In a cluster with a second site, finds out which nodes are near this client.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use holdfast_proto::v1;

use crate::{
    Client,
    transport::{attempt::Attempt, node::Node},
};

impl Client {
    /// Marks the nodes that take much longer than the nearest. Until then, standbys count as distant.
    pub(crate) async fn measure_distances(&self) {
        let nodes = self.nodes().all();
        let times = join_all(nodes.iter().map(|node| self.round_trip(node))).await;
        let nearest = times.iter().flatten().min().copied().unwrap_or_default();
        for (node, time) in nodes.iter().zip(times) {
            if let Some(time) = time {
                node.note_distant(time > nearest + NEAR);
            }
        }
    }

    /// The shortest of a few, because the first includes the handshake.
    async fn round_trip(&self, node: &Arc<Node>) -> Option<Duration> {
        let (mut shortest, timeout) = (Duration::MAX, self.options().attempt_timeout);
        for _ in 0..SAMPLES {
            let (attempt, began) = (Attempt::new(node, timeout), Instant::now());
            let request = attempt.request(v1::StatusRequest { local: true });
            let mut cluster = attempt.cluster();
            let response = tokio::time::timeout(timeout, cluster.status(request)).await;
            response.ok()?.ok().filter(|_| !node.is_witness())?;
            shortest = shortest.min(began.elapsed());
        }
        Some(shortest)
    }
}

const SAMPLES: usize = 3;
const NEAR: Duration = Duration::from_millis(20);
