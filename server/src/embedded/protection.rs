//! Keeps the folder of a running replica protected by the cluster secret of its start and the cluster's verified recovery key.
//!
//! A replica that cannot write to its folder keeps running, reports that, and tries again.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_core::State;
use holdfast_kernel::{context::NodeContext, tasks::Rounds};
use holdfast_seal::{Protector, PublicKey};
use tokio::sync::oneshot;

use crate::node::Node;

/// Converts the folder, and then follows each new recovery key until the node stops.
pub(super) async fn begin(node: &Node) {
    update_now(node).await;
    node.run_in_background(|context| async move {
        context.closing.run_until_cancelled(follow(&context)).await;
    });
}

/// Runs on the node's threads, so that the folder is free when the node has stopped.
pub(super) async fn update_now(node: &Node) {
    let (done, has_ended) = oneshot::channel();
    node.run_in_background(|context| async move {
        update(&context).await;
        let _ = done.send(());
    });
    // Fails only if the node has stopped.
    let _ = has_ended.await;
}

async fn follow(context: &Arc<NodeContext>) {
    let mut rounds = Rounds::new(context, INTERVAL);
    let mut followed = None;
    loop {
        rounds.next().await;
        let recovery = context.read(|state| state.recovery().cloned());
        if followed.as_ref() == Some(&recovery) {
            continue;
        }
        if update(context).await {
            followed = Some(recovery);
        } else {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Returns whether nothing is left to do until the recovery key changes.
async fn update(context: &Arc<NodeContext>) -> bool {
    let _only_one = context.program.protection_update.lock().await;
    let stored = context.dir.recovery_key();
    let mut verified = context.read(verified_key);
    let mut is_current = true;
    // A replica that is behind must not go back to a key that was replaced because it has leaked.
    if stored.is_some() && verified.is_some() && verified != stored {
        is_current = context.barrier(Instant::now() + TIMEOUT).await.is_ok();
        verified = context.read(verified_key).filter(|_| is_current);
    }
    let dir = context.dir.clone();
    let protecting = tokio::task::spawn_blocking(move || dir.protect(verified.as_ref()));
    let Ok(written) = protecting.await else {
        return false;
    };
    match &written {
        Ok(()) => context
            .program
            .note_unprotected(lack(context).map(str::to_owned)),
        Err(error) => context.program.note_incomplete_protection(error),
    }
    is_current && written.is_ok()
}

/// Why a folder that has followed its secrets is still unprotected.
fn lack(context: &NodeContext) -> Option<&'static str> {
    if context.is_witness || context.dir.protector() != Protector::File {
        None
    } else if context.dir.is_meant_to_be_protected() {
        Some(NOT_VERIFIED)
    } else {
        Some(LACKS_SECRET)
    }
}

fn verified_key(state: &State) -> Option<PublicKey> {
    let verified = state.recovery().filter(|it| it.verified_at.is_some())?;
    PublicKey::from_bytes(&verified.public_key).ok()
}

const LACKS_SECRET: &str = "a copy of its folder opens every secret, because it was not started with both the cluster \
    secret and the recovery secret";
const NOT_VERIFIED: &str =
    "a copy of its folder opens every secret until the cluster has a verified recovery key";
const INTERVAL: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(2);
