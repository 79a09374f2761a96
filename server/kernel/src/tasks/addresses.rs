//! Lets nodes find each other after some have moved.
//!
//! Raft's configuration and the member list have the addresses from before a move. A node that moved can still reach
//! the others, so it announces its new address to them, and learns from them who else has moved. Then the leader
//! reaches it again, and it corrects the member list. Before each announcement it asks whether another process runs at
//! its listed address: then it has not moved, but is a clone, and stops.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use holdfast_proto::{log::v1 as log, peer::v1 as peer, v1};
use holdfast_raft::PeerNode;

use crate::{
    admission::Body,
    context::{NodeContext, instance::Instance, peers::request_within},
    dir::NodeDir,
};

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>, dir: Arc<NodeDir>) {
    tokio::select! {
        () = stay_reachable(&context, &dir) => {}
        () = remember_members(&context, &dir) => {}
        () = context.closing.cancelled() => {}
    }
}

async fn stay_reachable(context: &NodeContext, dir: &NodeDir) {
    let advertise = dir.configuration().advertise.clone();
    let mut has_moved_peers = !context.peers.addresses().newest().is_empty();
    let mut is_checked = !has_moved_peers;
    let mut announced_at = Instant::now();
    let mut ticks = super::ticks(INTERVAL);
    while !context.instance.refused.is_cancelled() {
        ticks.tick().await;
        is_checked = is_checked || check_names(context);
        let is_settled = *context.quorum.borrow() && is_listed(context, &advertise);
        if !is_settled {
            if !is_listed(context, &advertise) || announced_at.elapsed() >= OUTAGE_INTERVAL {
                announce(context, dir).await;
                announced_at = Instant::now();
            }
        } else if has_moved_peers && are_peers_listed(context) {
            has_moved_peers = false;
            if let Err(error) = dir.forget_moved_peers() {
                tracing::warn!(%error, "could not delete the old addresses of peers");
            }
        }
    }
}

/// Stores whom to ask at the next start.
async fn remember_members(context: &NodeContext, dir: &Arc<NodeDir>) {
    let mut stored = dir.last_members();
    let mut rounds = super::Rounds::new(context, MEMBERS_INTERVAL);
    loop {
        let nodes = context.replica.status().nodes.into_iter();
        let members: BTreeMap<_, _> = nodes.map(|node| (node.name, node.address)).collect();
        if !members.is_empty() && members != stored {
            stored.clone_from(&members);
            let dir = dir.clone();
            let writing = tokio::task::spawn_blocking(move || dir.remember_members(&members));
            if let Ok(Err(error)) = writing.await {
                tracing::warn!(%error, "could not store the addresses of the members");
            }
        }
        rounds.next().await;
    }
}

/// Warns about names of moved peers that no member has, most likely typing errors. False while the members are not
/// known yet.
fn check_names(context: &NodeContext) -> bool {
    let members: Vec<String> = context.read(|state| {
        let members = state.members().filter(|member| !member.removed);
        members.map(|member| member.name.to_string()).collect()
    });
    for (name, address) in context.peers.addresses().newest() {
        if !members.is_empty() && !members.contains(&name) {
            tracing::warn!(
                name,
                %address,
                "no member has this name, so its new address is ignored; correct it with `kvd set-address`"
            );
        }
    }
    !members.is_empty()
}

/// Whether the member list has this node's address.
fn is_listed(context: &NodeContext, advertise: &str) -> bool {
    context.read(|state| {
        let own = state.member(context.id);
        own.is_some_and(|own| own.removed || *own.address == *advertise)
    })
}

/// Whether the member list has an announced address for each peer that moved.
fn are_peers_listed(context: &NodeContext) -> bool {
    let newest = context.peers.addresses().newest();
    context.read(|state| {
        newest.iter().all(|(name, address)| {
            let mut members = state.members().filter(|member| !member.removed);
            members
                .find(|member| member.name.as_str() == name)
                .is_none_or(|member| member.address == *address)
        })
    })
}

async fn announce(context: &NodeContext, dir: &NodeDir) {
    let (status, advertise) = (context.replica.status(), &dir.configuration().advertise);
    let peers = || status.nodes.iter().filter(|node| node.id != context.id);
    let checks = if is_listed(context, advertise) {
        1
    } else {
        CHECKS_BEFORE_MOVE
    };
    let mut answers = Vec::new();
    for _ in 0..checks {
        answers = join_all(peers().map(|peer| is_only_instance(context, dir, peer))).await;
        if answers.contains(&Some(false)) {
            return;
        }
    }
    let agreeing = peers().zip(&answers).filter(|(_, answer)| answer.is_some());
    let told = join_all(agreeing.map(|(peer, _)| exchange_with(context, peer, advertise))).await;
    let is_only_voter = status.voters.iter().all(|voter| *voter == context.id);
    if (is_only_voter || !told.is_empty())
        && context.own_role().is_some()
        && !is_listed(context, advertise)
    {
        update_member_list(context, advertise).await;
    }
}

/// Asks a peer, and stops this node if the peer refuses it. `None` without an answer.
async fn is_only_instance(context: &NodeContext, dir: &NodeDir, node: &PeerNode) -> Option<bool> {
    let mut client = context.peers.client(node).ok()?;
    let request = request_within(context.instance.check_request(dir, false), TIMEOUT);
    let answer = tokio::time::timeout(TIMEOUT, client.check_instance(request)).await;
    let answer = answer.ok()?.ok()?.into_inner();
    if answer.refused && context.fence.raise(&dir.mark_cloned(&answer.other)) {
        context.replica.shutdown().await;
        context.instance.refused.cancel();
    }
    Some(answer.other.is_empty())
}

async fn update_member_list(context: &NodeContext, address: &str) {
    let body = Body::MemberUpdate(log::MemberUpdate {
        id: context.id.0,
        address: address.to_owned(),
        role: v1::Role::Unspecified.into(),
    });
    let deadline = Instant::now() + TIMEOUT;
    match context.propose_own(body, deadline).await {
        Ok(_) => tracing::info!(%address, "announced the node's new address"),
        Err(status) => {
            tracing::warn!(%status, %address, "could not announce the node's new address yet")
        }
    }
}

async fn exchange_with(context: &NodeContext, node: &PeerNode, advertise: &str) {
    let Ok(mut client) = context.peers.client(node) else {
        return;
    };
    let address = advertise.to_owned();
    let request = request_within(peer::ExchangeAddressesRequest { address }, TIMEOUT);
    let answer = tokio::time::timeout(TIMEOUT, client.exchange_addresses(request)).await;
    let Ok(Ok(answer)) = answer else {
        // It is down or has moved. Its own announcement will come.
        return;
    };
    for known in answer.into_inner().known {
        if known.name != context.name.as_str() {
            context.peers.addresses().add(&known.name, &known.address);
        }
    }
}

/// An original that is overloaded can miss one.
const CHECKS_BEFORE_MOVE: usize = 3;
const INTERVAL: Duration = Duration::from_secs(1);
/// For a node that only lacks a quorum. Each check costs handshakes, and the nodes may be overloaded.
const OUTAGE_INTERVAL: Duration = Duration::from_secs(5);
const MEMBERS_INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Instance::CHECK_TIMEOUT;
