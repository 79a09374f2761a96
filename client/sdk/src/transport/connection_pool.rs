//! The connections to one node, and the choice of one for each call.
//!
//! A single connection becomes a bottleneck at some dozens of concurrent calls. Calls use the first
//! connection until it is busy, and further ones connect only when needed: a client with one call
//! at a time has one connection to each node.
//!
//! HTTP/2 has one flow-control window per connection, so a stream that nobody reads blocks every call on the
//! same connection. Streams that a program may stop reading therefore get [connections of their
//! own](ConnectionPool::isolated).

use std::sync::{
    Arc,
    atomic::{
        AtomicU64, AtomicUsize,
        Ordering::{Acquire, Relaxed},
    },
};

use arc_swap::ArcSwap;
use tokio::sync::Notify;

use crate::transport::carrier::Carrier;

/// All connections to one node.
pub(crate) struct ConnectionPool {
    shared: Box<[PooledConnection]>,
    connect: Box<dyn Fn(Usage) -> Carrier + Send + Sync>,
    /// Counts the changes of the client's credentials.
    changes: Arc<AtomicU64>,
    used: AtomicUsize,
    replaced: Notify,
}

/// What a connection is for.
#[derive(Clone, Copy)]
pub(crate) enum Usage {
    Shared,
    Isolated,
}

struct PooledConnection {
    /// With the number of changes before it was created.
    channel: ArcSwap<(u64, Carrier)>,
    /// Calls in progress.
    calls: AtomicUsize,
}

impl ConnectionPool {
    /// Up to `count` connections for calls, at least one. `connect` creates a channel that connects on first use.
    pub(crate) fn new(
        count: usize,
        connect: impl Fn(Usage) -> Carrier + Send + Sync + 'static,
    ) -> Self {
        let connection = |_| PooledConnection {
            channel: ArcSwap::from_pointee((0, connect(Usage::Shared))),
            calls: AtomicUsize::new(0),
        };
        Self {
            shared: (0..count.max(1)).map(connection).collect(),
            connect: Box::new(connect),
            changes: Arc::default(),
            used: AtomicUsize::new(1),
            replaced: Notify::new(),
        }
    }

    /// Uses new connections whenever this number has changed.
    pub(crate) fn renewed_by(self, changes: Arc<AtomicU64>) -> Self {
        Self { changes, ..self }
    }

    /// A new connection for one stream.
    pub(crate) fn isolated(&self) -> Carrier {
        (self.connect)(Usage::Isolated)
    }

    /// Chooses a connection for one call. Return it with [`ConnectionPool::release`].
    pub(crate) fn acquire(&self) -> usize {
        let calls = |connection: &PooledConnection| connection.calls.load(Relaxed);
        let index = self
            .shared
            .iter()
            .position(|connection| calls(connection) < BUSY_CALLS);
        let index = index.unwrap_or_else(|| {
            let least_busy = self
                .shared
                .iter()
                .enumerate()
                .min_by_key(|(_, connection)| calls(connection));
            least_busy.map_or(0, |(index, _)| index)
        });
        self.shared[index].calls.fetch_add(1, Relaxed);
        self.used.fetch_max(index + 1, Relaxed);
        index
    }

    /// Ends a call on a connection.
    pub(crate) fn release(&self, index: usize) {
        self.shared[index].calls.fetch_sub(1, Relaxed);
    }

    /// How many of the connections have had calls.
    pub(crate) fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Opens a new connection, and puts it in the place of an old one if it passes a test. Returns whether it has.
    pub(crate) async fn replace_if<F: Future<Output = bool>>(
        &self,
        index: usize,
        test: impl FnOnce(Carrier) -> F,
    ) -> bool {
        let changes = self.changes.load(Acquire);
        let new = (self.connect)(Usage::Shared);
        let has_passed = test(new.clone()).await;
        if has_passed {
            self.shared[index].channel.store(Arc::new((changes, new)));
            self.replaced.notify_waiters();
        }
        has_passed
    }

    /// Waits for the next replacement, after which long requests should start again.
    pub(crate) async fn until_replaced(&self) {
        self.replaced.notified().await;
    }

    /// The channel of a connection.
    pub(crate) fn channel(&self, index: usize) -> Carrier {
        let (slot, changes) = (&self.shared[index].channel, self.changes.load(Acquire));
        if slot.load().0 != changes {
            slot.store(Arc::new((changes, (self.connect)(Usage::Shared))));
        }
        slot.load().1.clone()
    }
}

/// With this many calls in progress, a connection is busy and further calls use the next one.
const BUSY_CALLS: usize = 16;

#[cfg(test)]
mod tests {
    use tonic::transport::Endpoint;

    use super::*;

    #[tokio::test]
    async fn calls_use_the_first_connection_until_it_is_busy_then_the_least_busy() {
        let channel = |_| {
            Endpoint::from_static("http://127.0.0.1:1")
                .connect_lazy()
                .into()
        };
        let pool = ConnectionPool::new(2, channel);
        for _ in 0..100 {
            assert_eq!(pool.acquire(), 0);
            pool.release(0);
        }
        let taken: Vec<_> = (0..BUSY_CALLS * 4).map(|_| pool.acquire()).collect();
        assert!(taken[..BUSY_CALLS].iter().all(|index| *index == 0));
        assert!(
            taken[BUSY_CALLS..2 * BUSY_CALLS]
                .iter()
                .all(|index| *index == 1)
        );
        let first = taken.iter().filter(|index| **index == 0).count();
        assert_eq!(first, BUSY_CALLS * 2, "evenly distributed afterwards");
        taken.into_iter().for_each(|index| pool.release(index));
        assert_eq!(pool.acquire(), 0);
    }
}
