//! Mirrors with an encrypted cache on disk, which can start while all servers are down.

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tokio::{sync::watch, task::JoinSet};

use crate::{
    CacheError, CacheStatus, Client, Consistency, KeyRange, Mirror, MirrorOptions, MirrorReveal,
    RangeOptions, ReadError, Reason, Report, Reporter, Secret, StartPolicy, WatchError,
    cache::{
        Cache, CacheLocation, CacheQueue, CacheWriter, CachedState, SavedState, ServerRequirements,
        StartError, StateSource,
    },
    mirror::{MirrorSnapshot, rate_limit::RateLimit},
};

/// A mirror with a cache on disk. Clones share it. When the last one is dropped, the cache is no
/// longer updated, but clones of its [`KeptMirror::mirror`] continue.
///
/// [`crate::Config`] converts a prefix into a service's own type. A [`KeptMirror`] is for programs
/// that generate something else from it, such as files or environment variables. It caches the newest
/// complete state: with revealed secrets, only after all of them are available. With
/// [`Client::skipping_refused_secrets`], it also caches a newer one that still lacks some. An empty prefix is
/// a valid state, too. While keys change without a pause, it writes four times a second.
///
/// ```no_run
/// use std::time::Duration;
///
/// use holdfast_client::{Client, StartPolicy};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let kept = client
///     .kept_mirror("shop/", "/var/cache/shop")
///     .start(StartPolicy::ServerThenCache { wait: Duration::from_secs(2) })
///     .open()
///     .await?;
/// println!("{} keys", kept.mirror().read().len());
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct KeptMirror {
    mirror: Mirror,
    cache: Arc<CacheTasks>,
}

/// The options for opening a [`KeptMirror`]. Created by [`Client::kept_mirror`].
#[must_use = "nothing is read before `open`"]
pub struct KeptMirrorBuilder {
    client: Client,
    prefix: String,
    options: MirrorOptions,
    location: CacheLocation,
    start: StartPolicy,
    saves_every_state: bool,
    follows_replica: bool,
    announcement: Option<(Reporter, Report)>,
}

/// Why a [`KeptMirror`] cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeptMirrorError {
    /// The cluster did not respond or rejected the request, and there is no cache; or it denied
    /// access, in which case the cache is not used.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The cluster did not respond or rejected the request, and the cache cannot be used.
    #[error("{why}; and the cache cannot be used: {cache}")]
    Offline {
        /// Why there is no state from a server.
        why: ReadError,
        /// Why there is no state from the cache.
        cache: CacheError,
    },
    /// The cache folder cannot be used. [`Client::mirror_with`] needs none.
    #[error(transparent)]
    Cache(CacheError),
}

struct CacheTasks {
    _tasks: JoinSet<()>,
    queue: CacheQueue,
    /// The mirror started from the cache.
    from_cache: bool,
}

impl Client {
    /// Prepares a mirror of every key that starts with `prefix`, with a cache in a folder on this host. Nothing is read
    /// before [`KeptMirrorBuilder::open`].
    ///
    /// The cache is encrypted with a key derived from this client's private key. The folder has one file for each cluster
    /// and prefix, which only one [`KeptMirror`] or [`crate::Config`] can write at a time. Create the client with
    /// [`Client::lazy`], which needs no server either.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let kept = client.kept_mirror("shop/", "/var/cache/shop").open().await?;
    /// println!("{} keys", kept.mirror().read().len());
    /// kept.until_kept().await; // before a short program ends
    /// # Ok(()) }
    /// ```
    pub fn kept_mirror(
        &self,
        prefix: impl Into<String>,
        folder: impl Into<PathBuf>,
    ) -> KeptMirrorBuilder {
        KeptMirrorBuilder {
            client: self.clone(),
            prefix: prefix.into(),
            options: MirrorOptions::default(),
            location: CacheLocation {
                folder: folder.into(),
                key: None,
            },
            start: StartPolicy::default(),
            saves_every_state: true,
            follows_replica: false,
            announcement: None,
        }
    }
}

impl KeptMirrorBuilder {
    /// Reveals the secrets under the prefix, see [`MirrorOptions::reveal`], and includes them in
    /// the cache. `reason` is recorded in the audit log.
    pub fn reveal(mut self, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        self.options.reveal = Some(MirrorReveal { reason });
        self
    }

    /// Sets how often the mirror verifies that it is current. The default is 2 seconds; see [`MirrorOptions::check`].
    pub fn check_every(mut self, check: Duration) -> Self {
        self.options.check = check;
        self
    }

    /// Encrypts the cache with the caller's key, such as a credential from the service manager.
    pub fn cache_with_key(mut self, key: Secret<[u8; 32]>) -> Self {
        self.location.key = Some(key);
        self
    }

    /// Sets the source of the initial state. Default: a server within 5 seconds, otherwise the
    /// cache.
    pub fn start(mut self, policy: StartPolicy) -> Self {
        self.start = policy;
        self
    }

