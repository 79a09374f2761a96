//! Brings Raft's configuration in line with the members in the replicated state.
//!
//! Commands change the member list. The leader compares it with Raft's voters and learners and makes one
//! change at a time, so the next leader completes what the previous one started.

use std::{
    cmp::Reverse,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use futures::future::join_all;
use holdfast_proto::{NodeId, peer::v1::PingRequest};
use holdfast_raft::{ChangeError, PeerNode, ReplicaStatus};
use tonic::Status;

use crate::{
    context::{NodeContext, instance::Instance, leader::TRANSFER_TIMEOUT},
    status::Reason,
    tasks::witness,
};

/// A change of Raft's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// Completes a change of the voters that an earlier leader started.
    Finish,
    Add(PeerNode),
    Promote(NodeId),
    Demote(NodeId),
    /// The member has a new address.
    ChangeAddress(PeerNode),
    Remove(NodeId),
    /// This node loses its vote but is the leader, so another node has to lead first.
    TransferLeader,
}

/// A member according to the replicated state.
#[derive(Clone, Debug)]
struct DesiredMember {
    node: PeerNode,
    votes: bool,
    removed: bool,
}

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>) {
    let mut rounds = super::Rounds::new(&context, POLL_INTERVAL);
    loop {
        tokio::select! {
            () = rounds.next_with(has_work(&context)) => {}
            () = context.closing.cancelled() => return,
        }
        while context.leadership().is_self_ready && reconcile(&context).await {}
        let version = context.replica.membership_index();
        context.members_version.store(version, Ordering::Relaxed);
        if context.is_witness && context.leadership().is_self_ready {
            witness::return_leadership(&context).await;
        }
        let is_removed =
            context.read(|state| state.member(context.id).is_some_and(|own| own.removed));
        if is_removed && context.leadership().leader != Some(context.id) {
            note_removal(&context);
        }
    }
}

/// Whether this node leads, and waits for a member to catch up or to take over.
fn has_work(context: &NodeContext) -> bool {
    if !context.leadership().is_self_ready {
        return false;
    }
    let (wanted, now) = (desired_members(context), context.replica.status());
    let awaits_vote =
        |it: &DesiredMember| it.votes && !it.removed && !now.voters.contains(&it.node.id);
    context.is_witness || wanted.iter().any(awaits_vote) || next_step(&wanted, &now).is_some()
}

/// Makes the next change, on the leader. Returns whether it made one.
pub async fn reconcile(context: &NodeContext) -> bool {
    let Some(step) = next_step(&desired_members(context), &context.replica.status()) else {
        return false;
    };
    let done = match &step {
        Step::Finish => context.replica.finish_change().await,
        Step::Add(peer) => context.replica.add_learner(peer.clone()).await,
        Step::ChangeAddress(peer) => context.replica.change_address(peer.clone()).await,
        Step::Promote(id) => context.replica.promote(*id).await,
        Step::Demote(id) => context.replica.demote(*id).await,
        Step::Remove(id) => context.replica.remove(*id).await,
        Step::TransferLeader => {
            let deadline = Instant::now() + TRANSFER_TIMEOUT;
            context
                .replica
                .transfer_leader(None, deadline.into())
                .await
                .map(drop)
        }
    };
    match done {
        Ok(()) => {
            tracing::info!(?step, "changed the membership");
            true
        }
        // The member is catching up or the leader has changed: retry at the next tick.
        Err(
            ChangeError::Lagging { .. } | ChangeError::InProgress | ChangeError::NotLeader { .. },
        ) => false,
        Err(error) => {
            tracing::warn!(?step, %error, "could not change the membership yet");
            false
        }
    }
}

/// Waits until Raft's configuration satisfies `reached`.
pub async fn wait_until(
    context: &NodeContext,
    deadline: Instant,
    reached: impl Fn(&ReplicaStatus) -> bool,
) -> Result<(), Status> {
    let is_done = |now: &ReplicaStatus| !now.changing && reached(now);
    while !is_done(&context.replica.status()) {
        if Instant::now() >= deadline {
            return Err(Reason::Deadline.status(
                "the change is recorded and continues in the background (the node may have to catch \
                 up first); see `kvctl member list`",
            ));
        }
        tokio::time::sleep(WAIT_INTERVAL).await;
    }
    Ok(())
}

