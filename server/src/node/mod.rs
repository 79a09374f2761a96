//! Starts and stops a node: its replica, services, tasks and listeners.
//!
//! What a node does with a request and what it does on its own belong to the kernel, the etcd API and the features.

mod bootstrap;
mod clones;
mod connection;
mod end;
mod handle;
mod health;
mod in_process;
mod member_file;
mod metric_help;
mod own_keys;
mod runtime;
mod services;

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::BoxFuture;
use holdfast_client::{Client, last_good::ReplicaCaches};
use holdfast_core::State;
use holdfast_kernel::{
    access::Caller,
    api::serving::Running,
    audit::{self, Audit},
    context::{
        NodeContext, Parts, clocks::Clocks, generation::Generation, instance::Instance,
        listed::Listed,
    },
    dir::{DirError, NodeDir, configuration::NodeConfiguration},
    identity::tls::PeerDialer,
    keyring::Keys,
    tasks,
};
use holdfast_proto::NodeName;
use holdfast_raft::{Replica, ReplicaOptions, Timing};
use tokio::{net::TcpListener, sync::mpsc, task::JoinHandle};
use tokio_util::task::TaskTracker;
use tonic::transport::Channel;

use self::{
    handle::{Attached, NodeHandle},
    in_process::InProcessNode,
    runtime::NodeRuntime,
    services::Serving,
};
use crate::{
    features::{self, backup},
    setup::client_caches,
};

pub use self::health::Health;

/// A running node, with threads of its own. Dropping it without [`Node::shutdown`] is like a power loss: when `drop` returns,
/// the node has stopped, and its folder and ports are free.
pub struct Node {
    handle: NodeHandle,
    context: Arc<NodeContext>,
    dir: Arc<NodeDir>,
    address: SocketAddr,
    serving: Serving,
    etcd: Option<EtcdApi>,
    local: mpsc::Sender<connection::Local>,
    tasks: TaskTracker,
    bootstrap: JoinHandle<()>,
    if_removed: IfRemoved,
    /// `None` on a witness.
    caches: Option<Arc<ReplicaCaches>>,
    /// Dropped last, so that it closes the files, which may hang.
    runtime: Option<NodeRuntime>,
}

/// What a node does that learns that it was removed or fenced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfRemoved {
    /// It runs only to say so.
    Report,
    /// Its program would otherwise go on with settings that never change.
    Fail,
}

/// The etcd API, on its own listener.
struct EtcdApi {
    serving: Running,
    #[cfg(feature = "programs")]
    probes: Arc<holdfast_etcd::Probes>,
    address: SocketAddr,
}

/// Why a node did not start. Nothing is left running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// Keys, certificates or settings in the node's folder.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The node key.
    #[error("the node key cannot be opened")]
    NodeKey(#[from] holdfast_kernel::dir::NodeKeyFileError),
    /// The address is in use, does not belong to this machine, or could not be looked up.
    #[error("cannot listen on {address}: {source}; {}", holdfast_os::net::listen_advice(.source))]
    Listen {
        /// `HOST:PORT`.
        address: String,
        /// What the system said.
        source: io::Error,
    },
    /// Another process runs as this member, or did at an earlier start of this folder.
    #[error("{0}")]
    Cloned(String),
    /// The folder of an embedded replica is that of a removed member.
    #[error(
        "this replica was removed from its cluster; to join as a new member, empty its folder and start again"
    )]
    Removed,
    /// The same, but the folder has versions of keys that data may need. The text names them.
    #[error("{0}")]
    RemovedWithKeys(String),
    /// The replica.
    #[error("the replica did not start")]
    Replica(#[from] holdfast_raft::StartError),
    /// The services.
    #[error("the services did not start: {0}")]
    Services(String),
}

/// Why a running node stopped unexpectedly.
#[derive(Clone, Debug, thiserror::Error)]
#[error("the node had to stop: {why}")]
pub struct Stopped {
    /// What happened and what to do.
    pub why: String,
}

/// Why a node is not ready.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node is not ready after {:.1} s: {why}", waited.as_secs_f64())]
pub struct NotReady {
    /// How long the caller waited.
    pub waited: Duration,
    /// The reason.
    pub why: String,
}

impl Node {
    /// Starts the node of a folder: opens its files, binds its ports and starts its services. The first node of a cluster
    /// forms the cluster on its first start. Returns before there is a leader; see [`Node::ready`].
    pub async fn start(dir: NodeDir) -> Result<Self, StartError> {
        Self::start_or(dir, IfRemoved::Report, None).await
    }

