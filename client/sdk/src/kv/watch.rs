//! Watches: every change of a range exactly once and in order, across failovers.

mod connection;
mod item;
mod retry;
pub(crate) mod seen;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use holdfast_proto::{KeyRange, Revision, v1};
use tonic::Status;

use self::{connection::Connection, seen::Seen};
use crate::{
    Client, Entry, WatchError, WatchOptions,
    kv::entry::{InvalidResponse, entries},
    transport::{
        node::{Needs, Node, Route},
        response_meta::{Origin, ResponseMeta},
    },
};

pub use self::item::{EventKind, WatchEvent, WatchItem};

/// A watch of a range of keys, created by [`Client::watch`]. The watch ends when it is dropped.
///
/// A watch keeps a cursor, the revision up to which everything was delivered. After a lost
/// connection it continues from there at any node. If that revision was compacted in the meantime,
/// the server sends the current state of the range, which is delivered as [`WatchItem::Reset`].
///
/// If the cluster has lost the history that was delivered, [`Watch::next`] fails with
/// [`crate::Reason::Reverted`]. After [`crate::FleetClient::accept_revert`], the next call returns
/// a [`WatchItem::Reset`], whose revision may be lower.
///
/// ```no_run
/// use holdfast_client::{Client, WatchItem, kv::WatchOptions};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let mut watch = client.watch("shop/", WatchOptions::default());
/// loop {
///     match watch.next().await? {
///         WatchItem::Events { events, .. } => {
///             for event in events {
///                 println!("{:?} {}", event.kind, event.entry.key);
///             }
///         }
///         other => println!("{other:?}"),
///     }
/// }
/// # Ok(()) }
/// ```
pub struct Watch {
    client: Client,
    range: KeyRange,
    options: WatchOptions,
    cursor: Cursor,
    seen: Seen,
    /// The first revision from which the server can replay, as it said before the latest reset; 0: it has not said so.
    pub(super) oldest_retained: u64,
    connection: Option<Connection>,
    /// Entries of an incomplete snapshot.
    partial: Vec<Entry>,
    /// Events of an incomplete revision.
    incomplete: Vec<WatchEvent>,
    failing_since: Option<Instant>,
    failures: u32,
    /// Whether the last failure was a server with a certificate that this client does not trust.
    met_stranger: bool,
    /// Connections that timed out since the last item. Each doubles the limits, since the link may only be slow.
    timeouts: u32,
    /// The node of the last failure; others are tried first.
    avoid: Option<Arc<Node>>,
    /// When the current connection was requested.
    connecting_since: Instant,
    /// Set if the latest message came from an agent without a reachable server.
    agent_meta: Option<ResponseMeta>,
}

/// Where the next connection starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cursor {
    Snapshot,
    Now,
    From(u64),
}

impl Client {
    /// Creates a watch that delivers every change of a range once and in order, also across
    /// failovers. Text stands for all keys with that prefix.
    ///
    /// The watch connects at the first call of [`Watch::next`] or [`Watch::established`], which
    /// also report its errors. By default, it delivers only the changes after that moment. To miss
    /// nothing before it, set [`WatchOptions::snapshot`] or [`WatchOptions::from`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{WatchItem, kv::WatchOptions};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let options = WatchOptions { snapshot: true, ..WatchOptions::default() };
    /// let mut watch = client.watch("shop/", options);
    /// loop {
    ///     match watch.next().await? {
    ///         WatchItem::Reset { entries, .. } => println!("{} keys exist", entries.len()),
    ///         WatchItem::Events { events, .. } => println!("{} changes", events.len()),
    ///         _ => {}
    ///     }
    /// }
    /// # }
    /// ```
    pub fn watch(&self, range: impl Into<KeyRange>, options: WatchOptions) -> Watch {
        let range = range.into();
        Watch {
            cursor: match (options.snapshot, options.from) {
                (true, _) => Cursor::Snapshot,
                (false, Some(from)) => Cursor::From(from.get()),
                (false, None) => Cursor::Now,
            },
            seen: Seen::from(v1::WatchSeen {
                unchanged_since: options.from.map_or(0, |from| from.get() - 1),
                ..v1::WatchSeen::default()
            }),
            oldest_retained: 0,
            client: self.clone(),
            range,
            options,
            connection: None,
            partial: Vec::new(),
            incomplete: Vec::new(),
            failing_since: None,
            failures: 0,
            met_stranger: false,
            timeouts: 0,
            avoid: None,
            connecting_since: Instant::now(),
            agent_meta: None,
        }
    }
}

