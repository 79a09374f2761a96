//! The smallest reads under a prefix, which tell a mirror about the cluster.

use std::{sync::Arc, time::Instant};

use bytes::Bytes;
use futures::future;
use holdfast_proto::{KeyRange, v1};

use crate::{
    Client, RangeOptions,
    transport::{attempt::Attempt, node::Node},
};

/// Returns the cluster's latest revision and when it was requested. `None`: no majority responded.
pub(super) async fn newest_revision(client: Client, prefix: Bytes) -> Option<(u64, Instant)> {
    let asked = Instant::now();
    let options = RangeOptions {
        count_only: true,
        limit: 1,
        ..RangeOptions::default()
    };
    let page = client.range(first_key(prefix), options).await.ok()?;
    Some((page.revision, asked))
}

/// Asks all nodes after the hedging delay, and returns the first that serves the prefix. Asked in turn, each machine
/// that is switched off would cost a timeout.
pub(super) async fn responsive_node(client: Client, prefix: Bytes) -> Option<Arc<Node>> {
    tokio::time::sleep(client.options().hedge_after).await;
    client.nodes().add_remembered();
    let nodes = Some(client.nodes().all()).filter(|nodes| nodes.len() > 1)?;
    let request = v1::RangeRequest {
        range: Some(first_key(prefix).into()),
        count_only: true,
        consistency: v1::Consistency::Local.into(),
        ..v1::RangeRequest::default()
    };
    let mut reads = Vec::new();
    for node in nodes.iter() {
        let attempt = Attempt::new(node, client.timeout());
        let request = attempt.request(request.clone());
        reads.push(Box::pin(async move {
            let read = attempt.kv().range(request).await;
            read.map(|_| Arc::clone(attempt.node()))
        }));
    }
    Some(future::select_ok(reads).await.ok()?.0)
}

/// Permission for the prefix covers this range.
fn first_key(prefix: Bytes) -> KeyRange {
    let first = if prefix.is_empty() {
        Bytes::from_static(b"\0")
    } else {
        prefix
    };
    let end = [&first[..], b"\0"].concat();
    KeyRange::between(first, Some(end.into()))
}
