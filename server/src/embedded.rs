//! A replica in the program that uses it: no separate server, and reads and writes without a network between.
//!
//! ```no_run
//! use holdfast_server::Embedded;
//!
//! # async fn example(secret: &str, recovery_secret: &str) -> Result<(), Box<dyn std::error::Error>> {
//! let node = Embedded::new("/var/lib/shop/store")
//!     .listen("10.0.0.1:7101")
//!     .cluster(secret, ["10.0.0.1:7101", "10.0.0.2:7101", "10.0.0.3:7101"])
//!     .recovery_secret(recovery_secret)
//!     .start()
//!     .await?;
//!
//! let client = node.client();
//! client.put_if_absent("shop/greeting", "hello").await?;
//! node.shutdown().await;
//! # Ok(()) }
//! ```
//!
//! A cluster tolerates the loss of one of three replicas, or two of five. If one, most or all replicas have lost their folders,
//! use [`Embedded::replace`], [`Embedded::recover`] or [`Embedded::restore`].
//!
//! Logs go to the program's `tracing` subscriber and measurements to its `metrics` recorder. For health checks, use
//! [`crate::node::Node::health`].

mod bootstrap;
mod error;
mod founding;
mod list;
mod newcomer;
mod repair;
mod secrets;
mod start;
mod waiting;

