//! Locks: one holder at a time, with a fencing token.

use std::ops::Deref;

use bytes::Bytes;
use holdfast_proto::v1;

use crate::{
    Client, Hold, LockError, LockOptions,
    coordination::queue::{LockRequest, LockResponse},
};

/// An acquired lock; see [`Hold`]. Dropping it releases the lock in the background.
///
/// A distributed lock alone is not sufficient: a process may be paused and still believe that it
/// holds the lock. Each lock therefore has a *fencing token* that increases with each holder. Pass
/// it to the protected resource, which must reject lower tokens.
///
/// ```no_run
/// use holdfast_client::{Client, LockOptions, Revision};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let guard = client.lock("shop/nightly-job", LockOptions::default()).await?;
/// tokio::select! {
///     () = work(guard.token()) => guard.release().await?,
///     () = guard.lost() => println!("another process may hold the lock now"),
/// }
/// # async fn work(fencing_token: Revision) {}
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct LockGuard {
    hold: Hold,
}

impl Client {
    /// Acquires a lock within `options.wait`. Waiting clients are served in order.
    pub async fn lock(
        &self,
        name: impl Into<String>,
        options: LockOptions,
    ) -> Result<LockGuard, LockError> {
        let acquire = |request: LockRequest| v1::LockAcquireRequest {
            request: Some(request.id),
            name: request.name,
            lease: request.lease,
            wait: request.wait,
        };
        let hold = self
            .acquire(
                &name.into(),
                options,
                acquire,
                |attempt, request| async move { attempt.lock().acquire(request).await },
            )
            .await?;
        Ok(LockGuard { hold })
    }
}

impl LockGuard {
    /// Releases the lock and waits for the confirmation. [`LockError::Lost`]: it had already been
    /// lost.
    pub async fn release(self) -> Result<(), LockError> {
        self.hold
            .release(|attempt, request| async move { attempt.lock().release(request).await })
            .await
    }
}

impl Deref for LockGuard {
    type Target = Hold;

    fn deref(&self) -> &Hold {
        &self.hold
    }
}

impl LockResponse for v1::LockAcquireResponse {
    const ALWAYS_QUEUES: bool = false;

    fn granted(self) -> Option<(u64, Bytes)> {
        self.held.then_some((self.token, self.key))
    }
}
