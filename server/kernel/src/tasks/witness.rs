//! A witness votes and stores ciphertext, and does nothing else.
//!
//! Two nodes and a witness survive the loss of any one of them, and the witness need not be trusted with
//! secrets. It is a full voter, so it can become the leader if it alone has all acknowledged entries.
//! Then it transfers leadership as soon as another voter has caught up.
//!
//! Invariants: (1) it never receives a key of the CA or of the keyring. (2) It answers only requests for
//! its status and health, and its peers.

use std::time::Instant;

use crate::context::{NodeContext, leader::TRANSFER_TIMEOUT};

/// Transfers leadership to a node that serves clients, if one is up to date.
pub(crate) async fn return_leadership(context: &NodeContext) {
    if context.replica.status().changing {
        return;
    }
    let deadline = Instant::now() + TRANSFER_TIMEOUT;
    match context.replica.transfer_leader(None, deadline.into()).await {
        Ok(leader) => tracing::info!(%leader, "this witness transferred leadership"),
        Err(error) => tracing::debug!(%error, "could not transfer leadership yet"),
    }
}
