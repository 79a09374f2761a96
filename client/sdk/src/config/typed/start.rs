//! The initial state of a configuration, from the cluster or the cache, with an override if there
//! is one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use serde::de::DeserializeOwned;

use super::{
    ConfigError, Loaded, Rejected, loader::ConfigLoader, override_watcher::OverrideWatcher,
};
use crate::{
    Client, Mirror, MirrorOptions, MirrorView, ReadError, StartPolicy,
    cache::{Cache, CachedState, SavedState, ServerRequirements, StateSource},
    config::overrides::Administrators,
    mirror::{MirrorSnapshot, SecretSnapshot},
};

/// The initial state of a configuration.
pub(super) struct InitialConfig<T> {
    pub(super) mirror: Mirror,
    pub(super) first: Loaded<T>,
    /// A newer state of the cluster that was rejected.
    pub(super) rejected: Option<Rejected>,
    /// The state to write to the cache, unless it came from there.
    pub(super) save_request: Option<SavedState>,
    /// The state that it was built from.
    pub(super) snapshot: MirrorSnapshot,
}

/// Loads the initial configuration from either source.
pub(super) struct ConfigSource<'a, T> {
    pub(super) client: &'a Client,
    pub(super) loader: &'a ConfigLoader<T>,
    pub(super) options: MirrorOptions,
    pub(super) cache: Option<&'a Arc<Cache>>,
    pub(super) administrators: &'a Administrators,
    pub(super) override_watcher: Option<&'a mut OverrideWatcher>,
    /// The latest revision received from a server.
    pub(super) seen_revision: AtomicU64,
}

impl<T: DeserializeOwned + Send + Sync + 'static> ConfigSource<'_, T> {
    pub(super) async fn start(
        &mut self,
        policy: StartPolicy,
    ) -> Result<InitialConfig<T>, ConfigError> {
        let client = self.client;
        let Some(cache) = self.cache else {
            self.check_override().await;
            return self
                .load_from_server(ServerRequirements::for_client(client))
                .await;
        };
        let saved = cache.load_with_endpoints(client).await;
        if let Ok(saved) = &saved {
            self.administrators.set_if_unknown(&saved.administrators);
            self.loader.record_used(&saved.view);
        }
        self.check_override().await;
        let started = policy.start(self, client, cache, saved).await;
        let error = match &started {
            Ok(initial) => initial.rejected.as_ref().map(|rejected| &rejected.error),
            Err(error) => Some(error),
        };
        match error.filter(|error| error.is_about_content() && policy != StartPolicy::ServerOnly) {
            Some(error) => self.fall_back(cache, started.is_ok(), error.clone()).await,
            None => started,
        }
    }

    /// The cluster's state is invalid. Starts with what another instance has kept, or else with what is left of the cache.
    async fn fall_back(
        &mut self,
        cache: &Arc<Cache>,
        is_cache_allowed: bool,
        error: ConfigError,
    ) -> Result<InitialConfig<T>, ConfigError> {
        if let Err(problem) = cache.review(self.client, &[]).await {
            tracing::warn!(%problem, "cannot remove a destroyed or denied secret from the cache");
            return Err(error);
        }
        let cached = cache.load_with_endpoints(self.client).await.ok();
        let known = cached.as_ref().map_or(0, |cached| cached.view.revision());
        let reason = self
            .options
            .reveal
            .as_ref()
            .map(|reveal| reveal.reason.as_str());
        let prefixes = std::slice::from_ref(&self.loader.prefix);
        if let Some(state) = SavedState::kept_elsewhere(self.client, prefixes, known, reason).await
            && let Ok(initial) = self.load_from_cache(&state.to_cached(0), Some(error.clone()))
        {
            return Ok(InitialConfig {
                save_request: Some(state),
                ..initial
            });
        }
        match cached.filter(|_| is_cache_allowed) {
            Some(cached) => self.load_from_cache(&cached, Some(error)),
            None => Err(error),
        }
    }

    pub(super) fn seen_revision(&self) -> u64 {
        self.seen_revision.load(Ordering::Relaxed)
    }