impl Watch {
    /// Waits for the next item of the watch, and reconnects if the connection is lost.
    ///
    /// This method is cancel safe: no item is lost if the call is cancelled.
    ///
    /// # Errors
    ///
    /// * [`WatchError::Denied`] if the client may not read the range, or loses that right.
    /// * [`WatchError::Refused`] with [`Reason::Reverted`](crate::Reason::Reverted) if the cluster
    ///   has lost the history that the watch has delivered.
    /// * [`WatchError::Unreachable`] if no server was reachable for
    ///   [`WatchOptions::give_up_after`]. By default, the watch never gives up.
    /// * [`WatchError::Unauthorized`] if authentication fails, and [`WatchError::Invalid`] if this
    ///   version cannot decode a message.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::WatchItem;
    ///
    /// # async fn example(mut watch: holdfast_client::Watch) -> Result<(), Box<dyn std::error::Error>> {
    /// if let WatchItem::Events { events, .. } = watch.next().await? {
    ///     for event in events {
    ///         println!("{:?} {}", event.kind, event.entry.key);
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn next(&mut self) -> Result<WatchItem, WatchError> {
        loop {
            let response = match self.receive().await {
                Ok(response) => response,
                Err(status) => {
                    self.recover(status).await?;
                    continue;
                }
            };
            if let Some(item) = self.apply(response).map_err(invalid)? {
                self.timeouts = 0;
                // An agent's sign of life says nothing about the cluster.
                if self.agent_meta.is_none() || matches!(item, WatchItem::Reset { .. }) {
                    self.seen.record(&item);
                    self.seen
                        .record_age(self.agent_meta.map(|meta| meta.age).unwrap_or_default());
                }
                return Ok(item);
            }
        }
    }

    /// Waits until a server has accepted the watch, and returns the first revision that the watch
    /// will deliver. No later change is missed.
    ///
    /// With [`WatchOptions::snapshot`], the result is `None` until [`Watch::next`] has returned the
    /// snapshot.
    ///
    /// # Errors
    ///
    /// Fails like [`Watch::next`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::kv::WatchOptions;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut watch = client.watch("jobs/7/", WatchOptions::default());
    /// watch.established().await?;
    /// // The watch delivers this write, and every change after it.
    /// client.put("jobs/7/state", "requested").await?;
    /// # Ok(()) }
    /// ```
    pub async fn established(&mut self) -> Result<Option<Revision>, WatchError> {
        while !self.connection.as_ref().is_some_and(|c| c.created) {
            let received = match self.connect() {
                Ok(connection) => match connection.next().await {
                    Some(received) => received,
                    None => {
                        self.connection = None;
                        continue;
                    }
                },
                Err(status) => Err(status),
            };
            match received {
                // The first message is always `created`, which yields no item.
                Ok(response) => drop(self.apply(response).map_err(invalid)?),
                Err(status) => self.recover(status).await?,
            }
        }
        Ok(match self.cursor {
            Cursor::From(from) => Revision::new(from),
            Cursor::Snapshot | Cursor::Now => None,
        })
    }

    /// The revision up to which the watch has delivered every change; `None`: not known yet.
    pub fn delivered(&self) -> Option<u64> {
        match self.cursor {
            Cursor::From(from) => Some(from.saturating_sub(1)),
            Cursor::Snapshot | Cursor::Now => None,
        }
    }

    /// Asks the server for a [`WatchItem::Progress`], which [`Watch::next`] then returns. Does
    /// nothing while the watch is disconnected.
    pub fn request_progress(&self) {
        if let Some(connection) = &self.connection {
            connection.request_progress();
        }
    }

