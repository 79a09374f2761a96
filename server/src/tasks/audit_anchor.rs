//! Anchors the head of this node's audit log in the replicated state, so that the log cannot be rewritten.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use holdfast_core::Anchor;
use holdfast_proto::log::v1 as log;

use crate::{admission::Body, audit::Head, context::NodeContext};

/// Runs until the node stops. Anchors after [`MAX_RECORDS`] records or [`INTERVAL`].
pub(crate) async fn run(context: Arc<NodeContext>) {
    let mut heads = context.audit.log().heads;
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let at_once = tokio::select! {
            _ = ticks.tick() => true,
            changed = heads.changed() => match changed {
                Ok(()) => false,
                Err(_) => return,
            },
            () = context.closing.cancelled() => return,
        };
        let head = *heads.borrow_and_update();
        let anchored = context.read(|state| state.anchors(context.id).next_back().copied());
        let known = anchored.map_or(0, |anchor| anchor.sequence);
        match anchored {
            Some(Anchor { sequence, hash, .. }) if sequence > head.sequence => {
                context.audit.continue_after(sequence, *hash.as_bytes());
            }
            _ if head.sequence >= known + MAX_RECORDS || (at_once && head.sequence > known) => {
                propose(&context, head).await;
            }
            _ => {}
        }
    }
}

async fn propose(context: &NodeContext, head: Head) {
    let body = Body::AuditAnchor(log::AuditAnchor {
        member: context.id.0,
        sequence: head.sequence,
        hash: Bytes::copy_from_slice(&head.hash),
    });
    let deadline = Instant::now() + INTERVAL;
    let proposed = context.propose_own(context.author(), String::new(), body, deadline);
    tokio::select! {
        proposed = proposed => if let Err(status) = proposed {
            tracing::debug!(%status, "could not anchor the audit log yet");
        },
        () = context.closing.cancelled() => {}
    }
}

/// The maximum number of records without an anchor.
const MAX_RECORDS: u64 = 256;
/// The maximum time without an anchor for a new record.
const INTERVAL: Duration = Duration::from_secs(3);
