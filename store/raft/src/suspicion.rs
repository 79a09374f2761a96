//! Whether the node that has this node's vote is suspected to have failed.
//!
//! That node is the leader, or a candidate during an election, and it can be this node itself. Only a node that
//! suspects it starts or supports an election. [`crate::failure_detector`] collects the evidence.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use crate::types::{Vote, node_of};

/// The shared [`Evidence`]. Subscribers are notified of a new vote, a new verdict and refused votes.
#[derive(Clone, Default)]
pub(crate) struct Suspicion {
    evidence: watch::Sender<Evidence>,
    signs_of_life: Arc<Notify>,
}

pub(crate) struct Evidence {
    /// This node's newest vote, which may not be on disk yet.
    pub(crate) vote: Option<Vote>,
    pub(crate) voted_at: Instant,
    pub(crate) is_suspected: bool,
    /// When the last suspicion began.
    suspected_at: Instant,
    /// Voters that did not vote for this node, if it is a candidate.
    pub(crate) refusals: Vec<u64>,
    /// Time since a sign of life was due, without pauses of this process.
    silence: Duration,
    /// The longest recent silence after which the leader was still there, and when it ended.
    longest_silence: (Duration, Instant),
    /// The last leader was lost while this node ran, and no other is known yet.
    is_failing_over: bool,
    failovers: VecDeque<Instant>,
}

impl Suspicion {
    pub(crate) fn evidence(&self) -> watch::Ref<'_, Evidence> {
        self.evidence.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Evidence> {
        self.evidence.subscribe()
    }

    /// Node `id` starts with this vote on its disk. A restarted leader has to be elected again.
    pub(crate) fn start(&self, id: u64, mut vote: Vote) {
        vote.committed &= node_of(&vote) != id;
        self.evidence.send_modify(|now| {
            now.vote = Some(vote);
            now.is_suspected = !vote.committed;
        });
    }

    /// This node has a new vote.
    pub(crate) fn voted(&self, vote: Vote) {
        self.evidence.send_modify(|now| {
            (now.vote, now.voted_at) = (Some(vote), Instant::now());
            (now.is_suspected, now.silence) = (false, Duration::ZERO);
            now.refusals.clear();
            if vote.committed && std::mem::take(&mut now.is_failing_over) {
                now.failovers.retain(|at| at.elapsed() < FAILOVER_WINDOW);
                now.failovers.push_back(now.voted_at);
            }
        });
    }

    /// The node of this vote has shown that it works.
    pub(crate) fn heard(&self, vote: Vote) {
        self.update(vote, |now| {
            self.signs_of_life.notify_one();
            let silence = std::mem::take(&mut now.silence);
            if !now.is_suspected && !silence.is_zero() && silence >= now.allowance() {
                now.longest_silence = (silence.min(MAX_ALLOWANCE), Instant::now());
            }
            now.is_failing_over &= !vote.committed;
            std::mem::take(&mut now.is_suspected)
        });
    }

    /// Returns when the node of the vote was [heard](Self::heard) since the last call. For a single caller.
    pub(crate) async fn sign_of_life(&self) {
        self.signs_of_life.notified().await;
    }

    /// Adds to the silence. Returns it, and how much longer than configured it may last.
    pub(crate) fn waited(&self, time: Duration) -> (Duration, Duration) {
        self.evidence.send_if_modified(|now| {
            now.silence += time;
            false
        });
        let now = self.evidence();
        (now.silence, now.allowance())
    }

    /// Suspects the node of this vote. Returns whether that is new.
    pub(crate) fn suspect(&self, vote: Vote) -> bool {
        self.update(vote, |now| {
            now.is_failing_over |= vote.committed;
            if !now.is_suspected {
                now.suspected_at = Instant::now();
            }
            !std::mem::replace(&mut now.is_suspected, true)
        })
    }

    /// Whether a leader that reaches no quorum holds back its heartbeats, so that the others can elect a leader that they all
    /// reach. It is quiet for two leases, and then tries again for as long.
    pub(crate) fn is_quiet(&self, lease: Duration) -> bool {
        let now = self.evidence();
        now.is_suspected && now.suspected_at.elapsed().as_millis() / lease.as_millis() % 4 < 2
    }

