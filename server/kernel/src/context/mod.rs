//! What the services and tasks of one node share: the replica, its peers, clocks, keys and fence.
//!
//! State that several services or tasks need belongs here. Loops belong to [`crate::tasks`], the meaning of a
//! request to [`crate::api`]; nothing here knows of either.

pub(crate) mod ca_keys;
pub mod clocks;
pub(crate) mod clones;
pub mod deadline;
pub(crate) mod failures;
pub(crate) mod fence;
pub mod findings;
pub mod generation;
pub(crate) mod in_flight;
pub mod instance;
pub mod leader;
pub mod listed;
pub(crate) mod outage;
pub mod own_waiters;
pub mod peers;
pub mod program;
pub mod range_counts;
pub mod refused;
pub(crate) mod renewals;
pub(crate) mod reverts;
pub(crate) mod session;
pub(crate) mod stalls;
pub(crate) mod traffic;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use holdfast_core::{Role, State};
use holdfast_proto::{NodeId, NodeName, peer::v1::node_client::NodeClient, v1};
use holdfast_raft::{Leadership, PeerNode, Replica};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Status, transport::Channel};

use self::{
    ca_keys::CaKeys, clocks::Clocks, clones::RefusedClones, failures::Failures, fence::Fence,
    findings::Findings, in_flight::InFlight, instance::Instance, outage::Outage, peers::Peers,
    renewals::Renewals, session::Session, stalls::Stalls, traffic::Traffic,
};
use crate::{
    audit::Audit,
    derived::Derived,
    dir::NodeDir,
    feature::Feature,
    identity::{
        CertificateAuthority, is_same_ca,
        tls::{PeerDialer, Trust},
    },
    keyring::Keys,
    status::{self, Reason, invalid},
};

/// Shared by all services and tasks of one node.
pub struct NodeContext {
    // Its identity.
    pub cluster: Arc<str>,
    pub id: NodeId,
    pub name: NodeName,
    /// A witness votes, but has no keys and serves no clients.
    pub is_witness: bool,
    /// Empty without an etcd listener.
    pub etcd_url: Arc<str>,
    pub instance: Instance,
    pub generation: generation::Generation,
    pub listed: Option<listed::Listed>,
    pub program: program::Program,

    // Its components.
    pub replica: Replica,
    pub dir: Arc<NodeDir>,
    pub features: Vec<Box<dyn Feature>>,
    pub peers: Peers,
    pub clocks: Clocks,
    /// The keyring keys that this node can open.
    pub keys: Keys,
    /// Records reads of secrets and administration before they happen.
    pub audit: Audit,
    /// The keys of the cluster's CA that this node holds.
    pub ca: CaKeys,
    /// The certificates that this node accepts.
    pub trust: Arc<Trust>,

    // State that requests share.
    pub derived: Derived,
    pub(crate) session: Session,
    pub(crate) renewals: Renewals,
    pub range_counts: range_counts::RangeCounts,
    /// [`Replica::membership_index`], as of a moment ago.
    pub(crate) members_version: AtomicU64,
    pub in_flight: InFlight,
    pub own_waiters: own_waiters::OwnWaiters,

    // Its health.
    pub fence: Fence,
    /// Whether a majority of the voters responds.
    pub quorum: watch::Sender<bool>,
    /// Whether the node has looked for a majority in vain. Unlike `quorum`, it tells that from not having looked yet.
    pub lacks_quorum: Arc<AtomicBool>,
    pub(crate) list_status: watch::Sender<listed::ListStatus>,
    pub outage: Outage,
    pub observed: Observations,
    /// What needed attention a moment ago.
    pub findings: Findings,
    /// Cancelled when the node starts to stop, which ends long waits.
    pub closing: CancellationToken,
}

/// Events that a node remembers only to report them in its status.
#[derive(Default)]
pub struct Observations {
    pub refused: refused::RefusedClients,
    pub(crate) clones: RefusedClones,
    pub(crate) reverts: reverts::Reverts,
    pub(crate) failures: Failures,
    /// Peers that do not catch up, on the leader.
    pub(crate) stalls: Stalls,
    pub(crate) traffic: Traffic,
}