    /// Caches only what is passed to [`KeptMirror::save`], for callers that cannot use every state.
    pub(crate) fn save_on_request(mut self) -> Self {
        self.saves_every_state = false;
        self
    }

    /// With the client of an embedded replica, never starts from a cache that is older than the replica. The member reports
    /// the versions of keys that its replica has, also while nothing updates this cache.
    pub(crate) fn following_replica(mut self) -> Self {
        self.follows_replica = self.client.in_process().is_some();
        self
    }

    /// Sends this report before the first state is written, so that the cluster knows of each cache with an encryption key.
    pub(crate) fn announcing(mut self, announcement: Option<(Reporter, Report)>) -> Self {
        self.announcement = announcement;
        self
    }

    /// Opens the mirror with the state of the cluster or the cache, as the [start policy](Self::start) says, and follows
    /// the cluster. [`Client::kept_mirror`] has an example.
    ///
    /// # Errors
    ///
    /// * [`KeptMirrorError::Read`] if the cluster denies access, or if no server delivers the keys and there is no cache.
    /// * [`KeptMirrorError::Offline`] if no server delivers the keys, and the existing cache cannot be used.
    /// * [`KeptMirrorError::Cache`] if the cache cannot be opened, for example because another process uses it.
    pub async fn open(self) -> Result<KeptMirror, KeptMirrorError> {
        self.load().await
    }

    /// Deletes the cache instead of opening the mirror. For the agent.
    #[doc(hidden)]
    pub async fn discard(self) -> Result<(), CacheError> {
        let cache = self.location.open(&self.client, &self.prefix).await?;
        Arc::new(cache).blocking(Cache::discard).await
    }

    fn load(self) -> BoxFuture<'static, Result<KeptMirror, KeptMirrorError>> {
        Box::pin(async move {
            let Self {
                client,
                prefix,
                options,
                location,
                mut start,
                saves_every_state,
                follows_replica,
                announcement,
            } = self;
            let cache = location.open(&client, &prefix).await;
            let cache = Arc::new(cache.map_err(KeptMirrorError::Cache)?);
            let saved = cache.load_with_endpoints(&client).await;
            let status = Arc::new(watch::Sender::new(CacheStatus {
                refused: match &saved {
                    Ok(_) | Err(CacheError::Missing) => None,
                    Err(refused) => Some(refused.to_string()),
                },
                ..CacheStatus::default()
            }));
            let mut source = MirrorSource {
                client: &client,
                prefix: &prefix,
                options: &options,
                min_revision: 0,
            };
            if follows_replica && start != StartPolicy::ServerOnly {
                source.min_revision = replica_revision(&client, &prefix).await;
                start = StartPolicy::ServerThenCache {
                    wait: client.timeout(),
                };
            }
            let announcement = announcement.filter(|_| saved.is_err());
            let started = start.start(&mut source, &client, &cache, saved).await?;
            let Started { mirror, is_kept } = started;
            if let Some((reporter, report)) = announcement
                && mirror.is_confirmed()
                && !mirror.view().is_empty()
            {
                reporter.announce(report).await;
            }
            let may_lack_secrets = client.skips_refused_secrets;
            let mut tasks = JoinSet::new();
            let (requests, pending_requests) = watch::channel(None);
            let writer = CacheWriter {
                serial: cache.newest(),
                cache,
                client,
                mirror: mirror.clone(),
                requests: pending_requests,
                status: Arc::clone(&status),
                // Only configurations have overrides.
                administrators: watch::channel(None).1,
            };
            tasks.spawn(mirror.supervise(writer.run()));
            if saves_every_state {
                let saving =
                    cache_states(mirror.clone(), is_kept, may_lack_secrets, requests.clone());
                tasks.spawn(mirror.supervise(saving));
            }
            let cache = Arc::new(CacheTasks {
                _tasks: tasks,
                queue: CacheQueue {
                    requests,
                    status,
                    contested: None,
                    claim: None,
                },
                from_cache: is_kept,
            });
            Ok(KeptMirror { mirror, cache })
        })
    }
}

impl KeptMirror {
    /// Returns the mirror from which to read the keys. Until a server has responded, its [`Mirror::origin`] is
    /// [`crate::Origin::Disk`], and its age counts from when the cached state was last current.
    pub fn mirror(&self) -> &Mirror {
        &self.mirror
    }

    /// Writes a state of the mirror to the cache.
    pub(crate) async fn save(&self, state: &MirrorSnapshot) {
        self.cache.queue.save(SavedState::of(state)).await;
    }

    /// The state of the cache on disk.
    pub fn cache_status(&self) -> CacheStatus {
        self.cache.queue.status.borrow().clone()
    }

    /// Whether the cache contains the initial state or a newer one, and can be written.
    pub fn is_kept(&self) -> bool {
        let status = self.cache.queue.status.borrow();
        (self.cache.from_cache || status.revision > 0) && status.problem.is_none()
    }

