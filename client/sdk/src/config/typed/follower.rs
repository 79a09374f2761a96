//! The task that builds a configuration after each change of its prefix.

use std::{slice, sync::Arc, time::SystemTime};

use serde::de::DeserializeOwned;
use tokio::time::MissedTickBehavior;

use super::{
    ConfigError, Loaded, Rejected, Shared,
    fallback::{Fallback, Switch},
    loader::ConfigLoader,
    override_watcher::OverrideWatcher,
};
use crate::{
    Client, Mirror, Override,
    cache::{CacheQueue, SavedState, last_good::Trial},
    mirror::{ChangeReceiver, MirrorSnapshot},
};

/// The task that builds a configuration from each state of the mirror.
pub(super) struct Follower<T> {
    pub(super) loader: Arc<ConfigLoader<T>>,
    pub(super) client: Client,
    /// Why the configuration reveals secrets; `None`: it does not.
    pub(super) reason: Option<String>,
    pub(super) changes: ChangeReceiver,
    pub(super) mirror: Mirror,
    pub(super) shared: Arc<Shared<T>>,
    /// Passes accepted states to the cache writer.
    pub(super) cache: CacheQueue,
    /// Watches the emergency override, if one is allowed.
    pub(super) override_watcher: Option<OverrideWatcher>,
    /// The last accepted state. Kept only if overrides are allowed.
    pub(super) accepted: Option<MirrorSnapshot>,
    pub(super) fallback: Fallback,
}

impl<T: DeserializeOwned + Send + Sync> Follower<T> {
    pub(super) async fn run(mut self) {
        let mut ticks = tokio::time::interval(Trial::TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let override_changed = tokio::select! {
                goes_on = self.changes.changed() => if goes_on {
                    false
                } else {
                    return
                },
                () = changed(&mut self.override_watcher) => true,
                _ = ticks.tick() => {
                    self.follow_health().await;
                    continue;
                }
            };
            self.follow_health().await;
            self.update(override_changed).await;
        }
    }

    /// Goes to the last good state and back, as the reports of the service require.
    async fn follow_health(&mut self) {
        let (health, in_use) = (
            self.shared.health.borrow().latest(),
            self.shared.loaded.load_full(),
        );
        // With an override, the health says nothing about the state.
        let Some(health) = health.filter(|_| in_use.active_override.is_none()) else {
            return;
        };
        match self
            .fallback
            .observe(&self.loader.prefix, &self.mirror, health)
            .await
        {
            None => return,
            Some(Switch::ToNewest) => {}
            Some(Switch::ToLastGood(state, error)) => {
                let good = self.build(&state, None).ok();
                let Some(good) = good.filter(|good| good.sources != in_use.sources) else {
                    return;
                };
                self.fallback.reject(in_use.sources.clone(), error);
                self.publish(good, state).await;
            }
        }
        self.update(false).await;
    }

    /// Builds a configuration from the current state and accepts it if possible.
    async fn update(&mut self, override_changed: bool) {
        let now = self.mirror.snapshot();
        let active = self.active();
        // Wait for secrets that are still being revealed: another notification will follow.
        if !now.is_complete() && self.mirror.failure().is_none() {
            self.accept_complete(&now, active.as_ref()).await;
            self.shared.mark_outdated(&self.mirror);
            self.shared.pending.send_replace(now.view.revision());
        } else {
            match self.build(&now, active.as_ref()) {
                Ok(loaded) => return self.accept(loaded, now).await,
                Err(error) => {
                    // The override may be the cause, so try without it.
                    let in_use = self.other_in_use(active.as_ref());
                    if active.is_some()
                        && let Ok(loaded) = self.build(&now, in_use.as_ref())
                    {
                        self.reject_override(&error);
                        return self.accept(loaded, now).await;
                    }
                    self.accept_skipped(&now, active.as_ref()).await;
                    self.cache.flush().await;
                    self.reject(now.view.revision(), error);
                }
            }
        }
        // A new or expired override takes effect even if the store's latest state is invalid.
        if override_changed && let Some(accepted) = self.accepted.clone() {
            match self.build(&accepted, active.as_ref()) {
                Ok(loaded) => {
                    self.mirror.hold_secrets(loaded.secrets.clone());
                    self.shared.change_override(loaded);
                    self.publish_override_problem();
                }
                Err(error) if active.is_none() => self.keep_expired(&error),
                Err(error) => self.reject_override(&error),
            }
        }
    }

    /// Accepts the last complete state before `now`, so that steady changes of secrets do not hold back all others.
    async fn accept_complete(&mut self, now: &MirrorSnapshot, active: Option<&Arc<Override>>) {
        let processed = *self.shared.processed.borrow();
        if let Some(complete) = self.mirror.complete_snapshot()
            && complete.view.changed() > processed
            && now.view.continues(&complete.view)
            && let Ok(loaded) = self.build(&complete, active)
        {
            let confirmed_at = complete.confirmed_at.unwrap_or(SystemTime::UNIX_EPOCH);
            self.accept(loaded, complete).await;
            *self.shared.outdated.lock() = Some(confirmed_at);
        }
    }

