//! The last accepted state of a configuration or mirror, encrypted on this host's disk, so that a
//! service can start while all servers are down.
//!
//! [`ConfigBuilder::cache`](crate::ConfigBuilder::cache) gives a configuration a cache, and a [`KeptMirror`] is a mirror with one.
//! The [`StartPolicy`] decides when a start uses the cache.

// There is one file for each cluster and prefix, and a mark next to it. `docs/internals/formats/cache.md`
// describes the format.
//
// Invariants:
// 1. Both files are encrypted, by default with a key derived from the client's private key, whose
//    owner may read the same data from the cluster. Plaintext secrets exist in memory only.
// 2. A file with its final name is complete, since it is synced before the rename.
// 3. A file is rejected if it is damaged, belongs to another cluster, prefix or key, or is older
//    than its mark. The next accepted state replaces it.
// 4. The reported age counts from when the cluster confirmed that there was nothing newer.
// 5. After the cluster has denied access, the cache is not used until it has allowed it again.
// 6. When the client gets another private key, the files are encrypted again, so that the next start can read them.
// 7. A state that outlasts a change loses what the cluster withdraws.
// 8. Only the process with the lock writes states and ends a denial. Any process may record a denial.
//
// The client of an embedded replica has other caches by default: see `replica`.

mod denial;
mod file;
pub(crate) mod kept_mirror;
pub(crate) mod last_good;
mod local_data;
mod location;
mod lock;
pub(crate) mod mark_files;
pub(crate) mod replica;
mod start;
pub(crate) mod state;
mod withdrawal;
mod writer;

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU64},
    time::{Duration, SystemTime},
};

use arc_swap::ArcSwap;
use holdfast_proto::{KeyRange, v1};
use holdfast_seal::SymmetricKey;
use parking_lot::Mutex;

use self::lock::Lock;
pub use self::{
    kept_mirror::{KeptMirror, KeptMirrorBuilder, KeptMirrorError},
    writer::CacheStatus,
};
pub(crate) use self::{
    location::CacheLocation,
    replica::{
        Claim, EarlierStates, Gate, HolderShare, KeyFile, Reader, ReplicaCaches, ReportShare,
    },
    start::{ServerRequirements, StartError, StateSource},
    state::SavedState,
    withdrawal::{REVIEW_INTERVAL, Review},
    writer::{CacheQueue, CacheWriter},
};
use crate::{
    Client, MirrorView,
    mirror::{InitialState, Secrets},
};

/// Where a service with a cache gets its initial state. The cache is never used if the cluster denies access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartPolicy {
    /// Starts only with the state of a server, and never from the cache.
    ServerOnly,
    /// Starts with the state of a server. If none responds in time, starts from the cache, regardless of its age. If every node
    /// refuses the connection, the cache is used at once.
    ServerThenCache {
        /// How long to wait for the servers. The time that this client has just waited in vain counts toward it.
        wait: Duration,
    },
    /// Starts from the cache if it was current recently enough, and otherwise only with the state of a server.
    CacheThenServer {
        /// The maximum time since the cache was current.
        max_age: Duration,
    },
}

impl Default for StartPolicy {
    fn default() -> Self {
        Self::ServerThenCache {
            wait: Duration::from_secs(5),
        }
    }
}

/// Why a cache cannot be used or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CacheError {
    /// There is no cache yet.
    #[error("there is no cache yet: no state was ever received from a server")]
    Missing,
    /// The cache file cannot be decrypted or decoded.
    #[error(
        "the cache {path} is invalid ({why}); it was not used, and the next accepted state \
         replaces it"
    )]
    Damaged {
        /// The path of the cache file.
        path: PathBuf,
        /// What is wrong with the file.
        why: String,
    },
    /// The cache file is older than the latest one that was written.
    #[error(
        "the cache {path} has number {found}, but number {newest} was written: an older file was \
         restored. It was not used, and the next accepted state replaces it"
    )]
    RolledBack {
        /// The path of the cache file.
        path: PathBuf,
        /// The serial number in the cache file.
        found: u64,
        /// The serial number of the latest file that was written.
        newest: u64,
    },
    /// The cache is older than the [start policy](StartPolicy::CacheThenServer) allows.
    #[error("the cache {path} was last current {age:?} ago, more than the allowed {max_age:?}")]
    TooOld {
        /// The path of the cache file.
        path: PathBuf,
        /// The time since the cache was current.
        age: Duration,
        /// The greatest age that the start policy allows.
        max_age: Duration,
    },
    /// The cluster denied access to the cached keys in its last answer.
    #[error(
        "the cluster has denied access to what the cache {path} contains; it is not used until a server allows it again"
    )]
    Denied {
        /// The path of the cache file.
        path: PathBuf,
    },
    /// Another process uses the cache.
    #[error(
        "the cache {path} is in use by another process; unless that process is about to end, give each its own folder"
    )]
    InUse {
        /// The path of the cache file.
        path: PathBuf,
    },
    /// There is no key with which to encrypt the cache.
    #[error(
        "this client has no private key to encrypt a cache with; provide one with `cache_with_key`"
    )]
    NoKey,
    /// The cluster is not known, and a cache belongs to one cluster.
    #[error(
        "this client does not know its cluster's name yet, which a cache requires; create the client \
         from a context that has `cluster` next to `agent`"
    )]
    NoCluster,
    /// An operation on a file of the cache has failed.
    #[error("the cache {path} could not be {action}: {source}")]
    Io {
        /// The path on which the operation has failed.
        path: PathBuf,
        /// The operation that has failed.
        action: &'static str,
        /// The system's error.
        source: io::Error,
    },
}

