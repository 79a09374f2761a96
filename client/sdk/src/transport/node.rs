//! The nodes that a client knows, and the choice of one for each attempt.
//!
//! Some are configured in the context, the others come from the cluster's member list. Each node
//! has two [circuit breakers](CircuitBreaker), one for the node itself and one for requests that
//! need a majority. A partitioned node answers local requests and lets the others time out, so a
//! local success must not close the second circuit.

mod link;
mod membership;
mod routing;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Instant,
};

use arc_swap::ArcSwap;
use holdfast_proto::v1;
use parking_lot::Mutex;
use rand::RngExt as _;
use tonic::Status;

pub(crate) use self::link::Link;
use self::membership::Membership;
use crate::{
    ConnectError,
    context::srv_name,
    reason::{self, FailureClass},
    transport::{
        budget::Budget,
        carrier::Carrier,
        circuit::{CircuitBreaker, FailureKind},
        connect::{Dialer, NodeConnections, TlsAlert},
        connection_pool::ConnectionPool,
        generation::NodeGeneration,
        latency::Latency,
        redial::DialBackoff,
        silence::NodeSilence,
    },
};

/// A node, its connections and its state as seen by this client.
pub(crate) struct Node {
    address: String,
    pub(crate) pool: ConnectionPool,
    alert: TlsAlert,
    backoff: DialBackoff,
    silence: Option<NodeSilence>,
    pub(crate) generation: Option<Arc<NodeGeneration>>,
    link: Option<Arc<Link>>,
    /// The member list has this address.
    advertised: AtomicBool,
    /// At another site than this client.
    distant: AtomicBool,
    /// Its member id; 0: not known yet.
    member: AtomicU64,
    /// A witness answers only status and member requests.
    witness: AtomicBool,
    /// For requests that the node answers alone.
    reachability: CircuitBreaker,
    /// For requests that need a majority.
    majority: CircuitBreaker,
    /// When and why a watch last failed there. A watch retries without telling its caller.
    watch_failure: Mutex<Option<(Instant, String)>>,
}

/// All known nodes.
pub(crate) struct Nodes {
    list: ArcSwap<Vec<Arc<Node>>>,
    /// Locked while the list changes.
    membership: Mutex<Membership>,
    /// Addresses from the context, which are never dropped.
    configured: Vec<String>,
    /// Why DNS discovery has found no node yet.
    discovery_error: Mutex<Option<String>>,
    /// `None`: the client has a fixed set of channels.
    dialer: Option<Dialer>,
    leader: AtomicU64,
    term: AtomicU64,
    /// A member list has been received.
    members_known: AtomicBool,
    /// The version of the newest one.
    members_version: AtomicU64,
    next_index: AtomicUsize,
    start: Instant,
    /// By [`Route`].
    latencies: [Latency; 3],
    pub(crate) hedges: Budget,
    pub(crate) retries: Budget,
}

/// Where to send a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// The leader if known, otherwise any node.
    Leader,
    /// Any near node, round-robin.
    Spread,
    /// Any node, round-robin.
    Anywhere,
}

/// What must work to answer a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// The contacted node alone.
    Node,
    /// A majority of the nodes.
    Majority,
}