/// What a node has opened before its context exists.
pub struct Parts {
    pub dir: Arc<NodeDir>,
    pub features: Vec<Box<dyn Feature>>,
    pub replica: Replica,
    pub dialer: Arc<PeerDialer>,
    pub trust: Arc<Trust>,
    pub authority: Option<CertificateAuthority>,
    pub instance: Instance,
    pub generation: generation::Generation,
    pub listed: Option<listed::Listed>,
    pub clocks: Clocks,
    pub keys: Keys,
    pub audit: Audit,
    pub etcd_url: String,
}

impl NodeContext {
    pub fn new(parts: Parts) -> Self {
        let configuration = parts.dir.configuration();
        let list_status = parts.listed.as_ref().map(|listed| listed::ListStatus {
            awaits_majority: parts.dir.facts().awaits_majority,
            missing: listed.list.others().cloned().collect(),
            ..listed::ListStatus::default()
        });
        Self {
            cluster: configuration.cluster_id.as_str().into(),
            id: configuration.id,
            name: configuration.name.clone(),
            is_witness: configuration.witness,
            dir: parts.dir,
            features: parts.features,
            replica: parts.replica,
            peers: Peers::new(parts.dialer),
            trust: parts.trust,
            ca: CaKeys::new(parts.authority),
            instance: parts.instance,
            generation: parts.generation,
            clocks: parts.clocks,
            keys: parts.keys,
            audit: parts.audit,
            etcd_url: parts.etcd_url.into(),
            derived: Derived::default(),
            session: Session::new(),
            renewals: Renewals::default(),
            fence: Fence::down(),
            quorum: watch::Sender::new(false),
            lacks_quorum: Arc::default(),
            listed: parts.listed,
            program: program::Program::default(),
            list_status: watch::Sender::new(list_status.unwrap_or_default()),
            outage: Outage::default(),
            members_version: AtomicU64::new(0),
            observed: Observations::default(),
            findings: Findings::default(),
            range_counts: range_counts::RangeCounts::default(),
            in_flight: InFlight::default(),
            closing: CancellationToken::new(),
            own_waiters: own_waiters::OwnWaiters::default(),
        }
    }

    /// Returns the header of a response made at `revision`.
    pub fn header(&self, revision: u64) -> Option<v1::Header> {
        Some(v1::Header {
            cluster: self.cluster.to_string(),
            member: self.id.0,
            term: self.leadership().term,
            revision,
            // A recovery may continue from an earlier index than clients have seen.
            members_version: self.generation.revision()
                + self.members_version.load(Ordering::Relaxed),
            next_authority: self.trust.next_for_clients(),
            ..v1::Header::default()
        })
    }

    /// Returns the header of a response made at the current revision.
    pub fn header_now(&self) -> Option<v1::Header> {
        self.header(self.read(State::revision))
    }

    pub fn leadership(&self) -> Leadership {
        *self.replica.leadership().borrow()
    }

    pub fn read<R>(&self, read: impl FnOnce(&State) -> R) -> R {
        self.replica.store().read(read)
    }

    /// Returns whether a public key belongs to a removed member.
    pub fn is_removed(&self, public_key: &[u8]) -> bool {
        self.read(|state| {
            let mut members = state.members();
            members.any(|member| member.removed && member.public_key[..] == *public_key)
        })
    }

    /// Returns whether a public key belongs to a member whose vote counts, also during its removal.
    pub(crate) fn is_voter(&self, public_key: &[u8]) -> bool {
        let voters = self.replica.status().voters;
        self.read(|state| {
            let mut members = voters.iter().filter_map(|id| state.member(*id));
            members.any(|member| member.public_key[..] == *public_key)
        })
    }

    /// Returns the role of this node if it is a member.
    pub fn own_role(&self) -> Option<Role> {
        self.read(|state| {
            let own = state.member(self.id).filter(|own| !own.removed);
            own.map(|own| own.role)
        })
    }

