//! Proposes writes of etcd clients. They have no request ids, so the node assigns its own.
//!
//! A proposal with an unknown outcome is repeated under the same id until the deadline, and applied
//! once. Ids come from a pool of sessions with one request at a time each: a stuck request delays no
//! other, and the store remembers one response per session.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use holdfast_core::{Reply, State};
use holdfast_kernel::admission::{Actor, Body, Change, Failure, Write};
use holdfast_proto::{RequestId, SessionId};
use parking_lot::Mutex;
use tonic::Status;

use super::{EtcdApi, error};

/// Idle sessions, used last in, first out, so that there are no more than concurrent requests.
#[derive(Default)]
pub(super) struct SessionPool(Mutex<Vec<PooledSession>>);

struct PooledSession {
    id: SessionId,
    sequence: u64,
}

/// A session in use. Dropping it returns it to the pool and completes its request: copies that
/// arrive later are refused.
struct BorrowedSession<'a> {
    sessions: &'a SessionPool,
    session: PooledSession,
}

impl SessionPool {
    fn take(&self) -> BorrowedSession<'_> {
        let mut session = self.0.lock().pop().unwrap_or_else(|| PooledSession {
            id: SessionId::from_bytes(rand::random()),
            sequence: 0,
        });
        session.sequence += 1;
        BorrowedSession {
            sessions: self,
            session,
        }
    }
}

impl BorrowedSession<'_> {
    fn request(&self) -> RequestId {
        RequestId {
            session: self.session.id,
            sequence: self.session.sequence,
            first_incomplete: self.session.sequence,
        }
    }
}

impl Drop for BorrowedSession<'_> {
    fn drop(&mut self) {
        let PooledSession { id, sequence } = self.session;
        self.sessions.0.lock().push(PooledSession { id, sequence });
    }
}

impl EtcdApi {
    /// Checks and proposes a change of keys, and returns its result.
    pub(super) async fn write(
        &self,
        actor: Actor,
        change: Change,
        deadline: Instant,
    ) -> Result<Reply, Status> {
        let session = self.sessions.take();
        let write = Write {
            request: Some(session.request().into()),
            ..Write::new(actor, change)
        };
        self.answer(self.context.write(write, deadline).await)
    }

    /// Proposes another command and returns its result.
    pub(super) async fn propose(
        &self,
        author: &str,
        body: Body,
        deadline: Instant,
    ) -> Result<Reply, Status> {
        let session = self.sessions.take();
        let request = Some(session.request().into());
        let submitted = self
            .context
            .submit(request, author.to_owned(), body, deadline);
        self.answer(submitted.await)
    }

    fn answer(&self, result: Result<Reply, Failure>) -> Result<Reply, Status> {
        let reply = result.map_err(error::failed)?;
        self.answered.fetch_max(reply.revision, Ordering::Relaxed);
        Ok(reply)
    }

    /// The newest state, with the compactions of etcd clients.
    pub(super) fn view(&self) -> State {
        self.context.replica.store().view().for_etcd()
    }

    /// Waits until this node has applied every write that it has acknowledged itself.
    ///
    /// A follower can acknowledge a write that the leader has applied and it has not. An etcd member
    /// never does, and serializable reads of etcd clients rely on that.
    pub(super) async fn wait_for_own_writes(&self, deadline: Instant) {
        let answered = self.answered.load(Ordering::Relaxed);
        if self.context.read(State::revision) >= answered {
            return;
        }
        let deadline = deadline.min(Instant::now() + CATCH_UP);
        let caught_up = |state: &State| (state.revision() >= answered).then_some(());
        // A serializable read accepts old state, so a timeout is no error.
        drop(self.context.wait_for(Some(deadline), caught_up).await);
    }

    /// Waits until the local state contains every write acknowledged before the call.
    pub(super) async fn barrier(&self, deadline: Instant) -> Result<(), Status> {
        self.context
            .replica
            .barrier(deadline.into())
            .await
            .map_err(|error| error::not_confirmed(&error))?;
        self.context.founded().map_err(|_| error::no_leader())
    }
}

const CATCH_UP: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_is_reused_after_its_request_completes() {
        let sessions = SessionPool::default();
        let first = sessions.take();
        let second = sessions.take();
        assert_ne!(first.request().session, second.request().session);
        let session = first.request().session;
        drop(first);
        let third = sessions.take();
        let request = third.request();
        assert_eq!(request.session, session);
        assert_eq!((request.sequence, request.first_incomplete), (2, 2));
    }
}