impl Node {
    fn new(address: String, connections: NodeConnections) -> Arc<Self> {
        Arc::new(Self {
            address,
            pool: connections.pool,
            alert: connections.alert,
            backoff: connections.backoff,
            silence: connections.silence,
            generation: connections.generation,
            link: connections.link,
            advertised: AtomicBool::new(false),
            distant: AtomicBool::new(false),
            member: AtomicU64::new(0),
            witness: AtomicBool::new(false),
            reachability: CircuitBreaker::default(),
            majority: CircuitBreaker::default(),
            watch_failure: Mutex::default(),
        })
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// For a request that cannot be hedged: fails when the node answers not even pings, or a connection is replaced.
    pub(crate) async fn unless_silent<T>(
        &self,
        request: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let Some(silence) = &self.silence else {
            return request.await;
        };
        tokio::select! {
            biased;
            result = request => result,
            () = self.pool.until_replaced() => Err(Status::cancelled("the node has no majority")),
            limit = silence.exceeded() => Err(Status::unavailable(format!("no response within {limit:?}"))),
        }
    }

    /// Classifies a failed attempt at this node.
    pub(crate) fn classify(&self, status: &Status) -> FailureClass {
        match reason::classify(status) {
            // The transport reports only a broken connection.
            FailureClass::RetryUnknown | FailureClass::RetryNotApplied
                if self.alert.is_raised() =>
            {
                FailureClass::Untrusted
            }
            class => class,
        }
    }

    pub(crate) fn note_watch_failure(&self, cause: String) {
        *self.watch_failure.lock() = Some((Instant::now(), cause));
    }

    fn unavailable_reason(&self, since: Instant) -> String {
        match &*self.watch_failure.lock() {
            Some((at, cause)) if *at >= since => format!("{}: {cause}", self.address),
            _ => match holdfast_os::net::look_up_failure(&self.address) {
                Some(error) => error.to_string(),
                None => format!("{}: no response", self.address),
            },
        }
    }

    fn circuit(&self, needs: Needs) -> &CircuitBreaker {
        match needs {
            Needs::Node => &self.reachability,
            Needs::Majority => &self.majority,
        }
    }

    pub(crate) fn note_witness(&self, is_witness: bool) {
        self.witness.store(is_witness, Relaxed);
    }

    pub(crate) fn note_distant(&self, is_distant: bool) {
        self.distant.store(is_distant, Relaxed);
    }

    pub(crate) fn is_witness(&self) -> bool {
        self.witness.load(Relaxed)
    }

    /// Whether to send a call to this node now. May take the probe slot of an open circuit.
    fn try_acquire(&self, needs: Needs, now_ms: u64) -> bool {
        match needs {
            Needs::Node => self.reachability.try_acquire(now_ms),
            // Check both circuits first, so that no probe slot is taken in vain.
            Needs::Majority => {
                self.reachability.allows(now_ms)
                    && self.majority.allows(now_ms)
                    && self.reachability.try_acquire(now_ms)
                    && self.majority.try_acquire(now_ms)
            }
        }
    }

    /// When the next probe is allowed.
    fn retry_at_ms(&self, needs: Needs) -> u64 {
        let at = |needs| self.circuit(needs).open_until_ms();
        at(Needs::Node).max(at(needs))
    }
}

impl Nodes {
    /// The nodes of a context. `srv:` endpoints are resolved later.
    pub(crate) fn from_endpoints(
        endpoints: &[String],
        dialer: Dialer,
    ) -> Result<Self, ConnectError> {
        if endpoints.is_empty() {
            return Err(ConnectError::NoEndpoints);
        }
        let mut list = Vec::with_capacity(endpoints.len());
        for address in endpoints.iter().filter(|it| srv_name(it).is_none()) {
            list.push(Node::new(address.clone(), dialer.dial(address)?));
        }
        Ok(Self::new(list, Some(dialer)))
    }

    /// One node for each of the caller's channels.
    pub(crate) fn from_channels(channels: Vec<Carrier>) -> Result<Self, ConnectError> {
        let list: Vec<_> = channels
            .into_iter()
            .enumerate()
            .map(|(index, channel)| {
                let pool = ConnectionPool::new(1, move |_| channel.clone());
                Node::new(format!("channel-{index}"), pool.into())
            })
            .collect();
        if list.is_empty() {
            return Err(ConnectError::NoEndpoints);
        }
        Ok(Self::new(list, None))
    }

    /// The replica in this process. It has no address, so errors give its name.
    pub(crate) fn replica(name: &str, carrier: Carrier) -> Self {
        let pool = ConnectionPool::new(1, move |_| carrier.clone());
        Self::new(vec![Node::new(name.to_owned(), pool.into())], None)
    }

    /// The agent, which stands for all nodes. No others are ever added.
    pub(crate) fn agent(socket: &Path, pool: ConnectionPool) -> Self {
        let address = socket.display().to_string();
        Self::new(vec![Node::new(address, pool.into())], None)
    }

    fn new(list: Vec<Arc<Node>>, dialer: Option<Dialer>) -> Self {
        Self {
            configured: list.iter().map(|node| node.address.clone()).collect(),
            // Random, so that clients that start together spread over the nodes.
            next_index: AtomicUsize::new(rand::rng().random_range(0..list.len().max(1))),
            list: ArcSwap::from_pointee(list),
            membership: Mutex::default(),
            discovery_error: Mutex::default(),
            dialer,
            leader: AtomicU64::new(0),
            term: AtomicU64::new(0),
            members_known: AtomicBool::new(false),
            members_version: AtomicU64::new(0),
            start: Instant::now(),
            latencies: Default::default(),
            hedges: Budget::of_hedges(),
            retries: Budget::of_retries(),
        }
    }

    pub(crate) fn all(&self) -> Arc<Vec<Arc<Node>>> {
        self.list.load_full()
    }

    pub(crate) fn len(&self) -> usize {
        self.list.load().len()
    }

    pub(crate) fn latency(&self, route: Route) -> &Latency {
        &self.latencies[route as usize]
    }

