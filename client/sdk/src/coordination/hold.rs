//! What locks and elections have in common: exclusive ownership under a lease, with a fencing
//! token.
//!
//! Ownership ends locally with the lease, which is before the store grants it to another client: see [`crate::Lease`]. It also
//! ends when the store shows that its key is gone: see [`key_watch`].

use holdfast_proto::{Key, Revision, v1};
use tokio_util::task::AbortOnDropHandle;

use super::key_watch;
use crate::{Client, Lease, LockError, WriteError, client::unary::Rpc};

/// Exclusive ownership: the common part of [`crate::LockGuard`] and [`crate::Leadership`].
#[derive(Debug)]
pub struct Hold {
    client: Client,
    name: String,
    lease: Lease,
    token: Revision,
    key: Key,
    /// Whether the lease must be revoked on drop.
    revoke_on_drop: bool,
    key_watch: AbortOnDropHandle<()>,
}

impl Hold {
    pub(super) fn new(
        client: &Client,
        name: &str,
        lease: Lease,
        token: Revision,
        key: Key,
    ) -> Self {
        let key_watch = key_watch::run(client.clone(), name.to_owned(), lease.clone(), token);
        Self {
            client: client.clone(),
            name: name.to_owned(),
            lease,
            token,
            key,
            revoke_on_drop: true,
            key_watch: AbortOnDropHandle::new(tokio::spawn(key_watch)),
        }
    }

    /// The name of the lock or election.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The fencing token, which increases with each holder.
    pub fn token(&self) -> Revision {
        self.token
    }

    /// The key that represents this ownership. A transaction that requires its `created` revision
    /// to equal the token succeeds only while the lock is held.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// The lease that the lock depends on.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Whether the lock is still held: its lease is certainly valid, and nobody is known to have deleted its key.
    pub fn is_held(&self) -> bool {
        self.lease.is_alive()
    }

    /// Returns when the lock is lost, because its lease expired or was revoked, or its key was deleted.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Releases the lock and waits for the confirmation. [`LockError::Lost`]: it had already been
    /// lost.
    pub(crate) async fn release(
        mut self,
        ask: impl Rpc<v1::LockReleaseRequest, v1::LockReleaseResponse>,
    ) -> Result<(), LockError> {
        self.key_watch.abort();
        let write = self.client.begin_write();
        let request = v1::LockReleaseRequest {
            request: Some(write.id().into()),
            name: self.name.clone(),
            lease: self.lease.id().get(),
            token: self.token.get(),
        };
        let response = self
            .client
            .send_write(&request, ask)
            .await
            .map_err(WriteError::from)?;
        self.revoke_on_drop = false;
        self.lease.revoke_in_background();
        if response.message.released {
            Ok(())
        } else {
            Err(LockError::Lost { name: request.name })
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if self.revoke_on_drop {
            self.lease.revoke_in_background();
        }
    }
}