/// The cache of one prefix of one cluster.
pub(crate) struct Cache {
    path: PathBuf,
    key: ArcSwap<SymmetricKey>,
    /// Whether the key is that of the client, and changes with it.
    has_client_key: bool,
    /// The associated data of the encryption.
    bound_to: Vec<u8>,
    newest: AtomicU64,
    lock: Mutex<Lock>,
    /// Whether there was a denial before this process asked the cluster.
    was_denied: bool,
}

/// A cached state.
pub(crate) struct CachedState {
    pub(crate) serial: u64,
    pub(crate) view: MirrorView,
    pub(crate) secrets: Secrets,
    /// When the cluster confirmed it as current, on this host's clock.
    pub(crate) confirmed_at: SystemTime,
    pub(crate) endpoints: Vec<String>,
    /// The identities that may sign emergency overrides; empty: not known.
    pub(crate) administrators: Vec<String>,
    /// A later state of a kept mirror, some of whose secrets had not arrived.
    pub(crate) newer: Option<Box<CachedState>>,
}

impl Cache {
    /// Opens the cache in a folder, which is created if needed, and locks it unless it is in use.
    pub(crate) fn open(
        folder: &Path,
        key: SymmetricKey,
        cluster: &str,
        prefix: &str,
    ) -> Result<Self, CacheError> {
        let path = folder.join(file::name(cluster, prefix));
        let lock = Mutex::new(Lock::acquire(&path)?);
        Ok(Self {
            bound_to: file::binding(cluster, prefix),
            was_denied: file::denial_path(&path).exists(),
            path,
            key: ArcSwap::from_pointee(key),
            has_client_key: false,
            newest: AtomicU64::new(0),
            lock,
        })
    }

    /// A file in the folder of an embedded replica. It is bound to the digest that begins its name, so that the node can use it
    /// without knowing the prefix.
    fn of_replica(path: PathBuf, key: &SymmetricKey, gate: Gate) -> Self {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let digest = name.split(['-', '.']).next().unwrap_or_default();
        Self {
            bound_to: file::binding(replica::ANY_CLUSTER, digest),
            was_denied: false,
            path,
            key: ArcSwap::from_pointee(replica::copy(key)),
            has_client_key: false,
            newest: AtomicU64::new(0),
            lock: Mutex::new(Lock::OfReplica(gate)),
        }
    }

    /// Encrypts the files again if the client has a new identity.
    pub(crate) async fn follow_key(self: &Arc<Self>, client: &Client) -> Result<(), CacheError> {
        let key = client.cache_key().filter(|_| self.has_client_key);
        match key.filter(|key| key.expose() != self.key.load().expose()) {
            Some(key) => self.blocking(move |cache| cache.change_key(key)).await,
            None => Ok(()),
        }
    }

    /// Uses the files on a thread that may block.
    pub(crate) async fn blocking<R: Default + Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<R, CacheError> + Send + 'static,
    ) -> Result<R, CacheError> {
        let cache = Arc::clone(self);
        let done = tokio::task::spawn_blocking(move || cache.guarded(work)).await;
        // The result is lost only if the runtime shuts down.
        done.unwrap_or_else(|_| Ok(R::default()))
    }

    /// The file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl CachedState {
    /// The latest state, whether it is complete or not.
    pub(crate) fn newest(&self) -> &Self {
        self.newer.as_deref().unwrap_or(self)
    }

    /// The state with which a mirror begins.
    pub(crate) fn for_mirror(&self) -> InitialState<'_> {
        InitialState {
            view: &self.view,
            secrets: &self.secrets,
            age: self.age(),
            newer: self.newer.as_ref().map(|it| (&it.view, &it.secrets)),
        }
    }

    /// What a server compares with its history.
    pub(crate) fn seen(&self) -> v1::WatchSeen {
        // If the clock went back, only a future acceptance counts.
        self.newest().view.seen(
            &KeyRange::all(),
            self.confirmed_at.elapsed().unwrap_or_default(),
        )
    }

    /// Upper bound of the time since it was current.
    pub(crate) fn age(&self) -> Duration {
        // If the clock went back, the age is not known.
        let age = SystemTime::now().duration_since(self.confirmed_at);
        age.unwrap_or(Duration::MAX)
    }
}

#[cfg(test)]
mod tests;