    /// Starts with the current state of a mirror.
    pub(super) fn load_from_mirror(
        &mut self,
        mirror: Mirror,
    ) -> Result<InitialConfig<T>, ConfigError> {
        let snapshot = mirror
            .complete_snapshot()
            .unwrap_or_else(|| mirror.snapshot());
        self.seen_revision
            .store(snapshot.view.revision(), Ordering::Relaxed);
        let first = self.build(&snapshot.view, &snapshot.secrets);
        // A denial also rules out the cache.
        if let Err(ConfigError::Secret { key, .. }) = &first
            && let Some(entry) = snapshot.view.get(key.as_bytes())
            && let Some(refusal) = snapshot.secrets.refusal(entry)
        {
            return Err(self.read_error(refusal.error()));
        }
        let first = first?;
        let is_complete = first.active_override.is_none()
            || self
                .loader
                .build(&snapshot.view, &snapshot.secrets, None)
                .is_ok();
        Ok(InitialConfig {
            first,
            save_request: is_complete.then(|| SavedState::of(&snapshot)),
            rejected: None,
            mirror,
            snapshot,
        })
    }

    /// An override that exists at startup applies from the start.
    pub(super) async fn check_override(&mut self) {
        if let Some(override_watcher) = &mut self.override_watcher
            && override_watcher.file_exists().await
        {
            self.administrators
                .wait_until_known(ADMINISTRATORS_TIMEOUT)
                .await;
            override_watcher.check_file().await;
        }
    }

    /// Builds a configuration, with the override if the result is valid.
    pub(super) fn build(
        &mut self,
        view: &MirrorView,
        secrets: &SecretSnapshot,
    ) -> Result<Loaded<T>, ConfigError> {
        let Some(override_watcher) = &mut self.override_watcher else {
            return self.loader.build(view, secrets, None);
        };
        let active = override_watcher.active().cloned();
        let error = match self.loader.build(view, secrets, active.as_ref()) {
            Err(error) if active.is_some() => error,
            done => return done,
        };
        let without = self.loader.build(view, secrets, None)?;
        override_watcher.reject(error, None);
        Ok(without)
    }
}

impl<T: DeserializeOwned + Send + Sync + 'static> StateSource for ConfigSource<'_, T> {
    type Started = InitialConfig<T>;
    type Error = ConfigError;

    async fn load_from_server(
        &mut self,
        requirements: ServerRequirements,
    ) -> Result<InitialConfig<T>, ConfigError> {
        let mirror = requirements.mirror(self.client, &self.loader.prefix, self.options.clone());
        let mirror = mirror.await.map_err(|error| self.read_error(error))?;
        self.load_from_mirror(mirror)
    }

    fn load_from_cache(
        &mut self,
        saved: &CachedState,
        server_error: Option<ConfigError>,
    ) -> Result<InitialConfig<T>, ConfigError> {
        let prefix = self.loader.prefix.clone();
        // The history of an embedded replica has priority over the caches in its folder.
        let seen = self.cache.map(|_| saved.seen());
        let mirror =
            self.client
                .mirror_from(prefix, self.options.clone(), saved.for_mirror(), seen, None);
        let snapshot = MirrorSnapshot {
            view: Arc::new(saved.view.clone()),
            ..mirror.snapshot()
        };
        let first = match (
            self.build(&snapshot.view, &snapshot.secrets),
            server_error.as_ref(),
        ) {
            (Ok(first), _) => first,
            (Err(cache_error), None) => return Err(cache_error),
            (Err(cache_error), Some(_)) => {
                tracing::warn!(error = %cache_error, "the cached state was rejected, too");
                return Err(server_error.unwrap_or(cache_error));
            }
        };
        let rejected = match server_error {
            None | Some(ConfigError::Read { .. }) => None,
            // It is checked again when the mirror reaches it.
            Some(error) => Some(Rejected {
                revision: first.revision,
                error,
            }),
        };
        Ok(InitialConfig {
            mirror,
            first,
            rejected,
            save_request: None,
            snapshot,
        })
    }

    fn read_error(&self, error: ReadError) -> ConfigError {
        ConfigError::read(&self.loader.prefix, &error)
    }
}

/// How long to wait for the list of administrators if an override exists.
const ADMINISTRATORS_TIMEOUT: Duration = Duration::from_secs(3);