    pub(crate) fn start_or(
        dir: NodeDir,
        if_removed: IfRemoved,
        listed: Option<Listed>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            metric_help::describe();
            let services = |error: &dyn std::fmt::Display| StartError::Services(error.to_string());
            let handle = NodeHandle::default();
            let runtime = NodeRuntime::new(
                handle.clone(),
                dir.configuration().worker_threads,
                if_removed == IfRemoved::Fail,
            );
            let runtime = runtime.map_err(|error| services(&error))?;
            let started = runtime
                .run(Self::start_here(handle, dir, if_removed, listed))
                .await;
            let mut node = started.map_err(|error| services(&error))??;
            node.runtime = Some(runtime);
            Ok(node)
        })
    }

    /// Starts the node in the current runtime.
    async fn start_here(
        handle: NodeHandle,
        dir: NodeDir,
        if_removed: IfRemoved,
        listed: Option<Listed>,
    ) -> Result<Self, StartError> {
        let configuration = dir.configuration().clone();
        dir.check_not_fenced()?;
        let keys = Keys::of(&dir)?;
        dir.protect_keys()?;
        let tls = dir.tls(std::time::SystemTime::now())?;
        let authority = dir.holds_authority().then(|| dir.authority()).transpose()?;
        let audit_settings = audit::Settings::load(dir.path())?;
        let generation = Generation::new(dir.generation()?);
        let instance = Instance::new(tls.clone(), generation.revision());
        let caches = keys.node().map(|key| client_caches::open(&dir, key));
        if let Some(caches) = &caches {
            caches.load_marks().await;
        }
        let survey = match clones::check(&dir, &instance).await {
            Ok(survey) if survey.is_removed && if_removed == IfRemoved::Fail => {
                Err(StartError::Removed)
            }
            checked => checked,
        };
        let survey = match (survey, &caches) {
            (Err(error), Some(caches)) => return Err(end::naming_marks(error, caches).await),
            (survey, _) => survey?,
        };
        let (listener, address) = bind(&configuration.listen).await?;
        let etcd = match &configuration.etcd {
            Some(listen) => Some(bind(listen).await?),
            None => None,
        };
        let dial = Arc::new(PeerDialer::new(tls.clone()).of_generation(generation.revision()));
        for (name, address) in dir.moved_peers()? {
            dial.addresses().add(&name, &address);
        }
        let clocks = Clocks::new();
        let replica = Replica::start(ReplicaOptions {
            fresh: dir.is_first_start(),
            timing: timing(&configuration),
            snapshot_after_bytes: configuration.archive_after_bytes,
            clock: clocks.clock(),
            ..ReplicaOptions::new(configuration.id, dir.data(), dial.clone())
        })
        .await?;
        let dir = Arc::new(dir);
        let clock = clocks.clock();
        let audit = Audit::start(
            dir.audit(),
            configuration.id,
            audit_settings.retention(),
            move || clock.wall_ms(),
        )
        .map_err(|error| StartError::Services(error.to_string()))?;
        let context = Arc::new(NodeContext::new(Parts {
            dir: dir.clone(),
            features: features::all(&dir, &audit_settings),
            replica,
            dialer: dial,
            trust: tls.trust().clone(),
            authority,
            instance,
            generation,
            clocks,
            keys,
            audit,
            listed,
            etcd_url: etcd
                .as_ref()
                .map_or_else(String::new, |(_, address)| configuration.etcd_url(*address)),
        }));
        if if_removed == IfRemoved::Fail {
            context.program.set_without_unit();
        }
        let is_only_voter = context.replica.status().voters == [context.id].into();
        context
            .lacks_quorum
            .store(survey.is_alone && !is_only_voter, Ordering::Relaxed);
        // Before the first connection, so that members are recognised by their keys.
        context.trust.follow(&context.replica.store().view());
        let (local, locals) = mpsc::channel(MAX_PENDING_LOCAL_CONNECTIONS);
        let connections = connection::all(listener, &tls, context.greeter(), locals);
        let serving = Serving::begin(&context, connections);
        handle.attach(Attached {
            context: context.clone(),
            api: serving.api.clone(),
            runtime: tokio::runtime::Handle::current(),
        });
        let etcd = etcd.map(|(listener, address)| {
            let tls = (!configuration.etcd_plaintext).then_some(&tls);
            let probes = Arc::new(Health::of(handle.clone()).into_probes());
            let make_backup: holdfast_etcd::MakeBackup =
                |context| Box::pin(backup::api::create_unlisted(context));
            let serving =
                holdfast_etcd::serve(&context, listener, tls, make_backup, probes.clone());
            EtcdApi {
                serving,
                address,
                #[cfg(feature = "programs")]
                probes,
            }
        });
        if let Some(etcd) = &etcd {
            let (url, address) = (&context.etcd_url, etcd.address);
            tracing::info!(%url, %address, "serving the etcd API");
            if configuration.etcd_plaintext {
                tracing::warn!(
                    "the etcd API is served without TLS: every user of this machine can read and write everything"
                );
            }
        }
        let tasks = TaskTracker::new();
        tasks.spawn(member_file::run(context.clone(), dir.clone()));
        let bootstrap = tokio::spawn(bootstrap::run(
            context.clone(),
            dir.clone(),
            tls.identity().clone(),
        ));
        tasks::start(&context, tls, &tasks);
        tasks.close();
        tracing::info!(node = %context.name, id = %context.id, %address, "the node is listening");

        let node = Self {
            caches,
            handle,
            runtime: None,
            context,
            dir,
            address,
            serving,
            etcd,
            local,
            tasks,
            bootstrap,
            if_removed,
        };
        if let Some(caches) = node.caches.clone() {
            tokio::spawn(caches.run(node.client()));
            node.tasks
                .spawn(own_keys::follow(node.context.clone(), node.client()));
        }
        Ok(node)
    }

    pub(crate) fn context(&self) -> &NodeContext {
        &self.context
    }

    /// Runs a task that ends with the node.
    pub(crate) fn run_in_background<F>(&self, task: impl FnOnce(Arc<NodeContext>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        if let Some(runtime) = &self.runtime {
            runtime.spawn(task(self.context.clone()));
        }
    }

    /// The address for clients and peers.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of its etcd API, if it has one.
    pub fn etcd_address(&self) -> Option<SocketAddr> {
        self.etcd.as_ref().map(|etcd| etcd.address)
    }

    /// Serves `/metrics` on the etcd port, if there is one.
    #[cfg(feature = "programs")]
    pub(crate) fn serve_metrics(&self, render: impl Fn() -> String + Send + Sync + 'static) {
        if let Some(etcd) = &self.etcd {
            etcd.probes.metrics.get_or_init(|| Box::new(render));
        }
    }

    /// Its name.
    pub fn name(&self) -> &NodeName {
        &self.context.name
    }

    /// Its folder.
    pub fn dir(&self) -> &NodeDir {
        &self.dir
    }

    /// Its replica, for tests and tools.
    pub fn replica(&self) -> &Replica {
        &self.context.replica
    }

    /// Its health. After the node has stopped, the handle says so.
    pub fn health(&self) -> Health {
        Health::of(self.handle.clone())
    }

    /// A client of the cluster through this node, without a network connection. Its identity is `client/embedded`, which may
    /// do everything except reveal secrets until the policy is changed. It works in any tokio runtime, and does not keep the
    /// node running.
    ///
    /// Settings, certificates and keys keep their caches in the node's folder by default, so a program starts with its last good
    /// state. All its caches are encrypted with a key that is derived from the node key.
    pub fn client(&self) -> Client {
        let NodeContext { name, cluster, .. } = &*self.context;
        let node = Arc::new(InProcessNode {
            node: self.handle.clone(),
            caller: Caller::embedded(cluster),
        });
        Client::of_replica(node, name.as_str(), cluster, self.caches.clone())
            .following_quorum(self.context.lacks_quorum.clone())
    }

    /// A channel for the generated clients of `holdfast_proto::v1`, with the identity of [`Node::client`]. Must be called in a
    /// tokio runtime.
    pub fn channel(&self) -> Channel {
        let caller = Caller::embedded(&self.context.cluster);
        connection::channel(self.local.clone(), caller)
    }

    /// Waits until the node is ready: its join is complete, and there is a leader with a majority of the voters.
    pub async fn ready(&self) {
        while self.health().ready().is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Like [`Node::ready`], for at most `timeout`. The error is the reason why it is not ready now.
    pub async fn ready_within(&self, timeout: Duration) -> Result<(), NotReady> {
        match tokio::time::timeout(timeout, self.ready()).await {
            Ok(()) => Ok(()),
            Err(_) => self.health().ready().map_err(|why| NotReady {
                waited: timeout,
                why,
            }),
        }
    }

    /// Whether the cluster was founded with this start, or nothing was ever written to it. If the program expects data, its
    /// disks may not be mounted. Waits for a majority only if this replica has no data.
    pub async fn is_new_cluster(&self) -> bool {
        let context = &self.context;
        if context
            .listed
            .iter()
            .any(|listed| !listed.founders.is_empty())
        {
            return true;
        }
        let is_empty = || context.read(State::revision) == 0;
        let deadline = || std::time::Instant::now() + BARRIER_TIMEOUT;
        while is_empty() && context.barrier(deadline()).await.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        is_empty()
    }
}

fn timing(configuration: &NodeConfiguration) -> Timing {
    Timing {
        heartbeat_ms: configuration.timing.heartbeat_ms,
        election_min_ms: configuration.timing.election_min_ms,
        election_max_ms: configuration.timing.election_max_ms,
    }
}

pub(crate) async fn bind(address: &str) -> Result<(TcpListener, SocketAddr), StartError> {
    let unbound = |source| StartError::Listen {
        address: address.to_owned(),
        source,
    };
    let listener = crate::listen::bind(address).await.map_err(unbound)?;
    // When a node fails, all its clients arrive at once. The kernel lowers this backlog to `net.core.somaxconn`.
    rustix::net::listen(&listener, i32::MAX).map_err(|error| unbound(error.into()))?;
    let address = listener.local_addr().map_err(unbound)?;
    Ok((listener, address))
}

const MAX_PENDING_LOCAL_CONNECTIONS: usize = 16;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);
