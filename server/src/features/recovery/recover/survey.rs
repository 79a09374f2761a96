//! Asks the other members what is left of the cluster.

use std::collections::BTreeMap;

use futures::future::join_all;
use holdfast_core::{Role, State};
use holdfast_kernel::{
    context::instance::Instance, dir::generation::utc, identity::generation, status::Reason,
};
use holdfast_os::net;
use holdfast_proto::{NodeId, peer::v1::node_client::NodeClient, v1};

use super::RecoverError;

/// The answers, not checked yet.
pub(crate) struct Survey(Vec<Peer>);

pub(crate) struct Peer {
    pub(crate) member: v1::Member,
    pub(crate) answer: Answer,
}

pub(crate) enum Answer {
    Silent,
    /// Its name could not be looked up. The name of a lost container is gone too, so this prevents no recovery.
    Unresolved,
    Runs(Log),
    /// It is fenced, or belongs to an earlier generation.
    Stopped,
    /// It knows that the asking node was removed.
    Refuses,
    Recovered(v1::Generation),
}

#[derive(Clone, Copy)]
pub(crate) struct Log {
    /// Term and index of its last entry. Term 0: unknown.
    last: (u64, u64),
    pub(crate) revision: u64,
    has_quorum: bool,
}

impl Survey {
    /// Asks the members of `state` except `own`, and the node of a `later` generation. `moved` has newer addresses by name.
    pub(crate) async fn of(
        state: &State,
        own: Option<NodeId>,
        later: Option<&v1::Generation>,
        moved: &BTreeMap<String, String>,
        instance: &Instance,
    ) -> Self {
        let others = state
            .members()
            .filter(|one| !one.removed && Some(one.id) != own);
        let mut members: Vec<_> = others.map(|member| member.to_wire()).collect();
        for member in &mut members {
            if let Some(address) = moved.get(&member.name) {
                member.address.clone_from(address);
            }
        }
        if let Some(later) = later.filter(|it| members.iter().all(|one| one.address != it.address))
        {
            members.push(v1::Member {
                name: later.node.clone(),
                address: later.address.clone(),
                ..v1::Member::default()
            });
        }
        let asking = members.into_iter().map(|member| async {
            if net::look_up(&member.address).await.is_err() {
                let answer = Answer::Unresolved;
                return Peer { member, answer };
            }
            let answer =
                tokio::time::timeout(Instance::CHECK_TIMEOUT, ask(&member, instance)).await;
            let answer = answer.ok().flatten().unwrap_or(Answer::Silent);
            Peer { member, answer }
        });
        Self(join_all(asking).await)
    }

    /// Refuses to continue from the log that ends with `last` if the members that answer can do better.
    pub(crate) fn check(
        self,
        last: (u64, u64),
        is_quorum: impl Fn(&[NodeId]) -> bool,
    ) -> Result<Vec<Peer>, RecoverError> {
        let mut running = Vec::new();
        for Peer { member, answer } in &self.0 {
            match answer {
                Answer::Recovered(later) => {
                    let (node, at) = (later.node.clone(), utc(later.at_ms));
                    return Err(RecoverError::AlreadyRecovered { node, at });
                }
                Answer::Refuses => return Err(RecoverError::NotMember),
                Answer::Runs(log) => running.push((member, *log)),
                Answer::Silent | Answer::Unresolved | Answer::Stopped => {}
            }
        }
        let ids: Vec<_> = running
            .iter()
            .map(|(member, _)| NodeId(member.id))
            .collect();
        if is_quorum(&ids) || running.iter().any(|(_, log)| log.has_quorum) {
            let names: Vec<_> = running.iter().map(|(member, _)| &*member.name).collect();
            let answering = names.join(", ");
            return Err(RecoverError::QuorumAnswers { answering });
        }
        // Nobody can be recovered from a witness.
        running.retain(|(member, _)| member.role() != Role::Witness.to_wire());
        match running.into_iter().max_by_key(|(_, log)| log.last) {
            Some((member, log)) if log.is_newer_than(last) => Err(RecoverError::NewerLog {
                node: member.name.clone(),
                revision: log.revision,
            }),
            _ => Ok(self.0),
        }
    }
}

impl Log {
    pub(crate) fn is_newer_than(self, (term, index): (u64, u64)) -> bool {
        if self.last.0 == 0 || term == 0 {
            self.last.1 > index
        } else {
            self.last > (term, index)
        }
    }
}

async fn ask(member: &v1::Member, instance: &Instance) -> Option<Answer> {
    let mut client = NodeClient::new(instance.connect(&member.name, &member.address)?);
    let status = match client.status(v1::StatusRequest { local: true }).await {
        Ok(status) => status.into_inner(),
        Err(refusal) => {
            let (own, trust) = (instance.generation, instance.tls.trust());
            return match generation::later(refusal.metadata(), own, trust) {
                Some((later, _)) => Some(Answer::Recovered(later.content)),
                None if Reason::Removed.is_of(&refusal) => Some(Answer::Refuses),
                None => Reason::Fenced.is_of(&refusal).then_some(Answer::Stopped),
            };
        }
    };
    let row = status.members.into_iter().next()?;
    let report = row.report.unwrap_or_default();
    if row.problem != report.clock_problem {
        return Some(Answer::Stopped);
    }
    Some(Answer::Runs(Log {
        last: (status.log_last_term, status.log_last),
        revision: row.revision,
        has_quorum: !report.lacks_quorum,
    }))
}
