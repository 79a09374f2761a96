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

use std::{future::pending, sync::Arc, time::Duration};

use holdfast_proto::peer::v1 as wire;
use openraft::{Instant as _, async_runtime::watch::WatchReceiver as _};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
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
        tokio::join!(self.observe(), self.ping_when_due());
    }

    async fn observe(&self) {
        let mut evidence = self.suspicion.subscribe();
        loop {
            let vote = evidence.borrow().vote;
            let observing = async {
                match vote {
                    Some(vote) if node_of(&vote) == *self.raft.node_id() => {
                        self.watch_own_quorum(vote).await;
                    }
                    Some(vote) => self.measure_silence(vote).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                _ = evidence.wait_for(|now| now.vote != vote) => {}
                () = observing => {}
            }
        }
    }

    /// Returns at the next sign of life. No timer fires while the heartbeats are on time.
    async fn measure_silence(&self, vote: Vote) {
        let mut pause = self.timing.late();
        // The silence begins when a heartbeat is due.
        let mut not_due = self.timing.heartbeat();
        loop {
            let began = Instant::now();
            if timeout(pause, self.suspicion.sign_of_life()).await.is_ok() {
                return;
            }
            // While this process was paused, it could not have heard anything.
            let listened = began.elapsed().min(pause + self.resolution());
            let (silence, allowance) = self.suspicion.waited(listened.saturating_sub(not_due));
            if silence >= self.timing.silence() + allowance {
                self.suspect(vote, "is silent");
            } else {
                self.ping_due.notify_one();
            }
            pause = self.resolution();
            not_due = Duration::ZERO;
        }
    }

    /// Returns when the verdict may have changed.
    async fn watch_own_quorum(&self, vote: Vote) {
        let lease_left = self.lease_left();
        let has_quorum = !lease_left.is_zero();
        let is_new = self.suspicion.evidence().voted_at.elapsed() < self.timing.lease();
        if vote.committed && has_quorum {
            self.suspicion.heard(vote);
        } else if !is_new && !has_quorum {
            self.suspect(vote, "is this node, and reaches no quorum");
        }
        sleep(lease_left.max(self.resolution())).await;
    }

    /// How much longer the last answers of a quorum let this node lead.
    fn lease_left(&self) -> Duration {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let mut voters = metrics.membership_config.voter_ids();
        if voters.all(|id| id == metrics.id) {
            return self.timing.lease();
        }
        match metrics.last_quorum_acked {
            Some(at) => self.timing.lease().saturating_sub(at.elapsed()),
            None => Duration::ZERO,
        }
    }

    fn resolution(&self) -> Duration {
        self.timing.heartbeat().min(MAX_RESOLUTION)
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
const MAX_RESOLUTION: Duration = Duration::from_millis(50);
