//! How long the log of each peer has been behind without progress, as the leader sees it.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use holdfast_proto::NodeId;
use holdfast_raft::ReplicaStatus;
use parking_lot::Mutex;

/// Observed periodically. Empty on other nodes than the leader.
#[derive(Default)]
pub(crate) struct Stalls(Mutex<HashMap<NodeId, Progress>>);

struct Progress {
    matched: Option<u64>,
    /// Since when the peer is behind without progress.
    since: Option<Instant>,
}

impl Stalls {
    /// Compares the progress of all peers with that at the last call. A snapshot on its way is progress, too.
    pub(crate) fn observe(
        &self,
        status: &ReplicaStatus,
        receiving_snapshots: &[NodeId],
        now: Instant,
    ) {
        let mut known = self.0.lock();
        known.retain(|id, _| status.peers.iter().any(|peer| peer.id == *id));
        for peer in &status.peers {
            let is_behind = peer.matched < status.last_log;
            let progress = known.entry(peer.id).or_insert(Progress {
                matched: peer.matched,
                since: None,
            });
            let has_moved = std::mem::replace(&mut progress.matched, peer.matched) != peer.matched;
            let is_receiving = peer.is_responsive() && receiving_snapshots.contains(&peer.id);
            progress.since = match is_behind {
                true if !has_moved && !is_receiving => progress.since.or(Some(now)),
                true => Some(now),
                false => None,
            };
        }
    }

    /// How long a peer has made no progress, although it is behind.
    pub(crate) fn stalled(&self, id: NodeId, now: Instant) -> Duration {
        let since = self.0.lock().get(&id).and_then(|progress| progress.since);
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }
}

#[cfg(test)]
mod tests {
    use holdfast_raft::{PeerProgress, ReplicaRole};

    use super::*;

    fn status(last: u64, matched: u64) -> ReplicaStatus {
        ReplicaStatus {
            id: NodeId(1),
            term: 1,
            leader: Some(NodeId(1)),
            role: ReplicaRole::Leader,
            voters: [NodeId(1), NodeId(2)].into(),
            learners: [].into(),
            changing: false,
            nodes: Vec::new(),
            last_log: Some(last),
            committed: None,
            applied: None,
            snapshot: None,
            purged: None,
            peers: vec![PeerProgress {
                id: NodeId(2),
                matched: Some(matched),
                last_ack_ms: None,
            }],
        }
    }

    #[test]
    fn a_peer_stalls_while_it_is_behind_without_progress() {
        let (stalls, start) = (Stalls::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let stalled = |seconds| stalls.stalled(NodeId(2), at(seconds)).as_secs();
        stalls.observe(&status(9, 9), &[], at(0));
        assert_eq!(stalled(5), 0, "it has everything");
        stalls.observe(&status(20, 9), &[], at(5));
        stalls.observe(&status(30, 9), &[], at(8));
        assert_eq!(stalled(15), 10);
        stalls.observe(&status(30, 12), &[], at(16));
        assert_eq!(stalled(17), 1, "it moves again");
        stalls.observe(&status(30, 30), &[], at(18));
        assert_eq!(stalled(30), 0);

        let mut far_behind = status(90, 30);
        for seconds in [30, 40] {
            stalls.observe(&far_behind, &[NodeId(2)], at(seconds));
        }
        assert_eq!(stalled(40), 10, "the leader does not reach it");
        far_behind.peers[0].last_ack_ms = Some(1);
        stalls.observe(&far_behind, &[NodeId(2)], at(50));
        assert_eq!(stalled(50), 0, "it receives a snapshot");
    }
}