    /// Records a response to a request that needs `needs`, and closes the circuits.
    pub(crate) fn record_response(&self, node: &Node, needs: Needs) {
        let now = self.now_ms();
        if needs == Needs::Majority {
            node.majority.record_success(now);
        }
        if node.reachability.record_success(now) {
            node.alert.clear();
        }
    }

    /// Whether there was such a response after `then`.
    pub(crate) fn responded_since(&self, node: &Node, needs: Needs, then: Instant) -> bool {
        node.circuit(needs).succeeded_since(self.elapsed_ms(then))
    }

    /// Whether nothing listens at the address of any node that could serve keys.
    pub(crate) fn all_refuse_since(&self, then: Instant) -> bool {
        let list = self.list.load();
        let mut serving = list.iter().filter(|node| !node.is_witness()).peekable();
        serving.peek().is_some() && serving.all(|node| node.backoff.is_refused_since(then))
    }

    /// Records that the node could not be reached.
    pub(crate) fn record_unreachable(&self, node: &Node, since: Instant) {
        self.add_remembered();
        node.reachability.record_failure(
            FailureKind::Unreachable,
            self.elapsed_ms(since),
            self.now_ms(),
        );
    }

    /// Records that the node did not respond.
    pub(crate) fn record_timeout(&self, node: &Node, needs: Needs, since: Instant) {
        self.add_remembered();
        node.circuit(needs).record_failure(
            FailureKind::Timeout,
            self.elapsed_ms(since),
            self.now_ms(),
        );
    }

    /// Records the header of a response. Returns whether to refresh the leader and the member list.
    pub(crate) fn apply_header(
        &self,
        node: &Node,
        header: &v1::Header,
        leader: Option<u64>,
    ) -> bool {
        if node.member.load(Relaxed) != header.member && header.member != 0 {
            node.member.store(header.member, Relaxed);
        }
        if let Some(renewal) = self.renewal() {
            renewal.observe(header);
        }
        let known = self.term.load(Relaxed);
        if header.term < known {
            // The member list shows whether this node lags or the whole cluster went back.
            return self.dialer.is_some();
        }
        // Otherwise a client would lose the cluster when all nodes that it knows were replaced.
        let has_old_list = header.members_version > self.members_version.load(Relaxed);
        let has_old_leader = match leader {
            Some(leader) if leader != 0 => {
                let before = self.leader.swap(leader, Relaxed);
                self.term.fetch_max(header.term, Relaxed);
                // All clients see a new leader at once, so they ask it only for what they lack.
                let may_differ = before != leader && !self.has_exact_list(header);
                self.dialer.is_some() && (may_differ || !self.members_known.load(Relaxed))
            }
            _ if header.term > known => {
                // The earlier leader may be frozen. The node that has answered forwards writes to the new one.
                self.leader.store(header.member, Relaxed);
                true
            }
            _ => false,
        };
        has_old_leader || (has_old_list && self.dialer.is_some())
    }

    /// Whether the known nodes are just the members of the header's version.
    fn has_exact_list(&self, header: &v1::Header) -> bool {
        let known = self.members_version.load(Relaxed);
        let is_current = known != 0 && known == header.members_version;
        is_current && self.all().iter().all(|node| node.advertised.load(Relaxed))
    }

    /// `None`: the client has no certificate of its own.
    pub(crate) fn renewal(&self) -> Option<&Arc<super::renewal::Renewal>> {
        self.dialer.as_ref().map(|dialer| &dialer.renewal)
    }

    /// The newest known term.
    pub(crate) fn term(&self) -> u64 {
        self.term.load(Relaxed)
    }

    /// Until the members are known, the first node that responds is the best guess for a near one.
    pub(crate) fn continue_with(&self, node: &Arc<Node>) {
        let list = self.list.load();
        if let Some(index) = list.iter().position(|one| Arc::ptr_eq(one, node)) {
            self.next_index.store(index, Relaxed);
        }
    }

    /// Why a request that began at `since` has no response: each address with its cause.
    pub(crate) fn unavailable_reason(&self, since: Instant) -> String {
        let list = self.list.load();
        let serving = list.iter().filter(|node| !node.is_witness());
        let mut reasons: Vec<_> = serving.map(|node| node.unavailable_reason(since)).collect();
        reasons.extend(self.discovery_error.lock().clone());
        if reasons.is_empty() {
            return "no node that serves keys is known".to_owned();
        }
        reasons.join("; ")
    }

    fn now_ms(&self) -> u64 {
        self.elapsed_ms(Instant::now())
    }

    fn elapsed_ms(&self, at: Instant) -> u64 {
        at.saturating_duration_since(self.start).as_millis() as u64
    }
}

#[cfg(test)]
mod tests;
