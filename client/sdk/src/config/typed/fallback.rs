//! The [last good state](crate::cache::last_good) of a service that reports its health. For other services, that is the last
//! accepted one, in their cache.

use std::{collections::BTreeMap, time::Duration};

use futures::future::BoxFuture;
use tokio::time::Instant;

use super::{ConfigError, Explanation};
use crate::{
    Client, Mirror,
    cache::{
        CacheLocation, Claim, EarlierStates, Reader, SavedState,
        last_good::{LastGood, Trial, cache_name},
    },
    mirror::MirrorSnapshot,
};

/// Identifies the values of a configuration.
type Sources = BTreeMap<String, Explanation>;

/// Chooses between the newest and the last good state.
pub(super) struct Fallback {
    client: Client,
    storage: Storage,
    last_good: LastGood,
    trial: Trial,
    /// The state in use, until it has worked.
    candidate: Option<MirrorSnapshot>,
    changed_at: Instant,
    /// The values with which the service has failed.
    failed: Option<(Sources, ConfigError)>,
}

/// Where the last good state outlasts a restart.
enum Storage {
    /// It is opened with the first report of the service.
    Unopened(Option<CacheLocation>, Reader),
    /// In the file of [`LastGood`], if that has one.
    Own,
    Replica(Claim),
}

/// Which state the service should get.
pub(super) enum Switch {
    /// The last good state, and the error that caused the fallback.
    ToLastGood(MirrorSnapshot, ConfigError),
    ToNewest,
}

impl Fallback {
    pub(super) fn new(
        client: &Client,
        location: Option<CacheLocation>,
        reader: Reader,
        first: MirrorSnapshot,
    ) -> Self {
        Self {
            last_good: LastGood::in_memory(client),
            client: client.clone(),
            storage: Storage::Unopened(location, reader),
            trial: Trial::default(),
            candidate: Some(first),
            changed_at: Instant::now(),
            failed: None,
        }
    }

    /// Why these values are not to be used.
    pub(super) fn objection(&self, sources: &Sources) -> Option<ConfigError> {
        let (failed, error) = self.failed.as_ref()?;
        (failed == sources).then(|| error.clone())
    }

    /// The service gets the newest state. `is_new`: its values differ from those before.
    pub(super) async fn accept(&mut self, state: MirrorSnapshot, is_new: bool) {
        if is_new {
            if self.trial.is_passing() {
                self.keep_candidate().await;
            }
            self.trial.observe(None);
            self.changed_at = Instant::now();
        }
        (self.candidate, self.failed) = (Some(state), None);
    }

    /// The service gets the last good state instead of these values.
    pub(super) fn reject(&mut self, sources: Sources, error: ConfigError) {
        (self.candidate, self.failed) = (None, Some((sources, error)));
        self.trial.switch();
        self.changed_at = Instant::now();
    }

    /// Takes the latest report of the service. `is_fresh`: it came after the last change.
    pub(super) fn observe<'a>(
        &'a mut self,
        prefix: &'a str,
        mirror: &'a Mirror,
        (result, is_fresh): (Result<(), String>, bool),
    ) -> BoxFuture<'a, Option<Switch>> {
        Box::pin(async move {
            self.open(prefix, mirror).await;
            let counts = is_fresh || self.changed_at.elapsed() >= MAX_CHECK_INTERVAL;
            self.trial.observe(counts.then_some(result.is_ok()));
            if self.trial.has_passed() || (self.trial.is_passing() && !self.last_good.is_intact()) {
                self.keep_candidate().await;
            }
            let mirrors = std::slice::from_ref(mirror);
            self.last_good.maintain(mirrors).await;
            let why = result
                .err()
                .filter(|_| self.trial.has_failed(Trial::START_TIMEOUT))?;
            self.trial.observe(None);
            if self.failed.take().is_some() {
                self.trial.switch();
                return Some(Switch::ToNewest);
            }
            let state = self.last_good.state(mirrors).await?;
            let error = ConfigError::Invalid(format!("the service was unhealthy with it: {why}"));
            Some(Switch::ToLastGood(state.snapshot(), error))
        })
    }

    async fn open(&mut self, prefix: &str, mirror: &Mirror) {
        let Storage::Unopened(location, reader) = &self.storage else {
            return;
        };
        self.storage = match (location, self.client.replica_caches()) {
            (Some(location), _) => {
                self.last_good = LastGood::open_shared(&self.client, location, prefix).await;
                Storage::Own
            }
            (None, Some(caches)) => {
                let earlier = EarlierStates::load(caches, &cache_name(prefix), *reader).await;
                let claim = earlier.claim(u64::MAX, mirror);
                if let Some(state) = earlier.likeliest() {
                    self.last_good.keep(state.clone()).await;
                    claim.keep(state.clone());
                    claim.flush().await;
                }
                Storage::Replica(claim)
            }
            (None, None) => Storage::Own,
        };
    }

    fn keep_candidate(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some(state) = self.candidate.take() {
                let state = SavedState::of(&state);
                if let Storage::Replica(claim) = &self.storage {
                    claim.keep(state.clone());
                }
                self.last_good.keep(state).await;
            }
        })
    }
}

/// A service that is silent for longer reports only when its health changes.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(5 * 60);