    /// Waits until the cache contains the initial state or a newer one. Call it in a program that
    /// exits soon. Also returns if the cache cannot be written, see [`CacheStatus::problem`].
    pub async fn until_kept(&self) {
        let mut status = self.cache.queue.status.subscribe();
        let is_kept = |status: &CacheStatus| status.revision > 0 || status.problem.is_some();
        if !self.cache.from_cache {
            // Fails only if the writer was dropped, and `self` owns it.
            let _ = status.wait_for(is_kept).await;
        }
    }
}

impl fmt::Debug for KeptMirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeptMirror")
            .field("mirror", &self.mirror)
            .field("cache", &self.cache_status())
            .finish()
    }
}

impl fmt::Debug for KeptMirrorBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeptMirrorBuilder")
            .field("prefix", &self.prefix)
            .field("folder", &self.location.folder)
            .field("start", &self.start)
            .finish_non_exhaustive()
    }
}

/// Creates the mirror from either source.
struct MirrorSource<'a> {
    client: &'a Client,
    prefix: &'a str,
    options: &'a MirrorOptions,
    /// An older cache is used only if the cluster has lost its history.
    min_revision: u64,
}

struct Started {
    mirror: Mirror,
    /// The initial state is already in the cache.
    is_kept: bool,
}

impl StateSource for MirrorSource<'_> {
    type Started = Started;
    type Error = KeptMirrorError;

    async fn load_from_server(
        &mut self,
        requirements: ServerRequirements,
    ) -> Result<Started, KeptMirrorError> {
        let mirror = requirements.mirror(self.client, self.prefix, self.options.clone());
        Ok(Started {
            mirror: mirror.await?,
            is_kept: false,
        })
    }

    fn load_from_cache(
        &mut self,
        saved: &CachedState,
        server_error: Option<KeptMirrorError>,
    ) -> Result<Started, KeptMirrorError> {
        let options = self.options.clone();
        let problem = match server_error {
            Some(KeptMirrorError::Read(ReadError::Refused {
                reason: reason @ Reason::Reverted,
                message,
            })) => Some(WatchError::Refused { reason, message }),
            Some(error) if saved.newest().view.revision() < self.min_revision => return Err(error),
            _ => None,
        };
        Ok(Started {
            mirror: self.client.mirror_from(
                self.prefix.to_owned(),
                options,
                saved.for_mirror(),
                Some(saved.seen()),
                problem,
            ),
            is_kept: true,
        })
    }

    fn read_error(&self, error: ReadError) -> KeptMirrorError {
        KeptMirrorError::Read(error)
    }
}

impl StartError for KeptMirrorError {
    fn is_denied(&self) -> bool {
        matches!(self, Self::Read(ReadError::Denied { .. }))
    }

    fn and_cache(self, cache: CacheError) -> Self {
        match self {
            Self::Read(why) => Self::Offline { why, cache },
            other => other,
        }
    }
}

/// If the replica does not say, no cache is known to be as new.
async fn replica_revision(client: &Client, prefix: &str) -> u64 {
    let options = RangeOptions {
        consistency: Consistency::Local,
        count_only: true,
        ..RangeOptions::default()
    };
    let page = client.range(KeyRange::prefix(prefix), options).await;
    page.map_or(u64::MAX, |page| page.revision)
}

/// Passes the last complete state to the cache writer, and if it `may_lack_secrets` also the newest one.
async fn cache_states(
    mirror: Mirror,
    mut is_kept: bool,
    may_lack_secrets: bool,
    requests: watch::Sender<Option<SavedState>>,
) {
    let mut changes = mirror.watch_from(0);
    let mut newest: Option<MirrorSnapshot> = None;
    let mut limit = RateLimit::new(SAVE_INTERVAL);
    loop {
        let is_new = |now: &MirrorSnapshot| {
            newest.as_ref().is_none_or(|saved| {
                saved.view.content_id() != now.view.content_id()
                    || !saved.secrets.is_same(&now.secrets)
                    || saved.is_complete() != now.is_complete()
            })
        };
        // A state from a server is written even if it equals the cached one, since it is then
        // confirmed.
        if !std::mem::take(&mut is_kept)
            && let Some(complete) = mirror.complete_snapshot()
            && let now = if may_lack_secrets {
                mirror.snapshot()
            } else {
                complete.clone()
            }
            && is_new(&now)
        {
            requests.send_replace(Some(if now.is_complete() {
                SavedState::of(&now)
            } else {
                SavedState::of(&complete).followed_by(&now)
            }));
            newest = Some(now);
            limit.wait().await;
        }
        if !changes.changed().await {
            return;
        }
        // Most secrets arrive at once, and then one write is enough.
        let completing =
            async { while !mirror.snapshot().is_complete() && changes.changed().await {} };
        drop(tokio::time::timeout(SAVE_INTERVAL, completing).await);
    }
}

/// While keys change without a pause. Each save writes the whole prefix.
const SAVE_INTERVAL: Duration = Duration::from_millis(250);