use std::{
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_kernel::{
    dir::{DirError, KeyUnlock, Maker, NodeDir},
    identity::JoinToken,
    listed::{Founding, ReplicaList, default_name},
};
use holdfast_os::net::look_up;
use holdfast_proto::NodeName;
use holdfast_seal::{Protector, RecoveryKey, SecretBytes};
use zeroize::Zeroizing;

pub use self::error::{BootstrapError, EmbeddedError};
use self::list::Shared;
pub(crate) use self::waiting::WaitReason;
use crate::{
    init::InitOptions,
    join::JoinOptions,
    node::{IfRemoved, Node},
};

/// Opens or creates a replica.
#[derive(Clone)]
#[must_use = "call `start`"]
pub struct Embedded {
    dir: PathBuf,
    name: Option<String>,
    listen: Option<String>,
    advertise: Option<String>,
    etcd: Option<String>,
    passphrase: Option<String>,
    recovery_secret: Option<Zeroizing<String>>,
    origin: Origin,
    pub(crate) wait_reason: WaitReason,
}

/// Where a new replica comes from.
#[derive(Clone)]
enum Origin {
    None,
    Founded(String),
    /// With a token.
    Joins(String),
    Listed(Shared),
}

impl Embedded {
    /// The replica in this folder, which is created if necessary.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            name: None,
            listen: None,
            advertise: None,
            etcd: None,
            passphrase: None,
            recovery_secret: None,
            origin: Origin::None,
            wait_reason: WaitReason::default(),
        }
    }

    /// The name of a new replica, unique in its cluster. Default: with [`Embedded::cluster`] its address, as in
    /// `10-0-0-1-7101`, and otherwise the name of this machine.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Where the replica listens for the others and for clients, `HOST:PORT`. Default: all interfaces with the port of
    /// [`Embedded::advertise`], or else `127.0.0.1:7101`, which only others on this machine reach.
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// The address at which the others reach the replica, if it differs from that of [`Embedded::listen`].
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

    /// Makes this one of the replicas at these addresses. All get the same addresses, in any order, and the same secret of at
    /// least 32 random characters.
    ///
    /// The lowest address founds the cluster, and only when every listed replica proves the secret, has the same list, and has
    /// neither a cluster nor a begun join. [`Node::is_new_cluster`] tells whether that has happened. A replica whose address has
    /// changed keeps its data and its membership, also if all addresses change. If the secret has changed too, the folder is a
    /// copy, and needs [`Embedded::recover`]. A final newline is not part of the secret.
    pub fn cluster(
        self,
        secret: impl Into<String>,
        addresses: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        self.with_origin(Origin::Listed(Shared {
            secret: secret.into(),
            addresses: addresses.into_iter().map(Into::into).collect(),
            founding: Founding::Unanimous,
        }))
    }

    /// Makes secrets work from the first start. The recovery key, which opens backups, is derived from this secret. It has at
    /// least 32 random characters, differs from the cluster's secret, and is never stored.
    ///
    /// If the cluster has another verified recovery key, that key stays, with a warning and a finding, until
    /// [`Embedded::replace_recovery_key`]. The program also gets
    /// the role `revealer`, but only once, so an administrator can take it back.
    pub fn recovery_secret(mut self, secret: impl Into<String>) -> Self {
        self.recovery_secret = Some(Zeroizing::new(secret.into()));
        self
    }

    /// If the folder is new, creates a cluster with this display name.
    pub fn found(self, cluster: impl Into<String>) -> Self {
        self.with_origin(Origin::Founded(cluster.into()))
    }

    /// If the folder is new, joins the cluster that created the token: see
    /// [`create_token`](holdfast_client::ClusterClient::create_token) and `kvctl member token`.
    pub fn join(self, token: impl Into<String>) -> Self {
        self.with_origin(Origin::Joins(token.into()))
    }

    /// Prefer [`Embedded::cluster`], which also opens the folders of this call. Here the first address founds a cluster
    /// whenever it has no folder and finds none, so a second cluster can accept writes until the two meet.
    ///
    /// Whoever knows the secret can add a replica at an address of the list that has never joined, or whose member an
    /// administrator has removed within the last day. So a replica that has lost its folder joins again after `kvctl member remove`.
    pub fn bootstrap(
        self,
        secret: impl Into<String>,
        replicas: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        self.with_origin(Origin::Listed(Shared {
            secret: secret.into(),
            addresses: replicas.into_iter().map(Into::into).collect(),
            founding: Founding::Alone,
        }))
    }

    /// Starts the replica.
    ///
    /// The first start with [`Embedded::cluster`] or [`Embedded::recovery_secret`] waits until the replica is ready, without a
    /// time limit, and logs a warning that says for whom. Dropping the future ends the wait. Other starts return before there is
    /// a leader: see [`Node::ready_within`].
    pub async fn start(self) -> Result<Node, EmbeddedError> {
        let (dir, listed) = self.prepare().await?;
        let node = Node::start_or(dir, IfRemoved::Fail, listed).await?;
        self.settle(&node).await?;
        Ok(node)
    }

    /// The folder of the replica.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn with_origin(self, origin: Origin) -> Self {
        if !matches!(self.origin, Origin::None) {
            tracing::warn!(
                "only the last call of `cluster`, `bootstrap`, `found` or `join` counts"
            );
        }
        Self { origin, ..self }
    }

    /// `None` if the folder has no replica yet. The replica may be fenced.
    fn open(&self) -> Result<Option<NodeDir>, DirError> {
        match NodeDir::open_to_recover(&self.dir) {
            Ok(dir) => Ok(Some(dir)),
            Err(DirError::Missing { .. }) => Ok(None),
            Err(DirError::Unfinished { maker, .. }) if maker != Maker::Restore => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// What an earlier start has begun in the folder.
    fn interrupted(&self) -> Option<Maker> {
        match NodeDir::open(&self.dir) {
            Err(DirError::Unfinished { maker, .. }) => Some(maker),
            _ => None,
        }
    }

    fn listen_address(&self) -> String {
        crate::listen::chosen(self.listen.as_deref(), self.advertise.as_deref())
    }

    /// The same replica, which also listens on IPv6 if its advertised name needs that. Only for a new folder.
    async fn for_new_folder(&self) -> Self {
        let mut replica = self.clone();
        if let (None, Some(name)) = (&self.listen, &self.advertise)
            && look_up(name).await.is_ok_and(crate::listen::needs_ipv6)
        {
            replica.listen = Some(crate::listen::with_ipv6(&self.listen_address()));
        }
        replica
    }

    /// Where a folder with this stored address listens from now on. It keeps IPv6 unless `listen` says otherwise.
    fn listen_address_after(&self, stored: &str) -> String {
        if self.listen.is_none() && stored.starts_with("[::]:") {
            crate::listen::with_ipv6(&self.listen_address())
        } else {
            self.listen_address()
        }
    }

    fn own_address(&self) -> &str {
        let given = self.advertise.as_deref().or(self.listen.as_deref());
        given.unwrap_or(crate::listen::DEFAULT)
    }

    fn list(&self) -> Result<Option<ReplicaList>, BootstrapError> {
        match &self.origin {
            Origin::Listed(shared) => shared.list(self.own_address()).map(Some),
            _ => Ok(None),
        }
    }

    fn recovery_key(&self) -> Result<Option<RecoveryKey>, EmbeddedError> {
        let Some(secret) = &self.recovery_secret else {
            return Ok(None);
        };
        if matches!(&self.origin, Origin::Listed(shared) if shared.secret.trim() == secret.trim()) {
            return Err(EmbeddedError::RecoverySecret(
                "is also the cluster's secret",
            ));
        }
        let key = RecoveryKey::of_secret(secret);
        key.map(Some).map_err(EmbeddedError::RecoverySecret)
    }

    fn node_name(&self) -> Result<NodeName, EmbeddedError> {
        let name = self.name.clone().unwrap_or_else(|| match &self.origin {
            Origin::Listed(shared) if shared.founding == Founding::Unanimous => {
                default_name(self.own_address())
            }
            _ => host_name(),
        });
        name.parse()
            .map_err(|source| EmbeddedError::Name { name, source })
    }

    fn key_protector(&self) -> Protector {
        match self.passphrase {
            Some(_) => Protector::Passphrase,
            None => Protector::File,
        }
    }

    fn unlock(&self) -> KeyUnlock {
        match self.passphrase.clone() {
            Some(passphrase) => KeyUnlock::Passphrase(SecretBytes::new(passphrase.into_bytes())),
            None => KeyUnlock::Nothing,
        }
    }

    fn init_options(&self, cluster: &str) -> Result<InitOptions, EmbeddedError> {
        Ok(InitOptions {
            dir: self.dir.clone(),
            name: self.node_name()?,
            cluster_name: cluster.to_owned(),
            listen: self.listen_address(),
            advertise: self.advertise.clone(),
            http: None,
            etcd: self.etcd.clone(),
            key_protector: self.key_protector(),
        })
    }

    fn join_options(
        &self,
        token: JoinToken,
        timeout: Duration,
    ) -> Result<JoinOptions, EmbeddedError> {
        Ok(JoinOptions {
            dir: self.dir.clone(),
            name: self.node_name()?,
            listen: self.listen_address(),
            advertise: self.advertise.clone(),
            http: None,
            etcd: self.etcd.clone(),
            key_protector: self.key_protector(),
            token,
            patience: timeout,
        })
    }
}

/// Without the token, the secrets and the passphrase.
impl fmt::Debug for Embedded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Embedded")
            .field("dir", &self.dir)
            .field("listen", &self.listen_address())
            .finish_non_exhaustive()
    }
}

fn host_name() -> String {
    let name = holdfast_os::host_name().to_ascii_lowercase();
    name.split('.').next().unwrap_or_default().to_owned()
}

/// Long enough for an election in the cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
