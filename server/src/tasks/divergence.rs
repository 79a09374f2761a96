//! Detects divergence: each node compares the hash of its state with its peers'.
//!
//! A node that differs from a majority of the members at the same log index has applied a command
//! differently, because of faulty memory, a faulty disk or a bug. It fences itself and transfers
//! leadership. The process continues only to report this, and does not start again with the same folder.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use holdfast_proto::peer::v1 as peer;
use holdfast_raft::PeerNode;

use crate::{
    context::{NodeContext, leader::TRANSFER_TIMEOUT, peers::request_within},
    dir::NodeDir,
    status::Reason,
    tasks::membership,
};

/// Runs until the node stops or is fenced.
pub(crate) async fn run(context: Arc<NodeContext>, dir: Arc<NodeDir>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = context.closing.cancelled() => return,
        }
        // Under load peers have already passed the newest index, but every node keeps the hashes of
        // milestones. While idle, the newest index covers the most.
        let applied = context.replica.store().applied();
        for index in [applied, applied - applied % MILESTONE] {
            if differs_at(&context, index).await {
                raise(&context, &dir, index).await;
                return;
            }
        }
    }
}

/// Returns whether this node's hash at an index differs from that of a majority.
async fn differs_at(context: &NodeContext, index: u64) -> bool {
    let Some(own) = context.replica.store().hash_at(index) else {
        return false;
    };
    let status = context.replica.status();
    let peers = status.nodes.iter().filter(|node| node.id != context.id);
    let theirs: Vec<Bytes> = peers
        .map(|peer| async move {
            let hash = hash_of(context, peer, index).await?;
            // After a fork, this node may have the only copy of acknowledged writes, so it must stay available
            // for a backup.
            let counts =
                hash[..] == own.as_bytes()[..] || !context.replica.is_forked_from(peer).await;
            counts.then_some(hash)
        })
        .collect::<FuturesUnordered<_>>()
        .filter_map(|hash| async move { hash })
        .collect()
        .await;
    differs(own.as_bytes(), &theirs, status.nodes.len())
}

/// Returns whether more than half of all `members` agree on another hash.
fn differs(own: &[u8], theirs: &[Bytes], members: usize) -> bool {
    theirs.iter().any(|hash| {
        let same = theirs.iter().filter(|other| *other == hash).count();
        hash[..] != *own && same * 2 > members
    })
}

/// Requests a peer's hash at an index, with retries in case it lags.
async fn hash_of(context: &NodeContext, peer: &PeerNode, index: u64) -> Option<Bytes> {
    let mut client = context.peers.client(peer).ok()?;
    for _ in 0..ATTEMPTS {
        let message = peer::StateHashRequest { index };
        let answer = match client
            .state_hash(request_within(message, REQUEST_TIMEOUT))
            .await
        {
            Ok(answer) => answer.into_inner(),
            Err(refusal) => {
                if Reason::Removed.is_of(&refusal) {
                    membership::note_removal(context);
                }
                return None;
            }
        };
        if answer.index == index {
            return Some(answer.hash);
        }
        tokio::time::sleep(PAUSE).await;
    }
    None
}

async fn raise(context: &NodeContext, dir: &NodeDir, index: u64) {
    let why = format!(
        "this node's state differs from that of most other nodes at log index {index}, so it serves no \
         requests; keep its folder for analysis, remove the member and join it again"
    );
    if context.fence.raise(&why) {
        tracing::error!(index, "{why}");
    }
    if let Err(error) = dir.mark_fenced(&why) {
        tracing::error!(%error, "could not store that this node is fenced; do not start it again");
    }
    if context.leadership().leader == Some(context.id) {
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        if let Err(error) = context.replica.transfer_leader(None, deadline.into()).await {
            tracing::error!(%error, "a fenced leader could not transfer leadership; it stops");
        }
    }
    context.replica.shutdown().await;
}

/// The store keeps the hash of every index that is a multiple of this.
const MILESTONE: u64 = 256;
const INTERVAL: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const ATTEMPTS: usize = 5;
const PAUSE: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    fn hashes(bytes: &[u8]) -> Vec<Bytes> {
        bytes
            .iter()
            .map(|byte| Bytes::copy_from_slice(&[*byte]))
            .collect()
    }

    #[test]
    fn only_a_majority_of_all_members_fences_a_node() {
        assert!(differs(&[1], &hashes(&[2, 2]), 3));
        assert!(
            !differs(&[1], &hashes(&[2]), 3),
            "one against one proves nothing"
        );
        assert!(
            !differs(&[1], &hashes(&[1, 2]), 3),
            "the other one is wrong"
        );
        assert!(!differs(&[1], &hashes(&[2, 3]), 3));
        assert!(!differs(&[1], &hashes(&[2, 2]), 5));
        assert!(!differs(&[1], &[], 1));
    }
}
