//! Anchors the head of this node's audit log in the replicated state, so that the log cannot be rewritten.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use holdfast_core::Anchor;
use holdfast_proto::log::v1 as log;

use crate::{
    admission::Body,
    audit::{Head, repetitions::COUNTING_TIME},
    context::NodeContext,
    tasks,
};

/// Runs until the node stops. Anchors after [`MAX_RECORDS`] records or [`INTERVAL`]. Also records the counts that are due.
pub(crate) async fn run(context: Arc<NodeContext>) {
    let checking = context.closing.run_until_cancelled(check_log(&context));
    checking.await;
    let (mut heads, mut confirmed) = (context.audit.log().heads, None);
    let mut ticks = super::ticks(INTERVAL);
    loop {
        let at_once = tokio::select! {
            _ = ticks.tick() => true,
            changed = heads.changed() => match changed {
                Ok(()) => false,
                Err(_) => return,
            },
            () = context.closing.cancelled() => return,
        };
        if at_once {
            context.audit.record_counts(COUNTING_TIME).await;
        }
        let head = *heads.borrow_and_update();
        let anchored = newest(&context);
        let known = anchored.map_or(0, |anchor| anchor.sequence);
        let is_due = head.sequence >= known + MAX_RECORDS || (at_once && head.sequence > known);
        // A machine can be put back together with its memory.
        if let Some(anchor) = anchored.filter(|_| known > head.sequence) {
            let continuing = context.audit.continue_after(anchor, confirmed);
            context.closing.run_until_cancelled(continuing).await;
        } else if is_due && propose(&context, head).await {
            confirmed = Some(head);
        }
    }
}

/// Compares the log with the anchors of earlier processes, until the state is known to have the newest of them.
async fn check_log(context: &NodeContext) {
    let (mut is_current, mut ticks) = (false, tasks::ticks(RETRY_INTERVAL));
    loop {
        let is_settled = match newest(context) {
            Some(anchor) => context.audit.continue_after(anchor, None).await,
            None => true,
        };
        if is_current && is_settled {
            return;
        }
        ticks.tick().await;
        let deadline = Instant::now() + INTERVAL;
        is_current = is_current || context.replica.barrier(deadline.into()).await.is_ok();
    }
}

fn newest(context: &NodeContext) -> Option<Anchor> {
    context.read(|state| state.anchors(context.id).next_back().copied())
}

async fn propose(context: &NodeContext, head: Head) -> bool {
    let body = Body::AuditAnchor(log::AuditAnchor {
        member: context.id.0,
        sequence: head.sequence,
        hash: Bytes::copy_from_slice(&head.hash),
    });
    let deadline = Instant::now() + INTERVAL;
    let proposed = context.propose_own(body, deadline);
    let proposed = context.closing.run_until_cancelled(proposed).await;
    if let Some(Err(status)) = &proposed {
        tracing::debug!(%status, "could not anchor the audit log yet");
    }
    matches!(proposed, Some(Ok(_)))
}

/// The maximum number of records without an anchor.
const MAX_RECORDS: u64 = 256;
/// The maximum time without an anchor for a new record.
const INTERVAL: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
