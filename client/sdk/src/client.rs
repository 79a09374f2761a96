//! The client handle, and how it makes a call: failover, hedging and retries over the nodes of [`transport`](crate::transport).

mod announcement;
pub(crate) mod call;
mod connect;
mod contact;
mod discovery;
pub(crate) mod earlier_mirrors;
pub(crate) mod forward;
mod nearness;
mod outage;
mod renewal;
#[cfg(feature = "blocking")]
pub(crate) mod runtime;
pub(crate) mod unary;

use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::{Duration, Instant},
};

use holdfast_proto::v1;
use holdfast_seal::SymmetricKey;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use self::{call::Call, earlier_mirrors::EarlierMirrors, outage::Outage};
use crate::{
    ClientOptions, ConnectError, ReadRouting,
    cache::{ReplicaCaches, mark_files::AllMarks},
    coordination::key_watch::ObservedHolds,
    kv::remark::RemarkListener,
    transport::{
        carrier::{Carrier, InProcess},
        node::{Needs, Node, Nodes, Route},
        session::{InFlight, Sessions},
        tls,
    },
};

/// A client of one cluster. Clones share connections and the session; create one per process.
///
/// A service creates its client with [`Client::lazy`], so that it can start while all servers are
/// down. A tool that should fail early uses [`Client::connect`]. Each call tries one node after
/// another until it has a response or its [deadline](Client::timeout) has passed.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
    timeout: Duration,
    pub(crate) ignores_schemas: bool,
    pub(crate) encrypts_overrides: bool,
    pub(crate) on_remark: Option<RemarkListener>,
    pub(crate) hidden_records: HiddenRecords,
    pub(crate) skips_refused_secrets: bool,
    pub(crate) has_disposable_caches: bool,
    /// Selects the secrets that the mirrors of this handle reveal; `None`: all.
    pub(crate) needs_secret: Option<SecretFilter>,
    /// The rule that the denials of its mirrors advise, instead of one for a single key.
    pub(crate) needed_rule: Option<Arc<str>>,
    /// The node for the first attempt of each call.
    pub(crate) first_node: Option<Arc<Node>>,
    /// The runtime of a blocking client. The tasks of mirrors have handles, so it runs until the last mirror is dropped.
    #[cfg(feature = "blocking")]
    pub(crate) runtime: Option<Arc<runtime::OwnedRuntime>>,
}

/// The records of Holdfast that reads leave out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HiddenRecords {
    None,
    /// Those whose folder the range does not name.
    Unnamed,
    All,
}

/// Whether a secret is needed.
pub(crate) type SecretFilter = Arc<dyn Fn(&holdfast_proto::Key) -> bool + Send + Sync>;

pub(crate) struct Inner {
    pub(crate) nodes: Nodes,
    sessions: Sessions,
    options: ClientOptions,
    /// From the context, otherwise from the first response.
    cluster: OnceLock<String>,
    /// Encrypts caches on disk. Only for a client without a private key.
    cache_key: Option<SymmetricKey>,
    /// The agent's socket, for a client that connects through one.
    agent: Option<PathBuf>,
    /// The replica in this process, for its client.
    replica: OnceLock<Replica>,
    refreshing: AtomicBool,
    /// When the nodes were last told that this client renews leases.
    announced_at: Mutex<Option<Instant>>,
    /// Limits the holds that observe their keys.
    observed_holds: ObservedHolds,
    earlier_mirrors: EarlierMirrors,
    /// The [marks](crate::held_keys::key_marks) of all handles, whatever caches they have.
    key_marks: AllMarks,
    outage: Mutex<Option<Outage>>,
    /// Reload and renew the certificate, and resolve `srv:` endpoints until the client is dropped.
    tasks: OnceLock<JoinSet<()>>,
}

struct Replica {
    /// Several may run on one host.
    name: String,
    node: Arc<dyn InProcess>,
    /// `None` on a witness, which has no key for them.
    caches: Option<Arc<ReplicaCaches>>,
}

impl Client {
    /// Creates a client with the default options from an existing gRPC channel to a node of the
    /// cluster with this name.
    ///
    /// Most programs use [`Client::lazy`] instead, and an embedded replica provides its own client.
    pub fn from_channel(channel: Channel, cluster: impl Into<String>) -> Self {
        Self::from_channels(vec![channel], cluster, ClientOptions::default())
            .expect("one channel is enough")
    }

    /// The client of an embedded replica, which provides the default caches and the key for all others.
    #[doc(hidden)]
    pub fn of_replica(
        node: Arc<dyn InProcess>,
        name: &str,
        cluster: &str,
        caches: Option<Arc<ReplicaCaches>>,
    ) -> Self {
        let nodes = Nodes::replica(name, Carrier::InProcess(Arc::clone(&node)));
        let cache_key = caches.as_deref().map(ReplicaCaches::key);
        let options = ClientOptions::default();
        let client = Self::new(nodes, options, cluster.to_owned(), cache_key);
        let name = name.to_owned();
        client
            .inner
            .replica
            .get_or_init(|| Replica { name, node, caches });
        client
    }

