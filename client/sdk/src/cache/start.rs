//! The choice of the initial state: from the servers or from the cache, according to the policy.
//!
//! Invariants:
//! 1. The cache is not used if the cluster denies access, or did when it last answered.
//! 2. State from a single node without a majority is not used if the cache is newer, or has a secret that the node
//!    denies.
//! 3. State from another history does not replace a cache that the policy allows, until an operator accepts it.

use std::{fmt, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use holdfast_proto::{Key, v1};

use super::{Cache, CacheError, CachedState, StartPolicy};
use crate::{Client, Mirror, MirrorOptions, ReadError};

/// Loads the initial state from either source.
pub(crate) trait StateSource {
    type Started;
    type Error: StartError;

    /// Loads the state from the cluster.
    fn load_from_server(
        &mut self,
        requirements: ServerRequirements,
    ) -> impl Future<Output = Result<Self::Started, Self::Error>> + Send;

    /// Loads the cached state. `server_error` is the result of an earlier attempt with the cluster.
    fn load_from_cache(
        &mut self,
        saved: &CachedState,
        server_error: Option<Self::Error>,
    ) -> Result<Self::Started, Self::Error>;

    /// Converts a failed read.
    fn read_error(&self, error: ReadError) -> Self::Error;
}

/// Why there is no initial state.
pub(crate) trait StartError: fmt::Display {
    /// Whether the cluster denied access.
    fn is_denied(&self) -> bool;

    /// Adds the reason why the cache could not be used either.
    fn and_cache(self, cache: CacheError) -> Self;
}

/// Requirements for the state from the cluster.
#[derive(Clone, Debug)]
pub(crate) struct ServerRequirements {
    /// The limit for the first state.
    pub(crate) timeout: Duration,
    /// The revision of the cache. State from a single node must not be older. 0: there is no cache.
    pub(crate) min_revision: u64,
    /// Reject the state of an agent that reached no server.
    pub(crate) require_server: bool,
    /// The history that the state must continue.
    seen: Option<v1::WatchSeen>,
    /// The secrets of a cache that may be used instead.
    cached_secrets: Vec<Key>,
}

impl ServerRequirements {
    /// The defaults for a client.
    pub(crate) fn for_client(client: &Client) -> Self {
        Self {
            timeout: client.timeout(),
            min_revision: 0,
            require_server: false,
            seen: None,
            cached_secrets: Vec::new(),
        }
    }

    /// Creates a mirror that meets these requirements.
    pub(crate) async fn mirror(
        self,
        client: &Client,
        prefix: &str,
        options: MirrorOptions,
    ) -> Result<Mirror, ReadError> {
        let mirror =
            client.mirror_within(prefix.to_owned().into(), options, self.timeout, self.seen);
        let mirror = mirror.await?;
        if self.require_server && mirror.is_from_agent() {
            return Err(ReadError::Unreachable {
                waited: self.timeout,
                last: "the agent on this host responded, but it reached no server".to_owned(),
            });
        }
        if !mirror.is_confirmed() && mirror.revision() < self.min_revision {
            return Err(ReadError::Unreachable {
                waited: self.timeout,
                last: format!(
                    "no majority; one node has revision {}, which is older than {} in the cache",
                    mirror.revision(),
                    self.min_revision
                ),
            });
        }
        mirror
            .unconfirmed_refusal(&self.cached_secrets)
            .map_or(Ok(mirror), Err)
    }
}

impl StartPolicy {
    /// Loads the initial state. `saved` is the result of [`Cache::load_with_endpoints`].
    pub(crate) async fn start<S: StateSource>(
        self,
        source: &mut S,
        client: &Client,
        cache: &Cache,
        saved: Result<CachedState, CacheError>,
    ) -> Result<S::Started, S::Error> {
        let exists = saved.is_ok();
        let started = self.choose(source, client, cache, saved).await;
        if exists
            && started.as_ref().is_err_and(StartError::is_denied)
            && let Err(error) = cache.set_denied(true)
        {
            tracing::warn!("{error}");
        }
        started
    }

    async fn choose<S: StateSource>(
        self,
        source: &mut S,
        client: &Client,
        cache: &Cache,
        saved: Result<CachedState, CacheError>,
    ) -> Result<S::Started, S::Error> {
        let mut requirements = ServerRequirements::for_client(client);
        requirements.min_revision = saved
            .as_ref()
            .map_or(0, |saved| saved.newest().view.revision());
        let max_age = match self {
            Self::ServerOnly => {
                requirements.require_server = true;
                return source.load_from_server(requirements).await;
            }
            Self::ServerThenCache { wait } => {
                requirements.timeout = wait;
                requirements.seen = saved.as_ref().ok().map(CachedState::seen);
                Duration::MAX
            }
            Self::CacheThenServer { max_age } => {
                requirements.require_server = true;
                max_age
            }
        };
        let saved = match saved.and_then(|saved| cache.check(saved, max_age)) {
            Ok(saved) => saved,
            Err(refused) => {
                let started = source.load_from_server(requirements).await;
                return started.map_err(|error| match refused {
                    CacheError::Missing => error,
                    _ if error.is_denied() => error,
                    refused => error.and_cache(refused),
                });
            }
        };
        if let Self::CacheThenServer { .. } = self {
            match source.load_from_cache(&saved, None) {
                Ok(started) => return Ok(started),
                // The type of the service may have changed since the cache was written.
                Err(error) => {
                    tracing::warn!(%error, "the cached state was rejected; contacting the servers")
                }
            }
            return source.load_from_server(requirements).await;
        }
        requirements.cached_secrets = saved.secrets.keys().cloned().collect();
        // One timeout for the first state, and another one for revealing its secrets.
        let wait = requirements.timeout;
        let timeout = wait.saturating_mul(2);
        let loaded = tokio::select! {
            biased;
            loaded = tokio::time::timeout(timeout, source.load_from_server(requirements)) => {
                loaded.map_err(|_| ReadError::Unreachable {
                    waited: timeout,
                    last: "not all secrets could be revealed".to_owned(),
                })
            }
            no_server = client.until_no_server(wait) => Err(no_server),
        };
        let error = match loaded {
            Ok(Ok(started)) => return Ok(started),
            Ok(Err(error)) if error.is_denied() => return Err(error),
            Ok(Err(error)) => error,
            Err(error) => source.read_error(error),
        };
        tracing::warn!(%error, cache = %cache.path().display(), "starting with the cached state");
        source.load_from_cache(&saved, Some(error))
    }
}

impl Cache {
    /// Loads the cached state, adds its endpoints to the client, and logs a warning if the cache is
    /// invalid.
    pub(crate) fn load_with_endpoints<'a>(
        self: &'a Arc<Self>,
        client: &'a Client,
    ) -> BoxFuture<'a, Result<CachedState, CacheError>> {
        Box::pin(async move {
            let this = Arc::clone(self);
            let saved = tokio::task::spawn_blocking(move || this.load()).await;
            // The result is lost only if the runtime shuts down.
            let saved = saved.unwrap_or(Err(CacheError::Missing));
            match &saved {
                // Servers that joined after the context was written.
                Ok(saved) => client.nodes().add_addresses(&saved.endpoints),
                Err(CacheError::Missing) => {}
                Err(refused) => tracing::warn!("{refused}"),
            }
            saved
        })
    }

    fn check(&self, saved: CachedState, max_age: Duration) -> Result<CachedState, CacheError> {
        match saved.age() {
            _ if self.is_denied() => Err(CacheError::Denied {
                path: self.path().to_owned(),
            }),
            age if age > max_age => Err(CacheError::TooOld {
                path: self.path().to_owned(),
                age,
                max_age,
            }),
            _ => Ok(saved),
        }
    }
}
