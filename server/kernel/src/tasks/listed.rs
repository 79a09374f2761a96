//! Keeps looking at each listed address that does not answer as a voter of this cluster.
//!
//! A replica that finds another cluster there, and whose own has no majority of the list, refuses writes. It accepts them again
//! only when a majority answers as voters of its cluster: neither a restart nor the silence of the other cluster is enough.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use holdfast_proto::peer::v1::ClockRequest;
use holdfast_raft::PeerNode;
use tokio::time::{sleep, timeout};

use crate::{
    context::{NodeContext, instance::Instance, listed::ListStatus},
    listed::{ReplicaList, greeting},
};

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>) {
    if let Some(listed) = &context.listed {
        let watching = watch(&context, &listed.list);
        context.closing.run_until_cancelled(watching).await;
    }
}

async fn watch(context: &NodeContext, list: &ReplicaList) {
    loop {
        let before = context.list_status.borrow().clone();
        let now = look(context, list, before.awaits_majority).await;
        if now.awaits_majority != before.awaits_majority
            && let Err(error) = context.dir.set_awaits_majority(now.awaits_majority)
        {
            tracing::error!(%error, "could not store whether this replica may serve");
        }
        let is_forming = now.awaits_majority && now.foreign.is_empty();
        if now != before {
            if let Some(problem) = now.second_cluster() {
                tracing::error!("{problem}");
            }
            context.list_status.send_replace(now);
        }
        sleep(if is_forming {
            FORMING_INTERVAL
        } else {
            INTERVAL
        })
        .await;
    }
}

async fn look(context: &NodeContext, list: &ReplicaList, has_awaited: bool) -> ListStatus {
    let replica = context.replica.status();
    let mut voters = replica.nodes;
    voters.retain(|node| replica.voters.contains(&node.id));
    let answering = join_all(voters.iter().map(|voter| if_answering(context, voter))).await;
    let answering: Vec<_> = answering.into_iter().flatten().collect();

    let mut missing: Vec<_> = list.others().cloned().collect();
    missing.retain(|address| answering.iter().all(|voter| voter.address != *address));
    let foreign = missing
        .iter()
        .map(|address| if_foreign(context, list, address));
    let foreign: Vec<_> = join_all(foreign).await.into_iter().flatten().collect();

    let awaits_majority = if has_awaited {
        replica.changing || !list.is_majority(answering.len())
    } else {
        let remaining = voters
            .iter()
            .filter(|voter| !foreign.contains(&voter.address));
        !foreign.is_empty() && !list.is_majority(remaining.count())
    };
    ListStatus {
        awaits_majority,
        missing,
        foreign,
    }
}

async fn if_answering<'a>(context: &NodeContext, voter: &'a PeerNode) -> Option<&'a PeerNode> {
    if voter.id == context.id {
        return Some(voter);
    }
    let mut client = context.peers.client(voter).ok()?;
    let answer = timeout(Instance::PROBE_TIMEOUT, client.clock(ClockRequest {})).await;
    matches!(answer, Ok(Ok(_))).then_some(voter)
}

async fn if_foreign(context: &NodeContext, list: &ReplicaList, address: &str) -> Option<String> {
    let answer = greeting::ask(list, address).await;
    (answer.cluster()?.id != *context.cluster).then(|| address.to_owned())
}

const FORMING_INTERVAL: Duration = Duration::from_millis(100);
const INTERVAL: Duration = Duration::from_secs(1);
