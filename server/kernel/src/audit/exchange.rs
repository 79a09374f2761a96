//! Brings copies of audit logs up to date over the network, and chooses what a node reads of each member.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{Stream, future::join_all, stream};
use holdfast_core::State;
use holdfast_proto::{
    NodeId,
    peer::v1::{AuditCopyPart, AuditCopyRequest},
};
use tonic::{Status, Streaming};

use super::{Log, copy::Source};
use crate::{
    context::NodeContext,
    status::{self, Reason},
};

/// Continues the copy of `member`'s log with what `source` has. With `follow`, until the connection ends.
pub(crate) async fn pull(
    context: &NodeContext,
    member: NodeId,
    source: NodeId,
    follow: bool,
) -> Result<(), Status> {
    let head = *copy_of(context, member).await?.heads.borrow();
    let request = AuditCopyRequest {
        member: member.0,
        segment: head.segment,
        length: head.length,
        hash: Bytes::copy_from_slice(&head.hash),
        follow,
    };
    let mut parts = open(context, source, request).await?;
    let patience = if follow { Duration::MAX } else { PART_TIMEOUT };
    while let Some(part) = next_part(&mut parts, patience).await? {
        let (copy, now_ms) = (context.audit.copy(member), context.settled_ms());
        let appended = blocking(move || Ok(copy.append(&part, now_ms))).await?;
        context.audit.risks.lock().copy = match &appended {
            Err(error) if error.kind() != io::ErrorKind::InvalidData => {
                format!("it cannot store copies of other members' audit logs: {error}")
            }
            _ => String::new(),
        };
        appended.map_err(unreadable)?;
    }
    Ok(())
}

pub(super) async fn open(
    context: &NodeContext,
    source: NodeId,
    request: AuditCopyRequest,
) -> Result<Streaming<AuditCopyPart>, Status> {
    let peer = context.peer(source).ok_or_else(silent)?;
    let mut client = context.peers.isolated_client(&peer)?;
    let timeout = context.peer_timeout(source, TIMEOUT);
    let opening = tokio::time::timeout(timeout, client.audit_copy(request));
    Ok(opening.await.map_err(|_| silent())??.into_inner())
}

pub(super) async fn next_part(
    parts: &mut Streaming<AuditCopyPart>,
    patience: Duration,
) -> Result<Option<AuditCopyPart>, Status> {
    let part = tokio::time::timeout(patience, parts.message()).await;
    part.map_err(|_| silent())?
}

fn silent() -> Status {
    Reason::Deadline.status("it does not respond")
}

/// The other members that keep copies.
pub(super) fn holders(context: &NodeContext) -> Vec<NodeId> {
    context.read(|state| {
        let others = state.members().filter(|one| one.id != context.id);
        let holders = others.filter(|one| !one.removed && one.role.holds_keys());
        holders.map(|one| one.id).collect()
    })
}

/// Continues a copy with the copies of all other members that respond.
pub(crate) async fn pull_from_others(context: &NodeContext, member: NodeId) {
    let others = holders(context).into_iter().filter(|id| *id != member);
    join_all(others.map(|holder| pull(context, member, holder, false))).await;
}

/// Answers [`pull`], for as long as `may_read` agrees.
pub async fn serve<F: Fn() -> bool + Send + 'static>(
    context: Arc<NodeContext>,
    request: AuditCopyRequest,
    may_read: F,
) -> Result<impl Stream<Item = Result<AuditCopyPart, Status>> + Send + use<F>, Status> {
    let is_own = NodeId(request.member) == context.id;
    let log = if is_own {
        context.audit.log()
    } else {
        copy_of(&context, NodeId(request.member)).await?
    };
    let (source, follow) = (Source::new(&log.folder, &request), request.follow);
    let state = (source, log.heads, context, may_read);
    Ok(stream::try_unfold(
        state,
        move |(mut source, mut heads, context, may_read)| async move {
            let closing = context.closing.clone();
            loop {
                let head = *heads.borrow_and_update();
                let part;
                (part, source) = blocking(move || Ok((source.read(head)?, source))).await?;
                if closing.is_cancelled() || !may_read() {
                    return Ok(None);
                }
                if let Some(part) = part {
                    return Ok(Some((part, (source, heads, context, may_read))));
                }
                if is_own && source.differs_in(head.segment) {
                    context.audit.close(head.segment);
                }
                // Under load, the copy syncs many records at once.
                let changed = async { tokio::join!(heads.changed(), tokio::time::sleep(PAUSE)).0 };
                if !follow || !matches!(closing.run_until_cancelled(changed).await, Some(Ok(()))) {
                    return Ok(None);
                }
            }
        },
    ))
}

/// This node's copy of a member's log, as it is.
pub async fn copy_of(context: &NodeContext, member: NodeId) -> Result<Log, Status> {
    let copy = context.audit.copy(member);
    blocking(move || copy.log()).await
}

/// The most complete log of a member that this node can get, and why it may lack the newest records.
pub(crate) async fn best(
    context: &NodeContext,
    member: NodeId,
) -> Result<(Log, Option<String>), Status> {
    if member == context.id {
        return Ok((context.audit.log(), None));
    }
    let is_removed = context.read(|state| state.member(member).is_some_and(|one| one.removed));
    let pulled = if is_removed {
        Ok(())
    } else {
        pull(context, member, member, false).await
    };
    if is_removed || pulled.is_err() {
        pull_from_others(context, member).await;
    }
    let log = copy_of(context, member).await?;
    let gap = pulled.err().map(|status| unknown_after(&log, &status));
    Ok((log, gap))
}

/// Describes what a copy lacks whose original cannot be read.
pub(crate) fn unknown_after(copy: &Log, failure: &Status) -> String {
    let why = match failure.code() {
        tonic::Code::Internal if Reason::Internal.is_of(failure) => failure.message(),
        _ => "it does not respond",
    };
    match copy.heads.borrow().sequence {
        0 => format!("{why}, and there is no copy of its records"),
        last => format!("{why}; its copy ends with record {last}, and may lack later ones"),
    }
}

/// Whether a member has records that are still to be kept, as far as its anchors show.
pub(crate) fn is_kept(context: &NodeContext, state: &State, member: NodeId) -> bool {
    let Some(known) = state.member(member) else {
        return false;
    };
    let anchored = state.anchors(member).next_back().map(|anchor| anchor.at);
    let removed = known.removal.as_ref().map(|removal| removal.at);
    let last = anchored.max(removed).unwrap_or(known.joined_at).as_millis();
    !known.removed
        || !context
            .audit
            .retention()
            .is_over(last, context.settled_ms())
}

pub(crate) async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> io::Result<R> + Send + 'static,
) -> Result<R, Status> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| status::closing())?.map_err(unreadable)
}

pub(crate) fn unreadable(error: io::Error) -> Status {
    Reason::Internal.status(format!("cannot use the audit log or its copy: {error}"))
}

/// For the start of a response.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const PART_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(10);