    /// A replica that was behind gets several changes at once. If it rejects the last one, it takes the state with which other
    /// instances have kept running.
    async fn accept_skipped(&mut self, now: &MirrorSnapshot, active: Option<&Arc<Override>>) {
        let processed = *self.shared.processed.borrow();
        let skipped = processed + 1..now.view.changed();
        if skipped.is_empty() || self.client.replica_caches().is_none() {
            return;
        }
        let (prefixes, reason) = (slice::from_ref(&self.loader.prefix), self.reason.as_deref());
        let kept = SavedState::kept_elsewhere(&self.client, prefixes, processed, reason).await;
        if let Some(state) = kept.filter(|state| skipped.contains(&state.revision()))
            && let snapshot = state.snapshot()
            && let Ok(loaded) = self.build(&snapshot, active)
        {
            self.accept(loaded, snapshot).await;
        }
    }

    /// A service must keep a working configuration, even if it depends on an expired override.
    fn keep_expired(&mut self, error: &ConfigError) {
        if let Some(override_watcher) = &mut self.override_watcher {
            override_watcher.keep_expired(error);
        }
        self.publish_override_problem();
    }

    fn build(
        &self,
        snapshot: &MirrorSnapshot,
        active_override: Option<&Arc<Override>>,
    ) -> Result<Loaded<T>, ConfigError> {
        let loaded = self
            .loader
            .build(&snapshot.view, &snapshot.secrets, active_override)?;
        self.fallback
            .objection(&loaded.sources)
            .map_or(Ok(loaded), Err)
    }

    async fn accept(&mut self, loaded: Loaded<T>, snapshot: MirrorSnapshot) {
        let is_new = loaded.sources != self.shared.loaded.load().sources;
        self.fallback.accept(snapshot.clone(), is_new).await;
        self.publish(loaded, snapshot).await;
    }

    async fn publish(&mut self, loaded: Loaded<T>, snapshot: MirrorSnapshot) {
        // The cached state must be a complete configuration without the override.
        if loaded.active_override.is_none() || self.build(&snapshot, None).is_ok() {
            self.cache.save(SavedState::of(&snapshot)).await;
        }
        self.mirror.hold_secrets(loaded.secrets.clone());
        self.shared.accept(loaded);
        if let Some(override_watcher) = &mut self.override_watcher {
            // An override that did not match the previous state may match this one.
            if self
                .accepted
                .as_ref()
                .is_some_and(|accepted| accepted.view.revision() != snapshot.view.revision())
            {
                override_watcher.recheck();
            }
            self.accepted = Some(snapshot);
        }
        self.publish_override_problem();
    }

    fn active(&self) -> Option<Arc<Override>> {
        self.override_watcher
            .as_ref()
            .and_then(|it| it.active().cloned())
    }

    /// The override in use, unless it equals `active` or has expired.
    fn other_in_use(&self, active: Option<&Arc<Override>>) -> Option<Arc<Override>> {
        let in_use = self.shared.loaded.load().active_override.clone();
        in_use.filter(|in_use| Some(in_use) != active && in_use.expires() > SystemTime::now())
    }

    fn reject_override(&mut self, error: &ConfigError) {
        let in_use = self.shared.loaded.load().active_override.clone();
        if let Some(override_watcher) = &mut self.override_watcher {
            override_watcher.reject(error, in_use);
        }
        self.publish_override_problem();
    }

    fn publish_override_problem(&self) {
        if let Some(override_watcher) = &self.override_watcher {
            self.shared
                .note_override_problem(override_watcher.problem());
        }
    }

    fn is_known(&self, error: &ConfigError) -> bool {
        let rejected = self.shared.rejected.lock();
        rejected.as_ref().is_some_and(|it| it.error == *error)
    }

    fn reject(&self, revision: u64, error: ConfigError) {
        let error = match (error, self.mirror.failure()) {
            (ConfigError::Secret { key, .. }, Some(why)) => ConfigError::Secret { key, why },
            (error, _) => error,
        };
        // Each lock below the prefix brings a new revision with the same fault.
        if !self.is_known(&error) {
            tracing::warn!(revision, %error, "a configuration change was rejected");
        }
        self.shared.mark_outdated(&self.mirror);
        self.shared.reject(Rejected { revision, error });
    }
}

/// Waits for a change of the override, or forever if none is allowed.
async fn changed(override_watcher: &mut Option<OverrideWatcher>) {
    match override_watcher {
        Some(override_watcher) => override_watcher.changed().await,
        None => std::future::pending().await,
    }
}
