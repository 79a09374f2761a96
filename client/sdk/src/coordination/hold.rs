//! What locks and elections have in common: exclusive ownership under a lease, with a fencing
//! token.
//!
//! Invariants:
//! 1. Each lock request has its own lease, which is revoked when the request is cancelled or the
//!    lock released. That also removes the request from the queue.
//! 2. Ownership ends locally with the lease, which is before the store grants it to another client:
//!    see [`crate::Lease`].

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use bytes::Bytes;
use holdfast_proto::{Key, Revision, v1};
use tonic::{Response, Status};

use crate::{
    Client, Lease, LockError, LockOptions, WriteError,
    client::{
        call::{Call, CallResponse},
        unary::Rpc,
    },
    error::Failure,
    kv::entry::InvalidResponse,
    reason::Reason,
    transport::{
        header::HasHeader,
        node::{Needs, Route},
    },
};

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
}

/// The fields of a lock request. All attempts of one call share them.
pub(crate) struct LockRequest {
    pub(crate) id: v1::RequestId,
    pub(crate) name: String,
    pub(crate) lease: u64,
    /// Whether the server should queue the request.
    pub(crate) wait: bool,
}

/// A server's response to a lock request.
pub(crate) trait LockResponse: HasHeader + Default {
    /// The fencing token and the key, if the lock was granted.
    fn granted(self) -> Option<(u64, Bytes)>;
}

impl Hold {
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

    /// Whether the lock is certainly still held.
    pub fn is_held(&self) -> bool {
        self.lease.is_alive()
    }

    /// Returns when the lock is lost, because its lease expired or was revoked.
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

impl Client {
    /// Acquires a lock within `options.wait`; `ask` sends a request.
    pub(crate) async fn acquire<M: Clone + Sync, T: LockResponse + Send + 'static>(
        &self,
        name: &str,
        options: LockOptions,
        message: impl Fn(LockRequest) -> M,
        ask: impl Rpc<M, T>,
    ) -> Result<Hold, LockError> {
        let lease = self.grant_lease(options.ttl).await?;
        let mut queued = QueuedRequest::new(lease, name, options.wait);
        loop {
            let write = self.begin_write();
            let message = message(queued.request(write.id().into()));
            let asked = self.call(queued.wait_call(self), |attempt| {
                let request = attempt.request(message.clone());
                let asked = ask(attempt, request);
                async move { deadline_as_default(asked.await) }
            });
            let response = tokio::select! {
                response = asked => response,
                () = queued.lease.lost() => return Err(queued.lost()),
            };
            // A short wait can end before a slow cluster has said whether the lock is free. Ask without waiting then,
            // under a new lease, since the server may still be removing the old request.
            if matches!(
                response,
                Err(Failure::Unknown { .. } | Failure::Unreachable { .. })
            ) && queued.is_timed_out()
                && queued.wait.is_some_and(|wait| !wait.is_zero())
            {
                let started = queued.started;
                queued.lease.revoke().await?;
                let lease = self.grant_lease(options.ttl).await?;
                queued = QueuedRequest::new(lease, name, Some(Duration::ZERO));
                queued.started = started;
                continue;
            }
            if let Some((token, key)) = queued.check_response(response)?.and_then(T::granted) {
                return queued.end(self, token, key);
            }
            queued.check_timeout()?;
        }
    }
}

/// A queued lock request. Dropping it leaves the queue.
struct QueuedRequest {
    lease: Lease,
    name: String,
    wait: Option<Duration>,
    started: Instant,
    revoke_on_drop: AtomicBool,
}

impl QueuedRequest {
    fn new(lease: Lease, name: &str, wait: Option<Duration>) -> Self {
        Self {
            lease,
            name: name.to_owned(),
            wait,
            started: Instant::now(),
            revoke_on_drop: AtomicBool::new(true),
        }
    }

    fn request(&self, request: v1::RequestId) -> LockRequest {
        LockRequest {
            id: request,
            name: self.name.clone(),
            lease: self.lease.id().get(),
            wait: self.wait != Some(Duration::ZERO),
        }
    }

    /// Settings of one call, which waits at a server.
    fn wait_call(&self, client: &Client) -> Call {
        let left = match self.wait {
            Some(wait) if !wait.is_zero() => wait.saturating_sub(self.started.elapsed()),
            Some(_) => client.timeout(),
            None => MAX_WAIT,
        };
        let wait = left.clamp(MIN_WAIT, MAX_WAIT);
        Call {
            route: Route::Leader,
            needs: Needs::Majority,
            attempt_timeout: wait,
            timeout: wait + RESPONSE_TIME,
            hedge: false,
            bytes: 0,
            is_budgeted: true,
        }
    }

    /// The response of one call; `None`: continue to wait.
    fn check_response<T>(
        &self,
        response: Result<CallResponse<T>, Failure>,
    ) -> Result<Option<T>, LockError> {
        match response {
            Ok(response) => Ok(Some(response.message)),
            Err(Failure::Refused(status)) if Reason::of(&status) == Reason::LeaseMissing => {
                Err(self.lost())
            }
            // Without a time limit, only the loss of the lease ends the wait.
            Err(Failure::Unknown { .. } | Failure::Unreachable { .. }) if !self.is_timed_out() => {
                Ok(None)
            }
            Err(failure) => Err(WriteError::from(failure).into()),
        }
    }

    fn is_timed_out(&self) -> bool {
        self.wait.is_some_and(|wait| self.started.elapsed() >= wait)
    }

    fn check_timeout(&self) -> Result<(), LockError> {
        if !self.is_timed_out() {
            return Ok(());
        }
        Err(LockError::Held {
            name: self.name.clone(),
            waited: self.started.elapsed(),
        })
    }

    fn lost(&self) -> LockError {
        LockError::Lost {
            name: self.name.clone(),
        }
    }

    fn end(self, client: &Client, token: u64, key: Bytes) -> Result<Hold, LockError> {
        let token = Revision::new(token).ok_or(InvalidResponse("token"));
        let key = Key::new(key).map_err(|_| InvalidResponse("key"));
        let hold = Hold {
            client: client.clone(),
            name: self.name.clone(),
            lease: self.lease.clone(),
            token: token.map_err(WriteError::from)?,
            key: key.map_err(WriteError::from)?,
            revoke_on_drop: true,
        };
        self.revoke_on_drop.store(false, Ordering::Relaxed);
        Ok(hold)
    }
}

impl Drop for QueuedRequest {
    fn drop(&mut self) {
        if self.revoke_on_drop.load(Ordering::Relaxed) {
            self.lease.revoke_in_background();
        }
    }
}

/// When the server's wait limit has passed, the lock is simply not granted yet.
fn deadline_as_default<T: Default>(
    response: Result<Response<T>, Status>,
) -> Result<Response<T>, Status> {
    match response {
        Err(status) if Reason::of(&status) == Reason::Deadline => Ok(Response::new(T::default())),
        response => response,
    }
}

/// The longest wait in one call. A new call loses the place in the queue. A frozen server is
/// detected much earlier, by HTTP/2 pings.
const MAX_WAIT: Duration = Duration::from_secs(600);
const MIN_WAIT: Duration = Duration::from_millis(50);
/// For the response at the end of a wait.
const RESPONSE_TIME: Duration = Duration::from_millis(100);
