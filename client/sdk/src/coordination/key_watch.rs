//! Ends a hold when its key is gone, because the store then grants the lock to the next client.
//!
//! It observes the holder of the lock, which the right to lock allows. Only a response of the store is evidence: a broken
//! stream ends no hold.

use holdfast_proto::Revision;
use tokio::sync::Semaphore;

use crate::{Client, Entry, Lease};

/// The holds of one client that observe their keys. Their streams share connections with the renewals of their leases, and
/// must leave room for those.
pub(crate) struct ObservedHolds(Semaphore);

impl Default for ObservedHolds {
    fn default() -> Self {
        Self(Semaphore::new(MAX_OBSERVED))
    }
}

/// Runs until the lease is lost, and ends the lease if another key leads.
pub(super) async fn run(client: Client, name: String, lease: Lease, token: Revision) {
    tokio::select! {
        () = lease.lost() => {}
        () = until_replaced(&client, &name, &lease, token) => {
            tracing::warn!(name, "the lock is lost, because its key was deleted");
            lease.revoke_in_background();
        }
    }
}

async fn until_replaced(client: &Client, name: &str, lease: &Lease, token: Revision) {
    let election = client.election(name);
    let is_own = |holder: &Entry| (holder.lease, holder.created) == (Some(lease.id()), token);
    // A hold that has to wait for a stream asks as often as it renews its lease.
    let asking = async {
        loop {
            tokio::time::sleep(lease.ttl() / 3).await;
            if let Ok(holder) = election.leader().await
                && !holder.as_ref().is_some_and(is_own)
            {
                return;
            }
        }
    };
    let _permit = tokio::select! {
        permit = client.observed_holds().0.acquire() => permit,
        () = asking => return,
    };
    // Each stream begins with a linearizable read, so it shows nothing from before the grant.
    let mut observer = election.observe_on_shared_connection();
    loop {
        match observer.next().await {
            Ok(Some(holder)) if is_own(&holder) => {}
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(name, %error, "the key of a lock cannot be observed");
                tokio::time::sleep(lease.ttl() / 6).await;
            }
        }
    }
}

/// An agent allows 1,024 streams on a connection.
const MAX_OBSERVED: usize = 512;
