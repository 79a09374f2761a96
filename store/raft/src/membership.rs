//! Changing the membership and transferring the leadership. Only the leader can do either.

use std::{collections::BTreeMap, time::Duration};

use holdfast_core::Role;
use holdfast_disk::Store;
use holdfast_proto::NodeId;
use openraft::{ChangeMembers as Change, async_runtime::watch::WatchReceiver as _};
use tokio::time::{Instant, timeout, timeout_at};

use crate::{
    errors::ChangeError,
    options::PeerNode,
    replica::Replica,
    status::ReplicaStatus,
    types::{ChangeMembers, ChangeMembershipError, ClientWriteError, WriteError},
};

/// Longest wait until a change is committed.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of checks of a member's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A member is up to date if it receives everything that is committed within this time. Counting entries would ignore
/// their size and the speed of the link.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

impl Replica {
    /// Adds a member that receives the log and does not vote. Adding it again changes nothing; an id that
    /// another node has or had is refused.
    pub async fn add_learner(&self, peer: PeerNode) -> Result<(), ChangeError> {
        self.must_lead()?;
        let id = peer.id;
        let was_removed = self
            .store()
            .read(|state| state.member(id).is_some_and(|member| member.removed));
        if was_removed {
            return Err(ChangeError::IdUsed { id });
        }
        let status = self.status();
        match status.nodes.iter().find(|node| node.id == id) {
            Some(known) if *known == peer => return Ok(()),
            Some(_) => return Err(ChangeError::IdUsed { id }),
            None => {}
        }
        let change = self.raft().add_learner(id.0, peer.info(), false);
        let done = timeout(CHANGE_TIMEOUT, change).await;
        let index = outcome_of(done.map(|done| done.map(|done| done.log_id().index())))?;
        self.is_visible(index).await;
        Ok(())
    }

    /// Makes a learner a voter, once it has caught up.
    pub async fn promote(&self, id: NodeId) -> Result<(), ChangeError> {
        self.must_lead()?;
        let status = self.status();
        if status.voters.contains(&id) {
            return Ok(());
        }
        if !status.learners.contains(&id) {
            return Err(ChangeError::NotMember { id });
        }
        self.caught_up(id).await?;
        self.change(Change::AddVoterIds([id.0].into())).await
    }

    /// Makes a voter a learner.
    pub async fn demote(&self, id: NodeId) -> Result<(), ChangeError> {
        self.must_lead()?;
        if self.status().voters.iter().all(|voter| *voter == id) {
            return Err(ChangeError::LastVoter { id });
        }
        self.change_keeping(Change::RemoveVoters([id.0].into()), true)
            .await
    }

    /// Completes a change of the voters that an earlier leader has started.
    pub async fn finish_change(&self) -> Result<(), ChangeError> {
        self.must_lead()?;
        if !self.status().changing {
            return Ok(());
        }
        let metrics = self.raft().server_metrics();
        let newest = metrics.borrow_watched().membership_config.clone();
        if newest.membership().get_joint_config().len() == 1 {
            // Its last step only has to be committed.
            return Err(ChangeError::InProgress);
        }
        self.change(Change::AddVoterIds(std::collections::BTreeSet::new()))
            .await
    }

    /// Removes a member. Its id is never reused.
    pub async fn remove(&self, id: NodeId) -> Result<(), ChangeError> {
        self.must_lead()?;
        let status = self.status();
        if status.voters.contains(&id) {
            if status.voters.len() == 1 {
                return Err(ChangeError::LastVoter { id });
            }
            self.change(Change::RemoveVoters([id.0].into())).await
        } else if status.learners.contains(&id) {
            self.change(Change::RemoveNodes([id.0].into())).await
        } else {
            Err(ChangeError::NotMember { id })
        }
    }

    /// Changes the address of a member.
    pub async fn change_address(&self, peer: PeerNode) -> Result<(), ChangeError> {
        self.must_lead()?;
        let id = peer.id;
        match self.status().nodes.iter().find(|node| node.id == id) {
            None => Err(ChangeError::NotMember { id }),
            Some(known) if *known == peer => Ok(()),
            Some(_) => {
                let nodes = BTreeMap::from([(id.0, peer.info())]);
                self.change(Change::SetNodes(nodes)).await
            }
        }
    }

