//! `Cluster.Remove`: removes a member and reports what it could read.
//!
//! 1. The removal is recorded. From now on the member may only take part in elections and replication, and
//!    `apply` refuses what it encrypts.
//! 2. The leader removes it from Raft's configuration and starts a new keyring epoch without it, whether
//!    or not the caller still waits.
//!
//! The next leader completes an interrupted removal. Repeating the request returns the same report,
//! because everything it needs is in the replicated state. [`super::rotation`] contains the additional
//! steps for a compromised member.

use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use holdfast_core::{Member, State};
use holdfast_proto::{NodeId, Timestamp, log::v1 as log, v1};
use tonic::Status;

use super::{is_witness, listed, rotation, status, transfer};
use crate::{
    access::Caller,
    admission::Body,
    context::{
        NodeContext,
        leader::{Leader, TRANSFER_TIMEOUT, at_leader},
        peers::request_until,
    },
    status::Reason,
    tasks::membership,
};

/// `Cluster.Remove`. For a removed member it completes the remaining steps.
pub(super) async fn remove(
    context: &NodeContext,
    request: v1::RemoveRequest,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::RemoveResponse, Status> {
    let id = NodeId(request.id);
    let author = caller.author().to_string();
    if request.compromised && id == context.id {
        return Err(Reason::NotLeader
            .status("this is the node to remove; another node has to replace the cluster CA"));
    }
    context.barrier(deadline).await?;
    rotation::check_caller(context, caller, |cause| cause.member == Some(id))?;
    let is_removed = |state: &State| state.member(id).is_some_and(|member| member.removed);
    let is_member = !context.read(is_removed);
    if is_member {
        release_vote(context, id, deadline).await?;
    }
    if !request.compromised {
        listed::allow_return(context, id, deadline).await?;
    }
    if is_member {
        let body = Body::MemberRemove(log::MemberRemove {
            id: id.0,
            heard_at_ms: heard_at_ms(context, id, deadline).await,
        });
        context
            .propose(request.request, author, body, deadline)
            .await?;
        tracing::info!(member = %id, "a member was removed");
    }
    // A removed node does not learn that the cluster continues without it.
    if id == context.id {
        until_own_removal(context, deadline).await?;
    } else {
        membership::wait_until(context, deadline, |now| {
            !now.voters.contains(&id) && !now.learners.contains(&id)
        })
        .await?;
        until_left_behind(context, id, deadline).await?;
    }
    let rotation = if request.compromised {
        Some(replace_ca(context, id, caller, deadline).await?)
    } else {
        None
    };
    Ok(v1::RemoveResponse {
        rotation,
        header: context.header_now(),
        removal: context.read(|state| Some(report(state, state.member(id)?))),
    })
}

/// Checks that the cluster works without a member's vote, and lets another one lead.
pub(super) async fn release_vote(
    context: &NodeContext,
    id: NodeId,
    deadline: Instant,
) -> Result<(), Status> {
    check_others(context, id)?;
    check_majority(context, id).await?;
    // A removed leader serves no requests, and writes would wait for its successor.
    if context.leadership().leader == Some(id) {
        let until = deadline.min(Instant::now() + TRANSFER_TIMEOUT);
        if let Err(status) = transfer(context, NodeId(0), until).await {
            tracing::warn!(%status, "the leader loses its vote without a transfer of leadership");
        }
    }
    Ok(())
}

/// Rotates the CA because of a removed member. Repeating the call continues, or reports the result.
async fn replace_ca(
    context: &NodeContext,
    id: NodeId,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::AuthorityRotation, Status> {
    let find = || {
        let generation = |state: &State| Some(state.authority_after(id)?.generation);
        context.read(generation)
    };
    if find().is_none() {
        rotation::start(context, Some(id), caller, deadline).await?;
    }
    let generation = find().ok_or_else(rotation::unknown)?;
    rotation::distribute(context, generation, caller, deadline).await
}

/// The leader's answer may arrive before the removal itself, and a report from an earlier state could lack secrets.
/// The leader may also drop this node before that. A peer's refusal then fences it, and the client asks another node.
async fn until_own_removal(context: &NodeContext, deadline: Instant) -> Result<(), Status> {
    loop {
        // Read first, because a node that has applied its removal fences itself too.
        let is_fenced = context.fence.removed.is_cancelled();
        if context.own_role().is_none() {
            return Ok(());
        }
        if is_fenced || Instant::now() >= deadline {
            return Err(Reason::Deadline.status(
                "the member is removed, but has not applied that itself; repeat the request on another node for the report",
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the keyring, if there is one, has an epoch that the member never had.
async fn until_left_behind(
    context: &NodeContext,
    id: NodeId,
    deadline: Instant,
) -> Result<(), Status> {
    let is_left_behind = |state: &State| {
        let newest = state.newest_epoch().map(|epoch| epoch.epoch);
        newest_held(state, id).is_none_or(|held| newest > Some(held))
    };
    // An epoch creates no revision, so this has to poll.
    while !context.read(is_left_behind) {
        if Instant::now() >= deadline {
            return Err(Reason::Deadline.status(
                "the member is removed, but the keyring has no epoch without it yet; the leader keeps \
                 trying (see `kvctl keyring status`); repeat the request for the report",
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns the newest epoch that was wrapped for a member. It gives access to all older ones.
fn newest_held(state: &State, id: NodeId) -> Option<u64> {
    let mut newest_first = state.epochs().rev();
    let held = newest_first.find(|epoch| epoch.wraps.contains_key(&id));
    held.map(|epoch| epoch.epoch)
}

/// Lists the versions that a member could read: all that existed at its removal, if it had keys. Their
/// current epoch does not matter.
fn readable(state: &State, last: u64) -> Vec<v1::ReadableSecret> {
    let mut secrets: Vec<v1::ReadableSecret> = Vec::new();
    let known = state.wraps_after(None).map(|(id, _)| id);
    for version in known.filter(|id| id.revision.get() <= last) {
        let key = version.key.to_bytes();
        let revision = version.revision.get();
        match secrets.last_mut() {
            Some(secret) if secret.key == key => secret.revisions.insert(0, revision),
            _ => secrets.push(v1::ReadableSecret {
                revisions: vec![revision],
                changed_since: state
                    .get(&key)
                    .is_none_or(|entry| entry.meta.revision.get() > last),
                key,
            }),
        }
    }
    secrets
}

/// Lists versions from before the removal that are destroyed now. This includes versions that were
/// destroyed before the member joined, because the history does not contain the time.
fn destroyed(state: &State, last: u64) -> Vec<v1::DestroyedSecret> {
    let mut secrets: Vec<v1::DestroyedSecret> = Vec::new();
    let known = state.destroyed_secrets().into_iter();
    for version in known.filter(|id| id.revision.get() <= last) {
        let revision = version.revision.get();
        match secrets.last_mut() {
            Some(secret) if secret.key[..] == *version.key.as_bytes() => {
                secret.revisions.insert(0, revision);
            }
            _ => secrets.push(v1::DestroyedSecret {
                key: version.key.to_bytes(),
                revisions: vec![revision],
            }),
        }
    }
    secrets
}

fn check_others(context: &NodeContext, id: NodeId) -> Result<(), Status> {
    let mut others = context.replica.status().voters;
    if others.remove(&id) && others.iter().all(|other| is_witness(context, *other)) {
        return Err(Reason::NotPossible.status(format!(
            "node {id} is the last voter that serves clients, and a cluster needs one; nothing was \
             changed"
        )));
    }
    Ok(())
}

/// Refuses a removal after which most voters would be down. It could be neither completed nor undone.
async fn check_majority(context: &NodeContext, id: NodeId) -> Result<(), Status> {
    let mut remaining = context.replica.status().voters;
    if !remaining.remove(&id) {
        return Ok(());
    }
    let mut down = Vec::new();
    // A busy node may miss one request.
    for _ in 0..3 {
        let rows = status::of_members(context).await.members.into_iter();
        down = rows
            .filter_map(|row| row.member.filter(|_| !row.reachable))
            .filter(|member| remaining.contains(&NodeId(member.id)))
            .map(|member| member.name)
            .collect();
        if down.len() * 2 < remaining.len() {
            return Ok(());
        }
    }
    Err(Reason::NotPossible.status(format!(
        "without this member too few voters answer, and writes would stop; first start or remove {}; nothing was changed",
        down.join(", ")
    )))
}

/// Returns when the leader last received a message from a member, as cluster time, or 0 if unknown.
async fn heard_at_ms(context: &NodeContext, id: NodeId, deadline: Instant) -> u64 {
    let ask = |leader| -> BoxFuture<'_, _> {
        Box::pin(async move {
            match leader {
                Leader::Here => Ok(status::local(context)),
                Leader::There(mut peer) => {
                    let request = request_until(v1::StatusRequest { local: true }, deadline);
                    Ok(peer.status(request).await?.into_inner())
                }
            }
        })
    };
    match at_leader(context, deadline, ask).await {
        // The member is this node.
        Ok(leader) if leader.leader == id.0 => leader.cluster_time_ms,
        Ok(leader) => {
            let of_it = leader.heard.iter().find(|heard| heard.member == id.0);
            of_it.map_or(0, |heard| heard.at_ms)
        }
        Err(_) => 0,
    }
}

fn report(state: &State, member: &Member) -> v1::Removal {
    let removal = member.removal;
    let revision = removal.map_or_else(|| state.revision(), |removal| removal.revision);
    let held = newest_held(state, member.id);
    let epoch = state.newest_epoch().map_or(0, |epoch| epoch.epoch);
    let under = |wanted: fn(u64, u64) -> bool| -> u64 {
        let counts = state.wraps_by_epoch();
        let counted = counts.filter(|(by, _)| wanted(*by, epoch));
        counted.map(|(_, count)| count).sum()
    };
    v1::Removal {
        member: Some(member.to_wire()),
        at_ms: removal.map_or(0, |removal| removal.at.as_millis()),
        revision,
        heard_at_ms: removal
            .and_then(|removal| removal.last_heard)
            .map_or(0, Timestamp::as_millis),
        held_authority: member.role.holds_authority(),
        newest_held: held.unwrap_or(0),
        epoch,
        secrets: held.map_or_else(Vec::new, |_| readable(state, revision)),
        destroyed: held.map_or_else(Vec::new, |_| destroyed(state, revision)),
        versions: under(|_, _| true),
        to_rewrap: under(|by, newest| by < newest),
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(20);