fn desired_members(context: &NodeContext) -> Vec<DesiredMember> {
    context.read(|state| {
        state
            .members()
            .map(|member| DesiredMember {
                node: PeerNode {
                    id: member.id,
                    name: member.name.to_string(),
                    address: member.address.to_string(),
                },
                votes: member.role.votes(),
                removed: member.removed,
            })
            .collect()
    })
}

fn next_step(wanted: &[DesiredMember], now: &ReplicaStatus) -> Option<Step> {
    if now.changing {
        return Some(Step::Finish);
    }
    let is_member = |id: &NodeId| now.voters.contains(id) || now.learners.contains(id);
    let steps = wanted.iter().filter_map(|member| {
        let id = member.node.id;
        match (member.removed, is_member(&id)) {
            (true, true) if id == now.id => Some(Step::TransferLeader),
            (true, true) => Some(Step::Remove(id)),
            (true, false) => None,
            (false, false) => Some(Step::Add(member.node.clone())),
            (false, true) if member.votes && !now.voters.contains(&id) => {
                matched(id, now).map(|_| Step::Promote(id))
            }
            (false, true) if !member.votes && now.voters.contains(&id) => {
                if id == now.id {
                    Some(Step::TransferLeader)
                } else {
                    Some(Step::Demote(id))
                }
            }
            (false, true) => {
                let known = now.nodes.iter().find(|node| node.id == id);
                let moved = known.is_some_and(|node| node.address != member.node.address);
                moved.then(|| Step::ChangeAddress(member.node.clone()))
            }
        }
    });
    // A promotion waits for its learner to catch up, so it comes last, and the most advanced learner first.
    steps.min_by_key(|step| match step {
        Step::Promote(id) => Some(Reverse(matched(*id, now))),
        _ => None,
    })
}

/// Fences this node after its removal, which it learns from its own state or from a peer's refusal.
pub(crate) fn note_removal(context: &NodeContext) {
    if context.fence.raise(REMOVED) {
        tracing::warn!("{REMOVED}");
        context.dir.note_removal(true);
        context.fence.removed.cancel();
    }
}

/// Returns when this node was removed, and the cluster no longer needs its vote to complete the removal.
pub async fn until_released(context: &NodeContext) {
    context.fence.removed.cancelled().await;
    loop {
        let now = context.replica.status();
        if !now.changing && !now.voters.contains(&context.id) {
            return;
        }
        // It may never receive the last change.
        let peers = now.nodes.iter().filter(|node| node.id != context.id);
        let refusals = join_all(peers.map(|peer| refuses_consensus(context, peer))).await;
        if refusals.contains(&Some(true)) {
            return;
        }
        tokio::time::sleep(RELEASE_INTERVAL).await;
    }
}

/// A peer serves a removed member for as long as it counts its vote.
async fn refuses_consensus(context: &NodeContext, peer: &PeerNode) -> Option<bool> {
    let mut client = context.peers.raft_client(peer)?;
    let asking = client.ping(PingRequest::default());
    let answer = tokio::time::timeout(Instance::PROBE_TIMEOUT, asking)
        .await
        .ok()?;
    Some(answer.is_err_and(|refusal| Reason::Removed.is_of(&refusal)))
}

/// How much of the log a member has, if it answers.
fn matched(id: NodeId, now: &ReplicaStatus) -> Option<u64> {
    let peer = now.peers.iter().find(|peer| peer.id == id)?;
    peer.matched.filter(|_| peer.is_responsive())
}

const REMOVED: &str = "this node was removed from the cluster and serves no requests; to add it \
                       again, empty its folder and join it with a new token or the list of the members";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RELEASE_INTERVAL: Duration = Duration::from_millis(500);
