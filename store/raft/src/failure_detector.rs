//! Decides when to suspect the leader, or the candidate that this node voted for.
//!
//! | evidence | suspected |
//! |---|---|
//! | its machine refuses connections, so its process has ended | at once |
//! | it says that it does not lead or campaign any more | at once |
//! | it is silent: frozen, without power, or cut off | after [`Timing::silence`] plus the longest recent silence |
//! | it is this node, and no quorum answers | after the lease |
//!
//! Heartbeats wait for the disks of both nodes. When they are late, or a stream from the leader ends, the detector
//! therefore sends a ping, which is answered without consensus and without the disk.
//!
//! A suspicion alone changes nothing: [`crate::election`] needs a quorum that shares it. If that quorum is wrong,
//! the only consequence is an unnecessary election, since reads do not rely on leases ([`crate::barrier`]).

use std::{sync::Arc, time::Duration};

use holdfast_proto::peer::v1 as wire;
use openraft::{Instant as _, async_runtime::watch::WatchReceiver as _};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use crate::{
    options::{PeerNode, Timing},
    peer::channels::{Channels, is_refusal},
    record::vote_from_wire,
    suspicion::Suspicion,
    types::{Raft, Vote, node_of},
};

/// Keeps a [`Suspicion`] up to date.
#[derive(Clone)]
pub(crate) struct FailureDetector {
    pub(crate) raft: Raft,
    pub(crate) channels: Arc<Channels>,
    pub(crate) suspicion: Suspicion,
    pub(crate) timing: Timing,
    pub(crate) ping_due: Arc<Notify>,
}

/// Reports the end of a stream from a leader when it is dropped.
pub(crate) struct StreamGuard(Arc<Notify>);

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

impl FailureDetector {
    /// A guard to be dropped together with a stream from a leader.
    pub(crate) fn guard_stream(&self) -> StreamGuard {
        StreamGuard(self.ping_due.clone())
    }

    pub(crate) async fn run(self) {
        tokio::join!(self.measure_silence(), self.ping_when_due());
    }

    async fn measure_silence(&self) {
        let interval = self.timing.heartbeat().min(MAX_INTERVAL);
        let ping_after = (4 * self.timing.heartbeat()).min(self.timing.silence() / 2);
        loop {
            let began = Instant::now();
            sleep(interval).await;
            let Some(vote) = self.suspicion.evidence().vote else {
                continue;
            };
            if node_of(&vote) == *self.raft.node_id() {
                self.check_own_quorum(vote);
                continue;
            }
            // While this process was paused, it could not have heard anything.
            let (silence, allowance) = self.suspicion.waited(began.elapsed().min(2 * interval));
            if silence >= self.timing.silence() + allowance {
                self.suspect(vote, "is silent");
            } else if silence >= ping_after {
                self.ping_due.notify_one();
            }
        }
    }

    fn check_own_quorum(&self, vote: Vote) {
        let lease = self.timing.lease();
        let has_quorum = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let mut voters = metrics.membership_config.voter_ids();
            let acknowledged = metrics.last_quorum_acked;
            voters.all(|id| id == metrics.id) || acknowledged.is_some_and(|at| at.elapsed() < lease)
        };
        let is_new = self.suspicion.evidence().voted_at.elapsed() < lease;
        if vote.committed && has_quorum {
            self.suspicion.heard(vote);
        } else if !is_new && !has_quorum {
            self.suspect(vote, "is this node, and reaches no quorum");
        }
    }

    async fn ping_when_due(&self) {
        let mut evidence = self.suspicion.subscribe();
        loop {
            self.ping_due.notified().await;
            let vote = evidence.borrow().vote;
            let Some((vote, node)) = vote.and_then(|vote| Some((vote, self.peer_of(vote)?))) else {
                continue;
            };
            tokio::select! {
                biased;
                _ = evidence.wait_for(|now| now.is_suspected || now.vote != Some(vote)) => {}
                () = self.ping(vote, &node) => {}
            }
        }
    }

    async fn ping(&self, vote: Vote, node: &PeerNode) {
        // The first attempts may still use the connection of a process that has ended.
        for delay_ms in [1, 2, 4, 8, 16] {
            match self.channels.ping(node, wire::PingRequest::default()).await {
                Ok(answer) => {
                    let theirs = vote_from_wire(answer.vote).ok();
                    if answer.suspects {
                        self.suspect(vote, "has given up");
                    } else if theirs.is_some_and(|theirs| theirs.leader_id == vote.leader_id) {
                        self.suspicion.heard(vote);
                    }
                    return;
                }
                Err(status) if is_refusal(&status) => {
                    return self.suspect(vote, "refuses connections");
                }
                Err(_) => sleep(Duration::from_millis(delay_ms)).await,
            }
        }
    }

    fn suspect(&self, vote: Vote, why: &str) {
        if self.suspicion.suspect(vote) && vote.committed {
            let leader = self.peer_of(vote).map(|leader| leader.name);
            tracing::warn!(leader, "the leader {why}");
        }
    }

    /// The node of a vote, unless it is this one.
    fn peer_of(&self, vote: Vote) -> Option<PeerNode> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let id = Some(node_of(&vote)).filter(|id| *id != metrics.id)?;
        Some(PeerNode::new(id, metrics.membership_config.get_node(&id)?))
    }
}

/// The resolution with which silence is measured.
const MAX_INTERVAL: Duration = Duration::from_millis(50);