    /// `voter` did not grant this node's request for a vote.
    pub(crate) fn refused(&self, vote: Vote, voter: u64) {
        self.update(vote, |now| {
            now.refusals.push(voter);
            true
        });
    }

    /// How often a suspected leader was replaced within `FAILOVER_WINDOW`.
    pub(crate) fn failovers(&self) -> usize {
        let now = self.evidence();
        let ages = now.failovers.iter().map(Instant::elapsed);
        ages.filter(|age| *age < FAILOVER_WINDOW).count()
    }

    /// Evidence about an earlier vote is ignored.
    fn update(&self, vote: Vote, change: impl FnOnce(&mut Evidence) -> bool) -> bool {
        self.evidence
            .send_if_modified(|now| now.vote == Some(vote) && change(now))
    }
}

impl Evidence {
    /// Round trips and pauses both appear as silence, so one measure covers them.
    fn allowance(&self) -> Duration {
        match self.longest_silence {
            (silence, at) if at.elapsed() < ALLOWANCE_WINDOW => silence,
            _ => Duration::ZERO,
        }
    }
}

impl Default for Evidence {
    fn default() -> Self {
        Self {
            vote: None,
            voted_at: Instant::now(),
            is_suspected: true,
            suspected_at: Instant::now(),
            refusals: Vec::new(),
            silence: Duration::ZERO,
            longest_silence: (Duration::ZERO, Instant::now()),
            is_failing_over: false,
            failovers: VecDeque::new(),
        }
    }
}

const MAX_ALLOWANCE: Duration = Duration::from_millis(1_500);
const ALLOWANCE_WINDOW: Duration = Duration::from_secs(60);
const FAILOVER_WINDOW: Duration = Duration::from_secs(10 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    const PAUSE: Duration = Duration::from_millis(500);

    fn following(term: u64) -> (Suspicion, Vote) {
        let (suspicion, vote) = (Suspicion::default(), Vote::new_committed(term, 1));
        suspicion.start(2, vote);
        (suspicion, vote)
    }

    #[tokio::test(start_paused = true)]
    async fn a_harmless_silence_extends_the_timeout_for_a_while() {
        let (suspicion, vote) = following(1);
        for silence in [PAUSE, PAUSE / 10] {
            suspicion.waited(silence);
            suspicion.heard(vote);
        }
        assert_eq!(suspicion.waited(Duration::ZERO), (Duration::ZERO, PAUSE));
        tokio::time::advance(ALLOWANCE_WINDOW).await;
        assert_eq!(suspicion.waited(PAUSE), (PAUSE, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_without_a_quorum_is_quiet_for_two_leases_at_a_time() {
        let (suspicion, vote) = following(1);
        assert!(!suspicion.is_quiet(PAUSE));
        for is_quiet in [true, true, false, false, true] {
            suspicion.suspect(vote);
            assert_eq!(suspicion.is_quiet(PAUSE), is_quiet);
            tokio::time::advance(PAUSE).await;
        }
    }

    #[test]
    fn an_outage_does_not_extend_the_timeout() {
        let (suspicion, vote) = following(1);
        suspicion.waited(100 * PAUSE);
        assert!(suspicion.suspect(vote));
        suspicion.heard(vote);
        assert!(!suspicion.evidence().is_suspected);
        assert_eq!(suspicion.waited(PAUSE).1, Duration::ZERO);
    }

    #[test]
    fn evidence_about_an_earlier_leader_is_ignored() {
        let (suspicion, vote) = following(2);
        let earlier = Vote::new_committed(1, 1);
        assert!(!suspicion.suspect(earlier));
        suspicion.suspect(vote);
        suspicion.heard(earlier);
        assert!(suspicion.evidence().is_suspected);
    }

    #[tokio::test(start_paused = true)]
    async fn only_recent_replacements_of_suspected_leaders_are_failovers() {
        let (suspicion, vote) = following(1);
        suspicion.suspect(vote);
        for term in [2, 3] {
            suspicion.voted(Vote::new(term, 3));
            suspicion.voted(Vote::new_committed(term, 3));
            assert_eq!(suspicion.failovers(), 1);
        }
        tokio::time::advance(FAILOVER_WINDOW).await;
        assert_eq!(suspicion.failovers(), 0);
    }
}
