//! A replica in the program that uses it: no separate server, and reads and writes without a network between.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use holdfast_server::Embedded;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Embedded::new("/var/lib/shop/store")
//!     .listen("10.0.0.1:7101") // for the other replicas
//!     .found("shop")           // the others: .join(token)
//!     .start()
//!     .await?;
//! node.ready_within(Duration::from_secs(30)).await?;
//!
//! let client = node.client();
//! client.put("shop/greeting", "hello").await?;
//! node.shutdown().await;
//! # Ok(()) }
//! ```
//!
//! If all replicas are deployed with the same settings, use [`Embedded::bootstrap`] instead of `found` and `join`.
//!
//! The settings are stored in the folder, so later starts need only [`Embedded::new`]. A cluster tolerates the loss of one of
//! three replicas, or two of five.
//!
//! Logs go to the program's `tracing` subscriber and measurements to its `metrics` recorder. For health checks, use
//! [`crate::node::Node::health`]. Secrets need a recovery key once: `client.keyring().create_recovery(3, 2)`.

mod bootstrap;

use std::{
    fmt,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

use holdfast_proto::{NodeName, NodeNameError};
use holdfast_seal::{Protector, SecretBytes};

pub use bootstrap::BootstrapError;
use bootstrap::{Bootstrap, Search};

use holdfast_kernel::{
    dir::{DirError, KeyUnlock, Maker, NodeDir},
    identity::{JoinToken, TokenError},
};

use crate::{
    init::{InitError, InitOptions, init, init_with_id},
    join::{JoinError, JoinOptions, join},
    node::{IfRemoved, Node, StartError},
    recover::{RecoverError, Recovery},
};

/// Opens or creates a replica.
#[derive(Clone)]
#[must_use = "call `start`"]
pub struct Embedded {
    dir: PathBuf,
    name: Option<String>,
    listen: String,
    advertise: Option<String>,
    etcd: Option<String>,
    passphrase: Option<String>,
    origin: Origin,
}

/// Where a new replica comes from.
#[derive(Clone)]
enum Origin {
    None,
    Founded(String),
    /// With a token.
    Joins(String),
    /// The secret and the addresses of all replicas.
    Shared(String, Vec<String>),
}

/// Why an embedded replica did not start. Nothing is left running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EmbeddedError {
    /// The folder has no replica yet, and it is not known where one would come from.
    #[error(
        "there is no replica in {}; call `found` for the first one of a cluster, and `join` for the others",
        .0.display()
    )]
    Missing(PathBuf),
    /// The name is invalid, or this machine has no usable name.
    #[error("{name:?} cannot be the name of a replica: {source}; choose one with `name`")]
    Name {
        /// The name.
        name: String,
        /// The reason.
        source: NodeNameError,
    },
    /// The common settings of the replicas cannot be used.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// No other replica founded the cluster in time.
    #[error(
        "none of the other replicas admitted this one within {waited:.1?} ({last}); check that they are running, \
         with the same list of addresses"
    )]
    NoCluster {
        /// How long this replica tried.
        waited: Duration,
        /// The last problem of each replica.
        last: String,
    },
    /// The join token is invalid.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The folder cannot be used.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The cluster could not be created.
    #[error(transparent)]
    Init(#[from] InitError),
    /// The cluster could not be joined.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The replica did not start.
    #[error(transparent)]
    Start(#[from] StartError),
}

impl Embedded {
    /// The replica in this folder, which is created if necessary.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            name: None,
            listen: "127.0.0.1:7101".to_owned(),
            advertise: None,
            etcd: None,
            passphrase: None,
            origin: Origin::None,
        }
    }

    /// The name of a new replica, unique in its cluster. Default: the name of this machine.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Where a new replica listens for the others and for clients, `HOST:PORT`. Default: `127.0.0.1:7101`, which only others
    /// on this machine reach.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = address.into();
        self
    }

    /// The address at which the others reach a new replica, if it differs from that of [`Embedded::listen`].
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.advertise = Some(address.into());
        self
    }

    /// Where a new replica serves the etcd v3 API, `HOST:PORT`. Default: nowhere.
    pub fn etcd(mut self, address: impl Into<String>) -> Self {
        self.etcd = Some(address.into());
        self
    }

    /// Encrypts the keys of a new replica on disk with a passphrase, which every start then needs. Default: they are
    /// protected by the mode of their files.
    pub fn passphrase(mut self, passphrase: impl Into<String>) -> Self {
        self.passphrase = Some(passphrase.into());
        self
    }

    /// If the folder is new, creates a cluster with this display name.
    pub fn found(mut self, cluster: impl Into<String>) -> Self {
        self.origin = Origin::Founded(cluster.into());
        self
    }

    /// If the folder is new, joins the cluster that created the token: see
    /// [`create_token`](holdfast_client::ClusterClient::create_token) and `kvctl member token`.
    pub fn join(mut self, token: impl Into<String>) -> Self {
        self.origin = Origin::Joins(token.into());
        self
    }

    /// For replicas that are all deployed with the same settings: a secret of at least 32 random characters, and the addresses
    /// of all of them. If the folder is new, the first one founds the cluster and the others join it.
    ///
    /// Whoever knows the secret can add a replica at an address of the list that has never joined, or whose member an
    /// administrator has removed within the last day. So a replica that has lost its folder joins again after `kvctl member remove`.
    pub fn bootstrap(
        mut self,
        secret: impl Into<String>,
        replicas: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        let replicas = replicas.into_iter().map(Into::into).collect();
        self.origin = Origin::Shared(secret.into(), replicas);
        self
    }

    /// Starts the replica. Returns before there is a leader: see [`Node::ready_within`].
    pub async fn start(self) -> Result<Node, EmbeddedError> {
        let mut dir = match NodeDir::open(&self.dir) {
            Ok(dir) => dir,
            Err(DirError::Missing { .. } | DirError::Unfinished { .. }) => self.create().await?,
            Err(error) => return Err(error.into()),
        };
        self.unlock(&mut dir);
        let bootstrap = self.shared()?;
        if let Some(bootstrap) = bootstrap
            .as_ref()
            .filter(|_| dir.configuration().founder && dir.last_members().len() < 2)
        {
            bootstrap
                .check_is_only_cluster(&dir.configuration().cluster_id)
                .await?;
        }
        let node = Node::start_or(dir, IfRemoved::Fail).await?;
        if let Some(bootstrap) = bootstrap {
            node.admit(bootstrap.token_digests());
        }
        Ok(node)
    }

    /// Examines this replica, which must be stopped, after most of the others were lost for good. See [`crate::recover`].
    pub async fn recover(&self) -> Result<Recovery, RecoverError> {
        let mut dir = NodeDir::open_to_recover(&self.dir)?;
        self.unlock(&mut dir);
        Recovery::examine(dir).await
    }

    fn unlock(&self, dir: &mut NodeDir) {
        if let Some(passphrase) = &self.passphrase {
            let passphrase = SecretBytes::new(passphrase.clone().into_bytes());
            dir.unlock_with(KeyUnlock::Passphrase(passphrase));
        }
    }

    fn shared(&self) -> Result<Option<Bootstrap>, BootstrapError> {
        let Origin::Shared(secret, replicas) = &self.origin else {
            return Ok(None);
        };
        let own = self.advertise.as_ref().unwrap_or(&self.listen);
        Bootstrap::new(secret, replicas, own).map(Some)
    }

    async fn create(&self) -> Result<NodeDir, EmbeddedError> {
        let key_protector = match self.passphrase {
            Some(_) => Protector::Passphrase,
            None => Protector::File,
        };
        let name = self.node_name()?;
        let now = SystemTime::now();
        let founding = |cluster: &str| InitOptions {
            dir: self.dir.clone(),
            name: name.clone(),
            cluster_name: cluster.to_owned(),
            listen: self.listen.clone(),
            advertise: self.advertise.clone(),
            http: None,
            etcd: self.etcd.clone(),
            key_protector,
        };
        let joining = |token: JoinToken| JoinOptions {
            dir: self.dir.clone(),
            name: name.clone(),
            listen: self.listen.clone(),
            advertise: self.advertise.clone(),
            http: None,
            etcd: self.etcd.clone(),
            key_protector,
            token,
            patience: JOIN_TIMEOUT,
        };
        match &self.origin {
            Origin::None => Err(EmbeddedError::Missing(self.dir.clone())),
            Origin::Founded(cluster) => Ok(init(&founding(cluster), now)?),
            Origin::Joins(token) => Ok(join(&joining(token.parse()?), now).await?),
            Origin::Shared(..) => {
                let Some(bootstrap) = self.shared()? else {
                    return Err(EmbeddedError::Missing(self.dir.clone()));
                };
                let deadline = Instant::now() + JOIN_TIMEOUT;
                loop {
                    let last = match bootstrap.find().await? {
                        Search::Found(token) => {
                            match join(&joining(token), SystemTime::now()).await {
                                // The other replica has only just started.
                                Err(JoinError::Refused { reason, .. })
                                    if reason == "token_invalid" =>
                                {
                                    NOT_LISTED.to_owned()
                                }
                                joined => return Ok(joined?),
                            }
                        }
                        Search::Nobody(_)
                            if bootstrap.is_founder() && !self.has_begun_to_join() =>
                        {
                            let id = |public_key: &[u8]| bootstrap.cluster_id(public_key);
                            return Ok(init_with_id(&founding("embedded"), id, now)?);
                        }
                        Search::Nobody(problems) => problems,
                    };
                    if Instant::now() >= deadline {
                        let waited = JOIN_TIMEOUT;
                        return Err(EmbeddedError::NoCluster { waited, last });
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Whether an earlier start has found the cluster.
    fn has_begun_to_join(&self) -> bool {
        matches!(
            NodeDir::open(&self.dir),
            Err(DirError::Unfinished {
                maker: Maker::Join,
                ..
            })
        )
    }

    fn node_name(&self) -> Result<NodeName, EmbeddedError> {
        let name = self.name.clone().unwrap_or_else(host_name);
        name.parse()
            .map_err(|source| EmbeddedError::Name { name, source })
    }

    /// The folder of the replica.
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

/// Without the token and the passphrase.
impl fmt::Debug for Embedded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Embedded")
            .field("dir", &self.dir)
            .field("listen", &self.listen)
            .finish_non_exhaustive()
    }
}

fn host_name() -> String {
    let name = holdfast_os::host_name().to_ascii_lowercase();
    name.split('.').next().unwrap_or_default().to_owned()
}

const NOT_LISTED: &str = "they do not have its address in their list, or run an earlier release";
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Long enough for an election in the cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