    /// Disconnects the watch from its node, so that the next item comes from another node. Call
    /// this if you have found that the node is partitioned.
    pub fn change_node(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.avoid = Some(connection.node);
        }
    }

    /// Continues only in the history of another watch or of a mirror. For the agent.
    #[doc(hidden)]
    #[must_use]
    pub fn having_seen(mut self, seen: Option<v1::WatchSeen>) -> Self {
        if let Some(seen) = seen {
            self.seen = seen.into();
        }
        self
    }

    /// What the next connection asks a server to compare. For the agent.
    #[doc(hidden)]
    pub fn seen(&self) -> &v1::WatchSeen {
        &self.seen.wire
    }

    /// Forgives the silence so far, for a caller that decides by itself when to leave a node.
    pub(crate) fn stay(&mut self) {
        if let Some(connection) = &mut self.connection {
            connection.heard_at = Instant::now();
        }
    }

    /// Continues with a snapshot from another node.
    pub(crate) fn start_over(&mut self) {
        self.change_node();
        self.cursor = Cursor::Snapshot;
    }

    /// Moves to a node that is known to respond, unless a node has accepted the watch.
    pub(crate) fn start_at(&mut self, node: Arc<Node>) {
        let stays = |now: &Connection| now.created || Arc::ptr_eq(&now.node, &node);
        if !self.connection.as_ref().is_some_and(stays) {
            self.connect_to(node);
        }
    }

    /// The node that delivers the items.
    pub(crate) fn node(&self) -> Option<Arc<Node>> {
        Some(Arc::clone(&self.connection.as_ref()?.node))
    }

    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        !self.partial.is_empty()
    }

    /// Whether the latest item comes from an agent that reached no server.
    pub fn is_offline(&self) -> bool {
        self.agent_meta.is_some()
    }

    /// Origin and age of the latest item, if it comes from an agent that reached no server.
    pub(crate) fn agent_meta(&self) -> Option<ResponseMeta> {
        self.agent_meta
    }

    /// Converts the watch into a stream that ends with the first error.
    pub fn into_stream(self) -> impl futures::Stream<Item = Result<WatchItem, WatchError>> + Send {
        futures::stream::unfold(Some(self), |watch| async {
            let mut watch = watch?;
            let item = watch.next().await;
            let rest = item.is_ok().then_some(watch);
            Some((item, rest))
        })
        .boxed()
    }

    async fn receive(&mut self) -> Result<v1::WatchResponse, Status> {
        let silence = self.options.progress * 3 + self.client.options().hedge_after;
        let (silence, opening) = (self.extended(silence), self.opening_timeout());
        loop {
            let connection = self.connect()?;
            let timeout = if connection.created {
                silence
            } else {
                opening + silence
            };
            // Not from now on, because a caller may cancel this call more often than that.
            let left = timeout.saturating_sub(connection.heard_at.elapsed());
            match tokio::time::timeout(left, connection.next()).await {
                Ok(Some(received)) => return received,
                Ok(None) => self.connection = None,
                Err(_) => {
                    let why = format!("no response within {timeout:?}");
                    return Err(Status::deadline_exceeded(why));
                }
            }
        }
    }

    fn opening_timeout(&self) -> Duration {
        self.extended(self.client.options().attempt_timeout)
    }

    fn extended(&self, timeout: Duration) -> Duration {
        timeout.saturating_mul(1 << self.timeouts.min(2))
    }

    /// Returns the connection, or opens a new one.
    fn connect(&mut self) -> Result<&mut Connection, Status> {
        if self.connection.is_none() {
            let nodes = self.client.nodes();
            let node = nodes
                .pick(Route::Spread, Needs::Node, self.avoid.as_ref())
                .or_else(|| nodes.pick(Route::Spread, Needs::Node, None))
                .ok_or_else(|| Status::unavailable("there is no node to ask"))?;
            self.connect_to(node);
        }
        self.connection
            .as_mut()
            .ok_or_else(|| Status::internal("a connection was just made"))
    }

    fn connect_to(&mut self, node: Arc<Node>) {
        self.partial.clear();
        self.incomplete.clear();
        // If it does not respond, the next attempt avoids it.
        self.avoid = Some(Arc::clone(&node));
        self.connecting_since = Instant::now();
        let (create, timeout) = (self.create(), self.opening_timeout());
        self.connection = Some(Connection::open(self.client.clone(), node, create, timeout));
    }

    /// The request for the next connection.
    fn create(&self) -> v1::WatchCreate {
        v1::WatchCreate {
            range: Some(self.range.clone().into()),
            from: match self.cursor {
                Cursor::From(from) => from,
                Cursor::Snapshot | Cursor::Now => 0,
            },
            previous: self.options.previous,
            seen: (self.seen.wire.revision > 0).then(|| self.seen.wire.clone()),
            snapshot: self.cursor == Cursor::Snapshot,
            progress_ms: self.options.progress.as_millis() as u64,
        }
    }

    /// Processes one message. Returns an item if it completes one.
    fn apply(&mut self, response: v1::WatchResponse) -> Result<Option<WatchItem>, InvalidResponse> {
        use v1::watch_response::Body;
        self.failing_since = None;
        self.failures = 0;
        self.avoid = None;
        let agent_meta = ResponseMeta::of(response.header.as_ref());
        self.agent_meta = (!matches!(agent_meta.origin, Origin::Server(_))).then_some(agent_meta);
        if let Some(connection) = &self.connection {
            let nodes = self.client.nodes();
            nodes.record_response(&connection.node, Needs::Node);
            if let Some(header) = &response.header {
                self.client.record_cluster_name(header);
                if nodes.apply_header(&connection.node, header, None) {
                    self.client.refresh_leader(&connection.node);
                }
            }
        }
        match response.body.ok_or(InvalidResponse("body"))? {
            Body::Created(created) => {
                if let Some(connection) = &mut self.connection {
                    connection.created = true;
                }
                // Keep the starting revision, so that a lost connection leaves no gap.
                if self.cursor == Cursor::Now && created.from != 0 {
                    self.cursor = Cursor::From(created.from);
                    self.seen.wire.revision = created.from - 1;
                    self.seen.wire.unchanged_since = created.from - 1;
                    self.seen.record_age(Duration::ZERO);
                }
                if self.cursor == Cursor::From(created.from) {
                    self.seen.record_start(&created);
                }
                Ok(None)
            }
            Body::Events(batch) => self.apply_events(batch),
            Body::Progress(progress) => {
                self.advance(progress.revision);
                let revision = progress.revision;
                Ok(Some(WatchItem::Progress { revision }))
            }
            Body::Compacted(compacted) => {
                self.oldest_retained = compacted.compacted;
                self.partial.clear();
                Ok(None)
            }
            Body::Snapshot(part) => {
                self.partial.extend(entries(part.entries)?);
                if !part.last {
                    return Ok(None);
                }
                self.cursor = Cursor::From(part.revision + 1);
                Ok(Some(WatchItem::Reset {
                    revision: part.revision,
                    entries: std::mem::take(&mut self.partial),
                }))
            }
        }
    }

    /// A large revision is split over several messages, and only the last one completes it. Its
    /// events are held back until then, so that a lost connection leaves no partial revision.
    fn apply_events(
        &mut self,
        batch: v1::WatchEvents,
    ) -> Result<Option<WatchItem>, InvalidResponse> {
        let from = match self.cursor {
            Cursor::From(from) => from,
            Cursor::Snapshot | Cursor::Now => 0,
        };
        for wire in batch.events {
            let event = WatchEvent::from_wire(wire)?;
            // Already delivered. Servers do not repeat events, so this only guards the cursor.
            if event.entry.modified.get() >= from {
                self.incomplete.push(event);
            }
        }
        let complete = self
            .incomplete
            .partition_point(|event| event.entry.modified.get() <= batch.revision);
        let incomplete = self.incomplete.split_off(complete);
        let events = std::mem::replace(&mut self.incomplete, incomplete);
        self.advance(batch.revision);
        let revision = batch.revision;
        Ok(match (events.is_empty(), self.incomplete.is_empty()) {
            (false, _) => Some(WatchItem::Events { revision, events }),
            (true, true) => Some(WatchItem::Progress { revision }),
            (true, false) => None,
        })
    }

    /// Whether an error of this watch only means that a server of another cluster has answered. For the agent.
    #[doc(hidden)]
    pub fn is_due_to_stranger(&self, error: &WatchError) -> bool {
        self.met_stranger && matches!(error, WatchError::Unauthorized { .. })
    }

    fn advance(&mut self, revision: u64) {
        self.cursor = match self.cursor {
            Cursor::From(from) => Cursor::From(from.max(revision + 1)),
            Cursor::Now => Cursor::From(revision + 1),
            Cursor::Snapshot => Cursor::Snapshot,
        };
    }
}

impl std::fmt::Debug for Watch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watch")
            .field("range", &self.range)
            .field("cursor", &self.cursor)
            .finish_non_exhaustive()
    }
}

fn invalid(error: InvalidResponse) -> WatchError {
    WatchError::Invalid {
        message: error.to_string(),
    }
}
