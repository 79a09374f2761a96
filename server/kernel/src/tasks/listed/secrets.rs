//! Finds the voters that run with another cluster secret. Nothing else shows that until a replica has to join.
//!
//! A secret changes only with a start, and a replica that starts asks all others. So a voter that has agreed is not asked again.

use std::collections::BTreeSet;

use futures::future::join_all;
use holdfast_proto::NodeId;
use holdfast_raft::PeerNode;

use crate::listed::{
    ReplicaList,
    greeting::{self, Answer},
};

#[derive(Default)]
pub(super) struct SecretCheck {
    /// The voters that have the same secret, or none.
    settled: BTreeSet<NodeId>,
}

impl SecretCheck {
    /// The listed addresses of the answering voters that have another secret.
    pub(super) async fn run(&mut self, list: &ReplicaList, answering: &[&PeerNode]) -> Vec<String> {
        let mut asked = answering.to_vec();
        asked.retain(|voter| list.others().any(|address| *address == voter.address));
        asked.retain(|voter| !self.settled.contains(&voter.id));
        let asking = (asked.iter()).map(|voter| greeting::greet(list, &voter.address));
        let answers = join_all(asking).await;
        let mut strangers = Vec::new();
        for (voter, answer) in asked.iter().zip(answers) {
            match answer {
                Ok(Some(Answer::Stranger)) => strangers.push(voter.address.clone()),
                Ok(_) => drop(self.settled.insert(voter.id)),
                Err(_) => {}
            }
        }
        strangers
    }
}