    /// Lets the embedded replica of this client say when it knows that there is no quorum.
    #[doc(hidden)]
    pub fn following_quorum(self, is_absent: Arc<AtomicBool>) -> Self {
        self.earlier_mirrors().follow_replica(is_absent);
        self
    }

    pub(crate) fn observed_holds(&self) -> &ObservedHolds {
        &self.inner.observed_holds
    }

    pub(crate) fn replica_name(&self) -> Option<&str> {
        Some(&self.inner.replica.get()?.name)
    }

    pub(crate) fn replica_caches(&self) -> Option<&ReplicaCaches> {
        self.inner.replica.get()?.caches.as_deref()
    }

    pub(crate) fn in_process(&self) -> Option<&dyn InProcess> {
        Some(&*self.inner.replica.get()?.node)
    }

    /// The warnings of a response. An embedded replica removes our tools from its refusals, but not from these.
    pub(crate) fn worded(&self, warnings: Vec<String>) -> Vec<String> {
        match self.in_process() {
            Some(_) => warnings
                .iter()
                .map(|it| holdfast_model::advice::without_tools(it))
                .collect(),
            None => warnings,
        }
    }

    /// Creates a client from existing gRPC channels, one for each node of the cluster with this
    /// name.
    ///
    /// Most programs use [`Client::lazy`] instead.
    ///
    /// # Errors
    ///
    /// [`ConnectError::NoEndpoints`] if `channels` is empty.
    pub fn from_channels(
        channels: Vec<Channel>,
        cluster: impl Into<String>,
        options: ClientOptions,
    ) -> Result<Self, ConnectError> {
        Ok(Self::new(
            Nodes::from_channels(channels.into_iter().map(Carrier::from).collect())?,
            options,
            cluster.into(),
            None,
        ))
    }

    pub(crate) fn new(
        nodes: Nodes,
        options: ClientOptions,
        cluster: String,
        cache_key: Option<SymmetricKey>,
    ) -> Self {
        Self::of(Arc::new(Inner {
            nodes,
            sessions: Sessions::new(),
            options,
            cluster: if cluster.is_empty() {
                OnceLock::new()
            } else {
                OnceLock::from(cluster)
            },
            cache_key,
            agent: None,
            replica: OnceLock::new(),
            refreshing: AtomicBool::new(false),
            announced_at: Mutex::default(),
            observed_holds: ObservedHolds::default(),
            earlier_mirrors: EarlierMirrors::default(),
            key_marks: AllMarks::default(),
            outage: Mutex::default(),
            tasks: OnceLock::new(),
        }))
    }

    pub(crate) fn of(inner: Arc<Inner>) -> Self {
        Self {
            timeout: inner.options.request_timeout.min(MAX_TIMEOUT),
            ignores_schemas: false,
            encrypts_overrides: false,
            on_remark: None,
            skips_refused_secrets: false,
            has_disposable_caches: false,
            hidden_records: HiddenRecords::None,
            needs_secret: None,
            needed_rule: None,
            first_node: None,
            #[cfg(feature = "blocking")]
            runtime: None,
            inner,
        }
    }

