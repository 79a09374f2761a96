//! Locks: one holder at a time, with a fencing token.

use std::ops::Deref;

use bytes::Bytes;
use holdfast_proto::v1;

use crate::{
    Client, Hold, LockError, LockOptions,
    coordination::queue::{LockRequest, LockResponse},
};

/// A lock that this process has acquired with [`Client::lock`]. Dropping the guard releases the
/// lock in the background. The guard also has the methods of [`Hold`], such as [`Hold::token`] and
/// [`Hold::lost`].
///
/// A distributed lock alone is not sufficient: a process may be paused and still believe that it
/// holds the lock. Each lock therefore has a *fencing token* that increases with each holder. Pass
/// it to the protected resource, which must reject lower tokens.
///
/// ```no_run
/// use holdfast_client::{Client, Revision, coordination::LockOptions};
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
    /// Acquires the lock with this name. Waiting clients get the lock in the order of their
    /// requests.
    ///
    /// The name must not be empty or end with `/`.
    ///
    /// By default, the call waits without a limit, and the lock has a lease of 10 s; see
    /// [`LockOptions`]. Cancelling the call leaves the queue. A holder can lose the lock, so stop
    /// the work when [`Hold::lost`] returns, and pass [`Hold::token`] to the protected resource.
    ///
    /// # Errors
    ///
    /// After any error, the caller does not hold the lock.
    ///
    /// * [`LockError::Held`] if another client still holds the lock after [`LockOptions::wait`].
    /// * [`LockError::Lost`] if the lease of the request ends during the wait, for example in an
    ///   outage.
    /// * [`LockError::Write`] if the client may not use the lock, the name or the time to live is
    ///   invalid, or no server responds in time.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::coordination::LockOptions;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// # async fn run_job(fencing_token: holdfast_client::Revision) {}
    /// let guard = client.lock("shop/nightly-job", LockOptions::default()).await?;
    /// tokio::select! {
    ///     () = run_job(guard.token()) => guard.release().await?,
    ///     () = guard.lost() => println!("another process may hold the lock now"),
    /// }
    /// # Ok(()) }
    /// ```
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
    /// Releases the lock, and waits until the cluster has confirmed that.
    ///
    /// # Errors
    ///
    /// * [`LockError::Lost`] if the lock had already been lost. Another client may have held it in
    ///   the meantime.
    /// * [`LockError::Write`] if the request fails. The lock then ends with its lease, which is
    ///   revoked in the background or expires.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::coordination::LockError;
    ///
    /// # async fn example(guard: holdfast_client::LockGuard) -> Result<(), Box<dyn std::error::Error>> {
    /// match guard.release().await {
    ///     Err(LockError::Lost { name }) => println!("{name} was lost before the work ended"),
    ///     result => result?,
    /// }
    /// # Ok(()) }
    /// ```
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
