//! The nodes that a client knows, and the choice of one for each attempt.
//!
//! Some are configured in the context, the others come from the cluster's member list. Each node
//! has two [circuit breakers](CircuitBreaker), one for the node itself and one for requests that
//! need a majority. A partitioned node answers local requests and lets the others time out, so a
//! local success must not close the second circuit.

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
use tonic::{Status, transport::Channel};

use crate::{
    ConnectError,
    reason::{self, FailureClass},
    transport::{
        circuit::{CircuitBreaker, FailureKind},
        connect::{Dialer, NodeConnections, TlsAlert},
        connection_pool::ConnectionPool,
        discovery::srv_name,
        generation::{NodeGeneration, Proof},
        latency::Latency,
        member_file::MemberFile,
    },
};

/// A node, its connections and its state as seen by this client.
pub(crate) struct Node {
    address: String,
    pub(crate) pool: ConnectionPool,
    alert: TlsAlert,
    pub(crate) generation: Option<Arc<NodeGeneration>>,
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
}

/// What the node list is based on.
#[derive(Default)]
struct Membership {
    /// Term and time of the latest member list.
    term: u64,
    as_of_ms: u64,
    /// Addresses found by DNS.
    discovered: Vec<String>,
    /// Where the members are saved.
    file: Option<MemberFile>,
    /// Addresses from that file, until a node fails or the cluster names its members.
    remembered: Vec<String>,
    /// Their member ids.
    standbys: Vec<u64>,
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
            generation: connections.generation,
            distant: AtomicBool::new(false),
            member: AtomicU64::new(0),
            witness: AtomicBool::new(false),
            reachability: CircuitBreaker::default(),
            majority: CircuitBreaker::default(),
        })
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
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
    pub(crate) fn from_channels(channels: Vec<Channel>) -> Result<Self, ConnectError> {
        let list: Vec<_> = channels
            .into_iter()
            .enumerate()
            .map(|(index, channel)| {
                let pool = ConnectionPool::new(1, move || channel.clone());
                Node::new(format!("channel-{index}"), pool.into())
            })
            .collect();
        if list.is_empty() {
            return Err(ConnectError::NoEndpoints);
        }
        Ok(Self::new(list, None))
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

    /// Chooses the node for the next attempt, other than `busy`. `None`: there is no other.
    pub(crate) fn pick(
        &self,
        route: Route,
        needs: Needs,
        busy: Option<&Arc<Node>>,
    ) -> Option<Arc<Node>> {
        let list = self.list.load();
        if list.is_empty() {
            return None;
        }
        let now = self.now_ms();
        let is_free = |node: &Arc<Node>| busy.is_none_or(|busy| !Arc::ptr_eq(node, busy));

        if route == Route::Leader {
            let leader = self.leader.load(Relaxed);
            let found = list
                .iter()
                .find(|node| leader != 0 && node.member.load(Relaxed) == leader)
                .filter(|node| !node.is_witness());
            if let Some(node) = found.filter(|node| is_free(node) && node.try_acquire(needs, now)) {
                return Some(Arc::clone(node));
            }
        }
        let next_index = self.next_index.fetch_add(1, Relaxed) % list.len();
        let round_robin = || {
            list[next_index..]
                .iter()
                .chain(&list[..next_index])
                .filter(|n| is_free(n))
        };
        let serving = || round_robin().filter(|node| !node.is_witness());
        let is_preferred =
            |node: &&Arc<Node>| route == Route::Anywhere || !node.distant.load(Relaxed);
        serving()
            .filter(is_preferred)
            .chain(serving().filter(|node| !is_preferred(node)))
            .find(|node| node.try_acquire(needs, now))
            .or_else(|| serving().min_by_key(|node| node.retry_at_ms(needs)))
            // If only witnesses are known, ask one for the addresses of the other members.
            .or_else(|| {
                round_robin()
                    .next()
                    .filter(|_| list.iter().all(|node| node.is_witness()))
            })
            .cloned()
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
                // Refresh after the first response and after each change of leader.
                self.dialer.is_some() && (before != leader || !self.members_known.load(Relaxed))
            }
            _ => header.term > known,
        };
        has_old_leader || (has_old_list && self.dialer.is_some())
    }

    /// The newest known term.
    pub(crate) fn term(&self) -> u64 {
        self.term.load(Relaxed)
    }

    /// After the cluster went back, its terms and member lists must not be ignored as outdated.
    pub(crate) fn forget_versions(&self) {
        let mut membership = self.membership.lock();
        (membership.term, membership.as_of_ms) = (0, 0);
        self.term.store(0, Relaxed);
        self.members_version.store(0, Relaxed);
    }

    /// Saves the members in a file from now on, and keeps those in it for [`Nodes::add_remembered`].
    pub(crate) fn remember_in(&self, file: MemberFile) {
        let mut membership = self.membership.lock();
        membership.remembered = file.load();
        if let Some((dialer, proof)) = self.dialer.as_ref().zip(file.load_generation()) {
            dialer.generation.learn(&proof);
        }
        membership.file = Some(file);
    }

    /// Adds the members of an earlier run. Returns those that were not known.
    pub(crate) fn add_remembered(&self) -> Vec<Arc<Node>> {
        let remembered = std::mem::take(&mut self.membership.lock().remembered);
        if remembered.is_empty() {
            return Vec::new();
        }
        let known = self.len();
        self.add_addresses(&remembered);
        self.all().iter().skip(known).cloned().collect()
    }

    /// Adds addresses. The next member list removes those that are neither members nor configured.
    pub(crate) fn add_addresses(&self, addresses: &[String]) {
        let Some(dialer) = &self.dialer else { return };
        let _guard = self.membership.lock();
        let mut list = Vec::clone(&self.list.load());
        for address in addresses {
            let is_known = list.iter().any(|node| node.address == *address);
            if !is_known && let Ok(connections) = dialer.dial(address) {
                list.push(Node::new(address.clone(), connections));
            }
        }
        self.list.store(Arc::new(list));
    }

    /// Replaces the addresses found by DNS. Missing ones are removed with the next member list,
    /// unless they are members.
    pub(crate) fn set_discovered(&self, addresses: &[String], problem: Option<String>) {
        if problem.is_some() {
            self.add_remembered();
        }
        *self.discovery_error.lock() = problem;
        self.membership.lock().discovered = addresses.to_vec();
        self.add_addresses(addresses);
    }

    /// For a program that ends before a member list of the latest generation has arrived.
    pub(crate) fn save_generation(&self) {
        let latest = self.dialer.as_ref().and_then(|it| it.generation.latest());
        if let Some((file, latest)) = self.membership.lock().file.as_ref().zip(latest)
            && file.load_generation().is_none_or(|saved| saved < latest)
        {
            file.save_generation(&latest);
        }
    }

    /// Until the members are known, the first node that responds is the best guess for a near one.
    pub(crate) fn continue_with(&self, node: &Arc<Node>) {
        let list = self.list.load();
        if let Some(index) = list.iter().position(|one| Arc::ptr_eq(one, node)) {
            self.next_index.store(index, Relaxed);
        }
    }

    pub(crate) fn has_standbys(&self) -> bool {
        !self.membership.lock().standbys.is_empty()
    }

    /// Why there is no node to ask.
    pub(crate) fn unavailable_reason(&self) -> String {
        let problem = self.discovery_error.lock();
        problem.as_deref().unwrap_or("no node responded").to_owned()
    }

    /// Applies a member list, unless a newer one was applied: responses can arrive out of order,
    /// and an older list would add removed members again.
    pub(crate) fn apply_members(&self, response: &v1::MemberListResponse) {
        let term = response.header.as_ref().map_or(0, |header| header.term);
        self.members_known.store(true, Relaxed);
        if response.leader != 0 && self.term.fetch_max(term, Relaxed) <= term {
            self.leader.store(response.leader, Relaxed);
        }
        let Some(dialer) = &self.dialer else { return };
        let mut membership = self.membership.lock();
        if let Some(proof) = Proof::decode(&response.generation)
            && dialer.generation.learn(&proof)
            && let Some(file) = &membership.file
        {
            file.save_generation(&proof);
        }
        // A higher term wins over the time, since the previous leader's clock may have been ahead.
        if term <= membership.term && response.as_of_ms < membership.as_of_ms {
            return;
        }
        let version = response.header.as_ref();
        let version = version.map_or(0, |header| header.members_version);
        self.members_version.fetch_max(version, Relaxed);
        membership.term = term.max(membership.term);
        membership.as_of_ms = response.as_of_ms;
        membership.remembered.clear();
        if let Some(file) = &membership.file {
            let serving = response
                .members
                .iter()
                .filter(|m| m.role() != v1::Role::Witness);
            file.save(&serving.map(|m| m.address.clone()).collect::<Vec<_>>());
        }
        let known = self.list.load();
        let mut list: Vec<Arc<Node>> = known
            .iter()
            .filter(|node| {
                self.configured.contains(&node.address)
                    || membership.discovered.contains(&node.address)
                    || response.members.iter().any(|m| m.address == node.address)
            })
            .cloned()
            .collect();
        let mut changed = list.len() != known.len();
        for member in &response.members {
            let node = list.iter().find(|node| node.address == member.address);
            let is_witness = member.role() == v1::Role::Witness;
            if let Some(node) = node {
                node.member.store(member.id, Relaxed);
                node.note_witness(is_witness);
            } else if list
                .iter()
                .any(|n| n.member.load(Relaxed) == member.id && n.retry_at_ms(Needs::Node) == 0)
            {
                // The context has another address for this member, and it works.
            } else if let Ok(connections) = dialer.dial(&member.address) {
                let node = Node::new(member.address.clone(), connections);
                node.member.store(member.id, Relaxed);
                node.note_witness(is_witness);
                list.push(node);
                changed = true;
            }
        }
        let standbys = response.members.iter().filter(|member| member.standby);
        let standbys: Vec<u64> = standbys.map(|member| member.id).collect();
        if membership.standbys != standbys {
            for node in &list {
                node.note_distant(standbys.contains(&node.member.load(Relaxed)));
            }
            membership.standbys = standbys;
        }
        if changed {
            self.list.store(Arc::new(list));
        }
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
