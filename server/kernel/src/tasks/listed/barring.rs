//! Stores the digest of this replica's cluster secret when the CA is replaced, so that the secret admits nobody any more.
//!
//! Every replica that has run before the replacement does so, because their secrets may differ. A later start may have the new
//! secret, so it does so only if no replica has.

use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::State;
use holdfast_proto::log::v1 as log;

use crate::{admission::Body, context::NodeContext, listed::ReplicaList, tasks::Rounds};

/// Never returns.
pub(super) async fn run(context: &NodeContext, list: &ReplicaList) {
    let mut rounds = Rounds::new(context, INTERVAL);
    // Until then, the replica may be catching up with a replacement from before its start.
    while context.barrier(Instant::now() + TIMEOUT).await.is_err() {
        rounds.next().await;
    }
    let at_start = context.read(newest_ca);
    loop {
        if let Some(digest) = context.read(|state| due_digest(state, list, at_start)) {
            let digest = Bytes::copy_from_slice(&digest);
            let body = Body::SecretBar(log::SecretBar { digest });
            match context.propose_own(body, Instant::now() + TIMEOUT).await {
                Ok(_) => tracing::warn!("{BARRED}"),
                Err(status) => tracing::debug!(%status, "could not bar the cluster secret yet"),
            }
            drop(context.barrier(Instant::now() + TIMEOUT).await);
        }
        rounds.next().await;
    }
}

/// The digest that this replica has to store next. A secret that is barred in one spelling is barred in all.
fn due_digest(state: &State, list: &ReplicaList, at_start: Option<u64>) -> Option<[u8; 32]> {
    let own = list.barring_digests();
    if state.awaits_secret_digest() {
        return Some(own[0]);
    }
    let has_witnessed = newest_ca(state) > at_start;
    let is_barred = list.secret_digests().any(|it| state.has_secret_digest(&it));
    let missing = own.into_iter().find(|it| !state.has_secret_digest(it));
    missing.filter(|_| has_witnessed || is_barred)
}

/// The generation of the newest replacement, once the cluster's version can bar secrets.
fn newest_ca(state: &State) -> Option<u64> {
    let newest = state.authorities().next_back()?;
    state.bars_secrets().then_some(newest.generation)
}

const BARRED: &str = "the cluster CA was replaced, so this cluster secret admits no replica any more; restart each replica \
    with a new cluster secret";
const INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(5);
