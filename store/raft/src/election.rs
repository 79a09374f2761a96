//! Starts elections, and decides which ones this node supports. Consensus has no election timer of its own.
//!
//! A voter that suspects the leader asks the others for pre-votes (Raft dissertation, 9.6) until a quorum shares the
//! suspicion and would vote for it. Two candidates could split the votes, so it lets a better one go first. If its
//! election fails, it starts again at once.

use std::{cmp::Reverse, collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use futures::{Stream, StreamExt as _, stream};
use holdfast_disk::{Log, Store};
use holdfast_proto::{NodeId, peer::v1 as wire};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    barrier::is_quorum,
    heartbeat::DISK_TIMEOUT,
    membership::is_witness,
    options::{PeerNode, Purpose},
    peer::{
        channels::{ANSWER_TIMEOUT, Channels},
        log_check::LogCheck,
    },
    record::{log_id_from_wire, log_id_to_wire, vote_to_wire},
    server_state::ServerWatch,
    suspicion::Suspicion,
    types::{LogId, Membership, Raft, Vote, VoteRequest, VoteResponse, node_of},
};

#[derive(Clone)]
pub(crate) struct Elections {
    pub(crate) raft: Raft,
    pub(crate) store: Store,
    pub(crate) log: Log,
    pub(crate) channels: Arc<Channels>,
    pub(crate) suspicion: Suspicion,
    pub(crate) log_check: Arc<LogCheck>,
}

/// The best candidate is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    last: Option<LogId>,
    serves_clients: bool,
    id: Reverse<u64>,
}

/// A voter's answer to a pre-vote. The default stands for an error.
#[derive(Clone, Copy, Default)]
struct Answer {
    is_granted: bool,
    /// `None` if it cannot become a candidate.
    rank: Option<Rank>,
}

impl Elections {
    pub(crate) async fn run(self, mut server: ServerWatch) {
        let mut evidence = self.suspicion.subscribe();
        self.log_check.started().await;
        loop {
            let (vote, is_suspected) = {
                let now = evidence.borrow_and_update();
                (now.vote, now.is_suspected)
            };
            let (members, may_campaign) = {
                let now = server.borrow_and_update();
                // A voter whose removal is not committed may be the only one with the newest log.
                let (newest, committed) =
                    (&now.membership_config, &now.committed_membership_config);
                let mut voters = newest.voter_ids().chain(committed.voter_ids());
                let may_campaign = voters.any(|id| id == now.id) && !now.state.is_leader();
                (newest.membership().clone(), may_campaign)
            };
            tokio::select! {
                biased;
                _ = evidence.changed() => {}
                changed = server.changed() => if changed.is_err() { return },
                supporters = self.poll(vote, &members), if is_suspected && may_campaign => {
                    // The failure detector ends an election that takes longer.
                    drop(timeout(ANSWER_TIMEOUT, self.campaign(vote, &members, supporters)).await);
                }
            }
        }
    }

    /// Answers a pre-vote. Terms are ignored: a candidate with an old one learns the newest from its election.
    pub(crate) fn pre_vote(&self, request: &VoteRequest) -> VoteResponse {
        let last = self.log_check.last();
        let now = self.suspicion.evidence();
        let is_granted = now.is_suspected && request.last_log_id >= last;
        VoteResponse::new(now.vote.unwrap_or(Vote::new(0, 0)), last, is_granted)
    }

