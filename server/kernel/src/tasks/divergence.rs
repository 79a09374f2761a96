//! Detects divergence: each node compares the hash of its state with its peers'.
//!
//! A node that differs from a majority of the members at the same log index has applied a command
//! differently, because of faulty memory, a faulty disk or a bug. It fences itself and transfers
//! leadership. The process continues only to report this, and does not start again with the same folder.
//!
//! So does a node that has returned to a time before others joined, and would continue as a second cluster.
//!
//! A node that has committed other entries than the majority is fenced, too. But it may have the only copy of
//! acknowledged writes, so it makes backups until it stops, and its folder can be saved or recovered.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::future::join_all;
use holdfast_proto::{NodeId, peer::v1 as peer};
use holdfast_raft::PeerNode;

use crate::{
    context::{NodeContext, leader::TRANSFER_TIMEOUT, peers::request_within},
    dir::NodeDir,
    status::Reason,
    tasks::membership,
};

/// Runs until the node stops or is fenced.
pub(crate) async fn run(context: Arc<NodeContext>, dir: Arc<NodeDir>) {
    let why = tokio::select! {
        index = until_different(&context, &dir) => format!(
            "this node's state differs from that of most other nodes at log index {index}, so it serves no \
             requests; keep its folder for analysis, remove the member and join it again"
        ),
        () = until_second_cluster(&context, &dir) => SECOND_CLUSTER.to_owned(),
        () = context.closing.cancelled() => return,
    };
    raise(&context, &dir, &why).await;
}

/// Returns the log index at which this node differs.
async fn until_different(context: &NodeContext, dir: &NodeDir) -> u64 {
    let mut ticks = super::ticks(INTERVAL);
    loop {
        ticks.tick().await;
        // Under load peers have already passed the newest index, but every node keeps the hashes of
        // milestones. While idle, the newest index covers the most.
        let applied = context.replica.store().applied();
        for index in [applied, applied - applied % MILESTONE] {
            if !differs_at(context, index).await {
                continue;
            }
            if !has_fork(context).await {
                return index;
            }
            isolate(context, dir).await;
        }
    }
}

/// Whether other entries, and not their execution, explain a different hash.
async fn has_fork(context: &NodeContext) -> bool {
    let nodes = context.replica.status().nodes;
    let peers = nodes.iter().filter(|node| node.id != context.id);
    let forks = peers.map(|peer| context.replica.is_forked_from(peer));
    join_all(forks).await.contains(&true)
}

async fn isolate(context: &NodeContext, dir: &NodeDir) {
    if context.fence.raise(FORKED) {
        tracing::error!("{FORKED}");
        context.replica.isolate();
        if let Err(error) = dir.mark_forked(FORKED) {
            tracing::error!(%error, "could not store that this node is fenced; do not start it again");
        }
        // The comparison of the logs tells the peers.
        has_fork(context).await;
        context.fence.settled.cancel();
    }
}

/// Meanwhile isolates this node if most voters have other entries. They may no longer have a hash to compare with.
async fn until_second_cluster(context: &NodeContext, dir: &NodeDir) {
    loop {
        context.replica.fork_found().await;
        let forked = context.replica.health().forked_from;
        if !forked.is_empty() {
            let status = context.replica.status();
            let voters = forked.iter().filter(|id| status.voters.contains(id));
            if voters.count() * 2 > status.voters.len() {
                isolate(context, dir).await;
            }
            // Learners cannot outnumber anybody.
            let others = forked
                .into_iter()
                .filter(|id| !status.learners.contains(id));
            if is_second_cluster(&status.voters, &others.collect::<Vec<_>>()) {
                return;
            }
        }
    }
}

/// Whether the nodes with this history are a quorum only because they do not know all those with the other one.
fn is_second_cluster(voters: &BTreeSet<NodeId>, forked: &[NodeId]) -> bool {
    let here = voters.iter().filter(|id| !forked.contains(id)).count();
    here * 2 > voters.len() && here <= forked.len()
}

/// Returns whether this node's hash at an index differs from that of a majority.
async fn differs_at(context: &NodeContext, index: u64) -> bool {
    let Some(own) = context.replica.store().hash_at(index) else {
        return false;
    };
    let status = context.replica.status();
    let peers = status.nodes.iter().filter(|node| node.id != context.id);
    let hashes = join_all(peers.map(|peer| hash_of(context, peer, index))).await;
    let theirs: Vec<Bytes> = hashes.into_iter().flatten().collect();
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
                context.learn_generation(refusal.metadata());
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

async fn raise(context: &NodeContext, dir: &NodeDir, why: &str) {
    if context.fence.raise(why) {
        tracing::error!("{why}");
    }
    if let Err(error) = dir.mark_fenced(why) {
        tracing::error!(%error, "could not store that this node is fenced; do not start it again");
    }
    if context.leadership().leader == Some(context.id) {
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        if let Err(error) = context.replica.transfer_leader(None, deadline.into()).await {
            tracing::error!(%error, "a fenced leader could not transfer leadership; it stops");
        }
    }
    context.replica.shutdown().await;
    context.fence.settled.cancel();
}

const FORKED: &str = "this node has committed other writes than most other nodes, so it serves no requests; back it up \
     (`kvctl backup create --node`, or `kvd recover --dir DIR --save FILE` once it is stopped); then remove the member and join it again";
const SECOND_CLUSTER: &str = "this node has returned to a time before other members joined, and has committed \
     other writes than they, so it serves no requests; keep its folder, remove the member and join it again";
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
    fn only_a_quorum_that_is_outnumbered_is_a_second_cluster() {
        let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let is =
            |voters, forked| is_second_cluster(&ids(voters).into_iter().collect(), &ids(forked));
        assert!(is(&[1], &[2, 3]) && is(&[1], &[2]) && is(&[1, 2, 3], &[3, 4, 5]));
        assert!(
            !is(&[1, 2, 3], &[1]) && !is(&[1, 2, 3], &[4]),
            "the majority"
        );
        assert!(!is(&[1, 2, 3], &[1, 2, 4]), "a minority commits nothing");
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