    /// Returns clients for the other voters.
    pub(crate) fn other_voters(&self) -> Vec<NodeClient<Channel>> {
        let status = self.replica.status();
        let is_other = |node: &&PeerNode| node.id != self.id && status.voters.contains(&node.id);
        let others = status.nodes.iter().filter(is_other);
        others
            .filter_map(|node| self.peers.client(node).ok())
            .collect()
    }

    /// Returns the CA of this generation, or the newest one for 0, if this node has its key.
    pub(crate) fn ca_of_generation(&self, generation: u64) -> Option<Arc<CertificateAuthority>> {
        if generation == 0 {
            return self.ca.newest();
        }
        if let Some(next) = self.ca.next(generation) {
            return Some(next);
        }
        let certificate = self.read(|state| {
            let mut all = state.authorities();
            let found = all.find(|authority| authority.generation == generation);
            found.map(|authority| authority.certificate.clone())
        })?;
        let current = self.ca.current()?;
        is_same_ca(current.certificate(), &certificate).then_some(current)
    }

    /// Returns the author of the node's own writes.
    pub fn author(&self) -> String {
        format!("node/{}", self.name)
    }

    /// Waits until the local state contains every write acknowledged before the call.
    pub async fn barrier(&self, deadline: Instant) -> Result<(), Status> {
        self.replica
            .barrier(deadline.into())
            .await
            .map_err(|error| self.outage.explain(&error))?;
        self.founded()
    }

    /// Returns a state that contains every write acknowledged before the call.
    pub async fn confirmed_state(&self, deadline: Instant) -> Result<State, Status> {
        self.barrier(deadline).await?;
        Ok(self.replica.store().view())
    }

    /// Checks that the cluster is initialized. There can be a leader shortly before that, and no other
    /// command may precede the one that initializes the cluster.
    pub fn founded(&self) -> Result<(), Status> {
        if self.read(|state| state.cluster().is_some()) {
            return Ok(());
        }
        Err(Reason::NoQuorum
            .status("the cluster is being initialized; nothing was changed, retry in a moment"))
    }

    /// Waits until a read satisfies the requested `consistency`.
    pub async fn freshen(&self, consistency: i32, deadline: Instant) -> Result<(), Status> {
        match v1::Consistency::try_from(consistency) {
            Ok(v1::Consistency::Linearizable) => self.barrier(deadline).await,
            Ok(v1::Consistency::Local) => Ok(()),
            Err(_) => Err(invalid("unknown consistency; use linearizable or local")),
        }
    }

    /// Returns the address of a member.
    pub fn peer(&self, id: NodeId) -> Option<PeerNode> {
        self.replica
            .status()
            .nodes
            .into_iter()
            .find(|node| node.id == id)
    }

    /// Adds the measured round trips of a handshake and a request to a timeout, but at most one second.
    pub fn peer_timeout(&self, id: NodeId, timeout: Duration) -> Duration {
        let mut round_trips = self.replica.health().round_trips.into_iter();
        let round_trip = round_trips.find_map(|(peer, time)| (peer == id).then_some(time));
        timeout + (3 * round_trip.unwrap_or_default()).min(Duration::from_secs(1))
    }

    /// Waits until `found` returns a value for the state. Calls it again after each change. Fails when
    /// the node stops or is fenced, or `deadline` passes.
    pub async fn wait_for<R>(
        &self,
        deadline: Option<Instant>,
        mut found: impl FnMut(&State) -> Option<R>,
    ) -> Result<R, Status> {
        let mut revisions = self.replica.store().revisions();
        loop {
            revisions.mark_unchanged();
            if let Some(found) = self.read(&mut found) {
                return Ok(found);
            }
            tokio::select! {
                changed = revisions.changed() => changed.map_err(|_| stopped())?,
                () = self.closing.cancelled() => return Err(status::closing()),
                why = self.fence.raised() => return Err(Reason::Fenced.status(why.to_string())),
                status = self.outage.left_behind() => return Err(status),
                () = deadline::passed(deadline) => return Err(deadline::too_late()),
            }
        }
    }
}

fn stopped() -> Status {
    Reason::Stopped.status("the store of this node has stopped; use another node of the cluster")
}