const WAIT_INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use holdfast_raft::{PeerProgress, ReplicaRole};

    use super::*;

    fn status(voters: &[u64], learners: &[u64], matched: &[(u64, u64)]) -> ReplicaStatus {
        ReplicaStatus {
            id: NodeId(1),
            term: 1,
            leader: Some(NodeId(1)),
            role: ReplicaRole::Leader,
            voters: voters.iter().copied().map(NodeId).collect(),
            learners: learners.iter().copied().map(NodeId).collect(),
            changing: false,
            nodes: Vec::new(),
            last_log: Some(1_000),
            committed: Some(1_000),
            applied: Some(1_000),
            snapshot: None,
            purged: None,
            peers: matched
                .iter()
                .map(|&(id, matched)| PeerProgress {
                    id: NodeId(id),
                    matched: Some(matched),
                    last_ack_ms: Some(1),
                })
                .collect(),
        }
    }

    fn member(id: u64, votes: bool, removed: bool) -> DesiredMember {
        DesiredMember {
            node: PeerNode {
                id: NodeId(id),
                name: format!("n{id}"),
                address: format!("127.0.0.1:{id}"),
            },
            votes,
            removed,
        }
    }

    #[test]
    fn a_new_member_is_promoted_once_it_answers() {
        let wanted = [member(1, true, false), member(2, true, false)];
        let alone = status(&[1], &[], &[]);
        assert_eq!(
            next_step(&wanted, &alone),
            Some(Step::Add(wanted[1].node.clone()))
        );
        let silent = status(&[1], &[2], &[]);
        assert_eq!(next_step(&wanted, &silent), None);
        let answering = status(&[1], &[2], &[(2, 990)]);
        assert_eq!(
            next_step(&wanted, &answering),
            Some(Step::Promote(NodeId(2)))
        );
        let done = status(&[1, 2], &[], &[(2, 990)]);
        assert_eq!(next_step(&wanted, &done), None);
    }

    #[test]
    fn a_slow_learner_blocks_no_other_change() {
        let wanted = [1, 2, 3, 4].map(|id| member(id, true, false));
        let now = status(&[1], &[2, 3], &[(2, 10), (3, 990)]);
        assert_eq!(
            next_step(&wanted, &now),
            Some(Step::Add(wanted[3].node.clone()))
        );
        assert_eq!(
            next_step(&wanted[..3], &now),
            Some(Step::Promote(NodeId(3)))
        );
    }

    #[test]
    fn an_unfinished_change_is_completed_first() {
        let half_done = ReplicaStatus {
            changing: true,
            ..status(&[1, 2], &[], &[(2, 990)])
        };
        let wanted = [
            member(1, true, false),
            member(2, true, false),
            member(3, true, false),
        ];
        assert_eq!(next_step(&wanted, &half_done), Some(Step::Finish));
    }

    #[test]
    fn a_learner_by_role_is_never_promoted() {
        let wanted = [member(1, true, false), member(2, false, false)];
        assert_eq!(next_step(&wanted, &status(&[1], &[2], &[(2, 1_000)])), None);
    }

    #[test]
    fn a_standby_loses_its_vote_after_its_leadership() {
        let now = status(&[1, 2], &[], &[]);
        let step =
            |first, second| next_step(&[member(1, first, false), member(2, second, false)], &now);
        assert_eq!(step(true, false), Some(Step::Demote(NodeId(2))));
        assert_eq!(step(false, true), Some(Step::TransferLeader));
    }

    #[test]
    fn a_removed_leader_transfers_leadership_first() {
        let wanted = [
            member(1, true, true),
            member(2, true, false),
            member(3, true, true),
        ];
        let now = status(&[1, 2, 3], &[], &[]);
        assert_eq!(next_step(&wanted, &now), Some(Step::TransferLeader));
        assert_eq!(next_step(&wanted[1..], &now), Some(Step::Remove(NodeId(3))));
        assert_eq!(next_step(&wanted[1..], &status(&[1, 2], &[], &[])), None);
    }
}