    /// Checks what consensus cannot know before this node votes for a candidate with this log, also for itself.
    pub(crate) fn may_support(&self, id: u64, last: Option<LogId>) -> Result<(), &'static str> {
        if self.log.pending_sync() >= DISK_TIMEOUT {
            Err("this node's disk does not respond")
        } else if last < self.log_check.loss.required() {
            Err("the candidate lacks entries that this node has acknowledged and lost")
        } else {
            self.log_check.forks.check(id)
        }
    }

    /// Returns the voters that would vote for this node, when it is its turn to campaign.
    async fn poll(&self, vote: Option<Vote>, members: &Membership) -> Vec<u64> {
        let id = *self.raft.node_id();
        let others = || members.voter_ids().filter(move |voter| *voter != id);
        let peers = others().filter_map(|id| Some(PeerNode::new(id, members.get_node(&id)?)));
        let term = vote.map_or(0, |vote| vote.leader_id.term);
        let mut asked = stream::select_all(peers.map(|peer| Box::pin(self.ask(peer, term))));
        let (mut answers, mut quorum_since) = (BTreeMap::<u64, Answer>::new(), None);
        loop {
            let own = self.rank(id, self.log_check.last());
            let granted = answers.iter().filter(|(_, answer)| answer.is_granted);
            let supporters: Vec<u64> = granted.map(|(id, _)| *id).chain([id]).collect();
            if is_quorum(members, &supporters) && self.may_support(id, own.last).is_ok() {
                let awaited = others().filter(|id| Some(*id) != vote.as_ref().map(node_of));
                let since = *quorum_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= delay(own, &answers, awaited) {
                    return supporters;
                }
            } else {
                quorum_since = None;
            }
            match asked.next().await {
                Some((voter, answer)) => answers.insert(voter, answer),
                None => pending().await,
            };
        }
    }

    /// Asks one voter again and again, so that a silent one does not delay the others.
    fn ask(&self, peer: PeerNode, term: u64) -> impl Stream<Item = (u64, Answer)> {
        stream::unfold((peer, Duration::ZERO), move |(peer, pause)| async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            let (id, mut answer) = (peer.id.0, Answer::default());
            if let Some(response) = self.request_pre_vote(&peer, term + 1).await {
                let theirs = response.vote.unwrap_or_default();
                let leads = theirs.committed && theirs.node == id;
                let last = response.last.as_ref().map(log_id_from_wire);
                answer.is_granted = response.granted;
                answer.rank = (!leads).then(|| self.rank(id, last));
            }
            let pause = (2 * pause).clamp(MIN_PAUSE, MAX_PAUSE);
            Some(((id, answer), (peer, pause)))
        })
    }

    async fn request_pre_vote(&self, peer: &PeerNode, term: u64) -> Option<wire::VoteResponse> {
        let mut client = self.channels.client(peer, Purpose::Heartbeat).ok()?;
        let request = wire::VoteRequest {
            vote: Some(vote_to_wire(&Vote::new(term, *self.raft.node_id()))),
            last: self.log_check.last().as_ref().map(log_id_to_wire),
            leader_transfer: false,
        };
        let response = timeout(ANSWER_TIMEOUT, client.pre_vote(request)).await;
        Some(response.ok()?.ok()?.into_inner())
    }

    /// Starts an election, and waits until it is won or lost.
    async fn campaign(&self, before: Option<Vote>, members: &Membership, mut supporters: Vec<u64>) {
        let mut evidence = self.suspicion.subscribe();
        // An error means that consensus has stopped, which ends `run`.
        drop(self.raft.trigger().elect(false).await);
        drop(evidence.wait_for(|now| now.vote != before).await);
        let vote = evidence.borrow().vote;
        let is_candidacy = |vote: &Vote| !vote.committed && node_of(vote) == *self.raft.node_id();
        let Some(vote) = vote.filter(is_candidacy) else {
            return;
        };
        let ended = evidence.wait_for(|now| {
            supporters.retain(|id| !now.refusals.contains(id));
            now.vote != Some(vote) || now.is_suspected || !is_quorum(members, &supporters)
        });
        drop(ended.await);
        if self.suspicion.suspect(vote) {
            tracing::info!(term = vote.leader_id.term, "this node lost an election");
        }
    }

    fn rank(&self, id: u64, last: Option<LogId>) -> Rank {
        Rank {
            last,
            serves_clients: !is_witness(&self.store, NodeId(id)),
            id: Reverse(id),
        }
    }
}

/// How long a node with a quorum of pre-votes waits for a better candidate.
fn delay(
    own: Rank,
    answers: &BTreeMap<u64, Answer>,
    mut awaited: impl Iterator<Item = u64>,
) -> Duration {
    let better = answers.values().filter(|answer| answer.rank > Some(own));
    match u32::try_from(better.count()).unwrap_or(u32::MAX) {
        0 if awaited.all(|id| answers.contains_key(&id)) => Duration::ZERO,
        0 => MAX_PAUSE,
        better => CANDIDATE_DELAY * better,
    }
}

/// The pause between two pre-votes doubles from the first of these to the second.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// Time for each better candidate, which may not reach a quorum itself.
const CANDIDATE_DELAY: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    fn voter(id: u64, index: u64) -> Rank {
        Rank {
            last: Some(log_id(1, index)),
            serves_clients: true,
            id: Reverse(id),
        }
    }

    fn delay_of(own: Rank, other: Rank, awaited: &[u64]) -> Duration {
        let (is_granted, rank) = (true, Some(other));
        let answers = [(other.id.0, Answer { is_granted, rank })].into();
        delay(own, &answers, awaited.iter().copied())
    }

    #[test]
    fn the_longest_log_campaigns_first_then_a_node_that_serves_clients_then_the_lowest_id() {
        let witness = |id, index| Rank {
            serves_clients: false,
            ..voter(id, index)
        };
        for (first, second) in [
            (voter(2, 7), voter(3, 7)),
            (voter(3, 8), voter(2, 7)),
            (voter(3, 7), witness(2, 7)),
            (witness(3, 8), voter(2, 7)),
        ] {
            assert_eq!(delay_of(first, second, &[second.id.0]), Duration::ZERO);
            assert_eq!(delay_of(second, first, &[first.id.0]), CANDIDATE_DELAY);
        }
    }

    #[test]
    fn a_silent_voter_delays_the_election_briefly() {
        assert_eq!(delay_of(voter(2, 7), voter(3, 7), &[3, 4]), MAX_PAUSE);
    }
}
