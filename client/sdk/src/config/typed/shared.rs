//! The state that the clones of a configuration share with the tasks that update it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, SystemTime},
};

use arc_swap::ArcSwap;
use holdfast_proto::Key;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{ConfigError, Explanation, Rejected, health};
use crate::{Mirror, Override};

pub(super) struct Shared<T> {
    pub(super) loaded: ArcSwap<Loaded<T>>,
    pub(super) values: watch::Sender<Arc<T>>,
    pub(super) rejected: Mutex<Option<Rejected>>,
    /// Set if there is a newer state that is not in use: the time at which the state in use was
    /// last known to be current; `UNIX_EPOCH`: never.
    pub(super) outdated: Mutex<Option<SystemTime>>,
    /// The revision of the last accepted or rejected state.
    pub(super) processed: watch::Sender<u64>,
    /// The revision of a state that waits for its secrets; 0: none.
    pub(super) pending: watch::Sender<u64>,
    /// Why an existing override is not in use.
    pub(super) override_problem: watch::Sender<Option<String>>,
    /// What the service says of itself; `None`: nothing.
    pub(super) health: watch::Sender<health::Health>,
}

/// An accepted state.
pub(super) struct Loaded<T> {
    pub(super) value: Arc<T>,
    pub(super) revision: u64,
    /// The keys of the secrets that the value contains.
    pub(super) secrets: BTreeSet<Key>,
    /// The keys that fill fields for secrets although they are not encrypted.
    pub(super) plain_secrets: BTreeSet<Key>,
    /// The keys that give way to another name of their field.
    pub(super) shadowed_keys: BTreeSet<Key>,
    /// By field name, with the parts joined with `/`.
    pub(super) sources: BTreeMap<String, Explanation>,
    /// The fields among them that lower layers have for another variant.
    pub(super) unused: BTreeSet<String>,
    pub(super) active_override: Option<Arc<Override>>,
}

impl<T> Shared<T> {
    pub(super) fn new(first: Loaded<T>) -> Self {
        warn_of_plain_secrets(first.plain_secrets.iter());
        Self {
            values: watch::Sender::new(Arc::clone(&first.value)),
            processed: watch::Sender::new(first.revision),
            pending: watch::Sender::new(0),
            override_problem: watch::Sender::new(None),
            health: watch::Sender::default(),
            loaded: ArcSwap::from_pointee(first),
            rejected: Mutex::new(None),
            outdated: Mutex::new(None),
        }
    }

    /// Upper bound of the time since the state in use was current.
    pub(super) fn age(&self, mirror: &Mirror) -> Duration {
        let outdated = *self.outdated.lock();
        let since = outdated.map_or(Duration::ZERO, |at| match at {
            never if never == SystemTime::UNIX_EPOCH => Duration::MAX,
            at => at.elapsed().unwrap_or_default(),
        });
        mirror.age().max(since)
    }

    /// Records that there is a newer state which is not in use.
    pub(super) fn mark_outdated(&self, mirror: &Mirror) {
        let at = || mirror.superseded().unwrap_or(SystemTime::UNIX_EPOCH);
        self.outdated.lock().get_or_insert_with(at);
    }

    pub(super) fn accept(&self, loaded: Loaded<T>) {
        let (value, revision) = (Arc::clone(&loaded.value), loaded.revision);
        // Before the new revision can be reported.
        let before = self.loaded.load_full();
        if before.sources != loaded.sources {
            self.health.send_modify(health::Health::values_changed);
        }
        let is_new = (&before.sources, &before.active_override)
            != (&loaded.sources, &loaded.active_override);
        self.swap(loaded);
        *self.rejected.lock() = None;
        *self.outdated.lock() = None;
        self.pending.send_replace(0);
        // The same state arrives again with each new snapshot and each check of the secrets.
        self.values.send_if_modified(|current| {
            *current = value;
            is_new
        });
        self.processed.send_replace(revision);
    }

    /// Applies an override or its end to the same state. The status of newer states does not
    /// change.
    pub(super) fn change_override(&self, loaded: Loaded<T>) {
        let value = Arc::clone(&loaded.value);
        self.swap(loaded);
        self.values.send_replace(value);
        self.processed.send_modify(|_| {});
    }

    fn swap(&self, loaded: Loaded<T>) {
        let active_override = loaded.active_override.clone();
        warn_of_plain_secrets(
            loaded
                .plain_secrets
                .difference(&self.loaded.load().plain_secrets),
        );
        let before = self.loaded.swap(Arc::new(loaded));
        match active_override {
            active_override if before.active_override == active_override => {}
            Some(active_override) => tracing::warn!(
                signer = active_override.signer(),
                reason = active_override.reason(),
                fields = ?active_override.fields(),
                "an EMERGENCY OVERRIDE is in use"
            ),
            None => tracing::warn!("the emergency override is no longer in use"),
        }
    }

    pub(super) fn note_override_problem(&self, problem: Option<&String>) {
        self.override_problem.send_if_modified(|known| {
            let is_new = known.as_ref() != problem;
            if is_new {
                if let Some(problem) = problem {
                    tracing::warn!("{problem}");
                }
                *known = problem.cloned();
            }
            is_new
        });
    }

    /// Accepts or rejects a state that comes from no cluster.
    pub(super) fn offer(&self, revision: u64, built: Result<Loaded<T>, ConfigError>) {
        match built {
            Ok(loaded) => self.accept(loaded),
            Err(error) => {
                tracing::warn!(revision, %error, "a configuration change was rejected");
                self.reject(Rejected { revision, error });
            }
        }
    }

    pub(super) fn reject(&self, rejected: Rejected) {
        let revision = rejected.revision;
        *self.rejected.lock() = Some(rejected);
        self.pending.send_replace(0);
        self.processed.send_replace(revision);
    }
}

fn warn_of_plain_secrets<'a>(keys: impl Iterator<Item = &'a Key>) {
    for key in keys {
        tracing::warn!(%key, "a secret of the settings is stored as plaintext; the next save of a form encrypts it");
    }
}