    /// Transfers the leadership to `to`, or to the most up-to-date voter that is not a witness. Returns the
    /// new leader.
    pub async fn transfer_leader(
        &self,
        to: Option<NodeId>,
        deadline: Instant,
    ) -> Result<NodeId, ChangeError> {
        self.must_lead()?;
        let status = self.status();
        let to = match to {
            Some(to) if to == self.id() => return Ok(to),
            Some(to) if status.voters.contains(&to) => to,
            Some(id) => return Err(ChangeError::NotMember { id }),
            None => successor(self.store(), &status).ok_or_else(|| ChangeError::NoSuccessor {
                why: "no other voter answers".to_owned(),
            })?,
        };
        // Writes stop with the start of a transfer, until there is a new leader or the lease has expired.
        self.caught_up(to).await.map_err(|error| match error {
            ChangeError::Lagging { .. } => ChangeError::NoSuccessor {
                why: format!("node {to} does not answer or is not up to date"),
            },
            error => error,
        })?;
        let mut leadership = self.leadership();
        leadership.borrow_and_update();
        if let Err(fatal) = self.raft().trigger().transfer_leader(to.0).await {
            let why = fatal.to_string();
            return Err(ChangeError::Stopped { why });
        }
        let me = self.id();
        let transferred = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != me));
        match timeout_at(deadline, transferred).await {
            Ok(Ok(now)) => Ok(now.leader.unwrap_or(to)),
            Ok(Err(_)) => Err(ChangeError::Stopped {
                why: "consensus ended".to_owned(),
            }),
            Err(_) => Err(ChangeError::NoSuccessor {
                why: format!("node {to} did not become leader in time"),
            }),
        }
    }

    fn must_lead(&self) -> Result<(), ChangeError> {
        if let Some(why) = self.failure().borrow().clone() {
            return Err(ChangeError::Stopped { why });
        }
        let leader = self.leadership().borrow().leader;
        if leader == Some(self.id()) {
            Ok(())
        } else {
            Err(ChangeError::NotLeader { leader })
        }
    }

    /// Waits until a member has answered again, and has everything that was committed before the call.
    async fn caught_up(&self, id: NodeId) -> Result<(), ChangeError> {
        let (began, committed) = (Instant::now(), self.status().committed);
        // An error means that consensus has stopped, which `must_lead` reports.
        drop(self.raft().trigger().heartbeat().await);
        loop {
            let waited = began.elapsed();
            let status = self.status();
            let peer = status.peers.iter().find(|peer| peer.id == id);
            let next = |index: Option<u64>| index.map_or(0, |index| index + 1);
            let behind = next(committed).saturating_sub(next(peer.and_then(|peer| peer.matched)));
            let answered = peer.and_then(|peer| peer.last_ack_ms);
            if behind == 0 && answered.is_some_and(|ms| Duration::from_millis(ms) <= waited) {
                return Ok(());
            }
            if waited >= CATCH_UP_TIMEOUT {
                return Err(ChangeError::Lagging { id, behind });
            }
            self.must_lead()?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn change(&self, change: ChangeMembers) -> Result<(), ChangeError> {
        self.change_keeping(change, false).await
    }

    /// With `keeps`, removed voters stay as learners.
    async fn change_keeping(&self, change: ChangeMembers, keeps: bool) -> Result<(), ChangeError> {
        let change = self.raft().change_membership(change, keeps);
        let done = timeout(CHANGE_TIMEOUT, change).await;
        let index = outcome_of(done.map(|done| done.map(|done| done.log_id().index())))?;
        self.is_visible(index).await;
        Ok(())
    }

    /// Waits until the status shows the membership of this log index. Consensus updates it after its answer,
    /// and the next call depends on it.
    async fn is_visible(&self, index: u64) {
        let wait = self.raft().wait(Some(CHANGE_TIMEOUT));
        let visible = wait.metrics(
            |now| {
                now.committed_membership_config
                    .log_id()
                    .is_some_and(|id| id.index() >= index)
            },
            "the change of members to be visible",
        );
        // The change is committed even if this fails, for instance because the leader changed.
        drop(visible.await);
    }
}

/// The most up-to-date voter that answers and is not a witness.
pub(crate) fn successor(store: &Store, status: &ReplicaStatus) -> Option<NodeId> {
    let peers = status.peers.iter().filter(|peer| peer.is_responsive());
    peers
        .filter(|peer| status.voters.contains(&peer.id) && !is_witness(store, peer.id))
        .max_by_key(|peer| (peer.matched, peer.last_ack_ms.map(std::cmp::Reverse)))
        .map(|peer| peer.id)
}

/// Whether a member is a witness, which leads only if no other voter can.
pub(crate) fn is_witness(store: &Store, id: NodeId) -> bool {
    store.read(|state| {
        let member = state.member(id);
        member.is_some_and(|member| member.role == Role::Witness)
    })
}

fn outcome_of<T>(
    outcome: Result<Result<T, WriteError>, tokio::time::error::Elapsed>,
) -> Result<T, ChangeError> {
    let Ok(outcome) = outcome else {
        return Err(ChangeError::Unknown {
            why: "no quorum confirmed the change in time".to_owned(),
        });
    };
    outcome.map_err(|error| match error {
        WriteError::APIError(ClientWriteError::ForwardToLeader(to)) => ChangeError::NotLeader {
            leader: to.leader_id.map(NodeId),
        },
        WriteError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            ChangeMembershipError::LearnerNotFound(missing) => ChangeError::NotMember {
                id: NodeId(missing.node_id),
            },
            _ => ChangeError::InProgress,
        },
        WriteError::APIError(error) => ChangeError::Unknown {
            why: error.to_string(),
        },
        WriteError::Fatal(fatal) => ChangeError::Stopped {
            why: fatal.to_string(),
        },
    })
}