    /// Returns a clone of this client whose calls have another deadline, of at most 5 minutes.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let impatient = client.with_timeout(Duration::from_millis(500));
    /// let greeting = impatient.get("shop/greeting").await?;
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout: timeout.min(MAX_TIMEOUT),
            ..self.clone()
        }
    }

    /// Returns a clone of this client whose writes are not checked against the schemas that
    /// services have published. The history of the changed keys records that the check was skipped.
    #[must_use]
    pub fn ignoring_schemas(&self) -> Self {
        Self {
            ignores_schemas: true,
            ..self.clone()
        }
    }

    /// Returns a clone of this client whose secrets also encrypt the plain overrides of their keys, in
    /// the same revision. For `kvctl`.
    #[doc(hidden)]
    #[must_use]
    pub fn encrypting_overrides(&self) -> Self {
        Self {
            encrypts_overrides: true,
            ..self.clone()
        }
    }

    /// Returns a clone of this client whose ranges and diffs leave out Holdfast's own records, such
    /// as schemas and certificates. A range within the folder of such records still includes them.
    ///
    /// Deletions and rollbacks follow this rule with every client.
    #[must_use]
    pub fn without_records(&self) -> Self {
        Self {
            hidden_records: HiddenRecords::Unnamed,
            ..self.clone()
        }
    }

    /// Like [`Self::without_records`], but its ranges also leave them out within their folders.
    #[doc(hidden)]
    #[must_use]
    pub fn without_any_records(&self) -> Self {
        Self {
            hidden_records: HiddenRecords::All,
            ..self.clone()
        }
    }

    pub(crate) fn hides_records(&self) -> bool {
        self.hidden_records != HiddenRecords::None
    }

    /// Returns a clone of this client whose mirrors leave out the secrets that are denied or
    /// destroyed. Such a mirror also drops a secret when the client loses the right to reveal it.
    ///
    /// This is for programs that pass secrets on to others.
    /// [`Mirror::refusal`](crate::Mirror::refusal) says why a secret is missing.
    #[must_use]
    pub fn skipping_refused_secrets(&self) -> Self {
        Self {
            skips_refused_secrets: true,
            ..self.clone()
        }
    }

    /// The same client, but its reports on keys say that its caches will not outlive its container. For the agent.
    #[doc(hidden)]
    #[must_use]
    pub fn with_disposable_caches(&self) -> Self {
        Self {
            has_disposable_caches: true,
            ..self.clone()
        }
    }

    /// The same client for a loader, which needs all present and future keys below a prefix.
    pub(crate) fn needing(&self, prefix: &str, reveals: bool) -> Self {
        let capabilities = if reveals { "read,reveal" } else { "read" };
        let prefix = holdfast_model::advice::rule_prefix(prefix);
        Self {
            needed_rule: Some(format!("{capabilities}:{prefix}").into()),
            ..self.clone()
        }
    }

    /// Makes a server's denial advise the whole rule that the loader needs.
    pub(crate) fn complete_advice(&self, denial: &mut String) {
        if let Some(rule) = &self.needed_rule {
            *denial = holdfast_model::advice::with_rule(denial, rule);
        }
    }

    /// The time limit for each call of this client, including its retries.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The cluster's name. Empty for a client created by [`Client::agent`] until its first
    /// response.
    pub fn cluster_name(&self) -> &str {
        self.inner.cluster.get().map_or("", String::as_str)
    }

    /// Records the cluster's name from a response, if not known.
    pub(crate) fn record_cluster_name(&self, header: &v1::Header) {
        if self.inner.cluster.get().is_none() && !header.cluster.is_empty() {
            // Concurrent responses carry the same name.
            let _ = self.inner.cluster.set(header.cluster.clone());
        }
    }

    /// The addresses that this client knows: the endpoints of its context and the members of the
    /// cluster.
    pub fn endpoints(&self) -> Vec<String> {
        let nodes = self.inner.nodes.all();
        nodes.iter().map(|node| node.address().to_owned()).collect()
    }

    /// The key for caches on disk. It changes with the private key of the client.
    pub(crate) fn cache_key(&self) -> Option<SymmetricKey> {
        match self.nodes().renewal() {
            Some(renewal) => tls::cache_key(&renewal.credentials.in_use().context).ok(),
            None => SymmetricKey::from_slice(self.inner.cache_key.as_ref()?.expose()),
        }
    }

    /// Waits for the next change of the certificate or the CA.
    pub(crate) async fn until_new_credentials(&self) {
        match self.nodes().renewal() {
            Some(renewal) => renewal.credentials.until_changed().await,
            None => std::future::pending().await,
        }
    }

    pub(crate) fn earlier_mirrors(&self) -> &EarlierMirrors {
        &self.inner.earlier_mirrors
    }

    pub(crate) fn key_marks(&self) -> &AllMarks {
        self.replica_caches()
            .map_or(&self.inner.key_marks, ReplicaCaches::marks)
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.inner.nodes
    }

    pub(crate) fn options(&self) -> &ClientOptions {
        &self.inner.options
    }

    /// Starts a write. Its request id is valid until the returned value is dropped.
    pub(crate) fn begin_write(&self) -> InFlight {
        self.inner.sessions.begin()
    }

    /// Call settings for reads.
    pub(crate) fn read_call(&self) -> Call {
        let route = match self.inner.options.reads {
            ReadRouting::Leader => Route::Leader,
            ReadRouting::Spread => Route::Spread,
        };
        self.call_to(route)
    }

    /// Call settings for writes. Sent to the leader, which saves a hop.
    pub(crate) fn write_call(&self) -> Call {
        self.call_to(Route::Leader)
    }

    fn call_to(&self, route: Route) -> Call {
        Call {
            route,
            needs: Needs::Majority,
            timeout: self.timeout,
            attempt_timeout: self.inner.options.attempt_timeout,
            hedge: true,
            bytes: 0,
            is_budgeted: true,
        }
    }

    /// Whether all calls go to the agent on this host.
    pub(crate) fn uses_agent(&self) -> bool {
        self.inner.agent.is_some()
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("cluster", &self.cluster_name())
            .field("endpoints", &self.endpoints())
            .finish_non_exhaustive()
    }
}

/// The store may expire a session that was idle for longer.
const MAX_TIMEOUT: Duration = Duration::from_secs(300);
