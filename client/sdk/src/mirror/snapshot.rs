//! Snapshots of a mirror together with its revealed secrets.

use std::{sync::Arc, time::SystemTime};

use holdfast_proto::Key;
use tokio::sync::watch;

use super::{MirrorView, Refusal, Refusals, RevealedSecret, Secrets, Shared};
use crate::{Entry, Secret, client::SecretFilter};

/// The revealed secrets of a mirror at one time.
pub(crate) struct SecretSnapshot {
    pub(super) revealed: Arc<Secrets>,
    pub(super) refused: Arc<Refusals>,
    /// Which secrets the mirror reveals, if any.
    pub(super) needs: Option<SecretFilter>,
}

/// The state of a mirror at one time.
#[derive(Clone)]
pub(crate) struct MirrorSnapshot {
    pub(crate) view: Arc<MirrorView>,
    pub(crate) secrets: Arc<SecretSnapshot>,
    /// When the cluster confirmed it as current, on this host's clock; `None`: not known.
    pub(crate) confirmed_at: Option<SystemTime>,
}

/// Notifies about changed keys, and about revealed secrets or failures.
#[derive(Debug)]
pub(crate) struct ChangeReceiver {
    pub(super) changed: watch::Receiver<u64>,
    pub(super) secrets_checked: watch::Receiver<()>,
}

impl Shared {
    pub(super) fn snapshot(&self, reveals: bool) -> MirrorSnapshot {
        // Read before the view, so that the data is at least as recent as reported.
        let confirmed_at = self.confirmed_at();
        MirrorSnapshot {
            view: self.view.load_full(),
            secrets: Arc::new(SecretSnapshot {
                revealed: self.secrets.load_full(),
                refused: self.refused.load_full(),
                needs: reveals.then(|| Arc::clone(&self.needs_secret)),
            }),
            confirmed_at,
        }
    }
}

impl SecretSnapshot {
    /// Secrets that come from no mirror.
    pub(crate) fn new(revealed: Secrets) -> Self {
        Self {
            revealed: Arc::new(revealed),
            refused: Arc::default(),
            needs: None,
        }
    }

    /// The plaintext of exactly this version, if it was revealed.
    pub(crate) fn get(&self, entry: &Entry) -> Option<&Secret> {
        let revealed = self.revealed.get(&entry.key)?;
        revealed
            .entry
            .is_same_version(entry)
            .then_some(&revealed.secret)
    }

    /// Whether it has the current or an earlier version of a secret.
    pub(crate) fn has_any_version(&self, key: &Key) -> bool {
        self.revealed.contains_key(key)
    }

    /// Whether no secret was revealed, dropped or marked in between.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.revealed, &other.revealed)
    }

    /// The secrets that match the versions in a view.
    pub(crate) fn of(&self, view: &MirrorView) -> Secrets {
        let belongs = |(key, revealed): (&Key, &Arc<RevealedSecret>)| {
            let entry = view.get(key.as_bytes())?;
            entry
                .is_same_version(&revealed.entry)
                .then(|| (key.clone(), Arc::clone(revealed)))
        };
        self.revealed.iter().filter_map(belongs).collect()
    }

    /// Why the mirror does without exactly this version.
    pub(crate) fn refusal(&self, entry: &Entry) -> Option<&Refusal> {
        let refusal = self.refused.get(&entry.key);
        refusal.filter(|refusal| refusal.entry.is_same_version(entry))
    }

    /// The secrets of a view that have yet to be revealed.
    pub(super) fn missing<'a>(
        &'a self,
        view: &'a MirrorView,
    ) -> impl Iterator<Item = &'a Arc<Entry>> {
        self.needs.iter().flat_map(move |needs| {
            view.iter().filter(move |entry| {
                entry.is_secret()
                    && self.get(entry).is_none()
                    && self.refusal(entry).is_none()
                    && needs(&entry.key)
            })
        })
    }
}

impl MirrorSnapshot {
    /// Whether all of its secrets were revealed.
    pub(crate) fn is_complete(&self) -> bool {
        self.secrets.missing(&self.view).next().is_none()
    }
}

impl ChangeReceiver {
    /// Waits for the next change. `false`: the mirror was dropped.
    pub(crate) async fn changed(&mut self) -> bool {
        tokio::select! {
            changed = self.changed.changed() => changed.is_ok(),
            secrets_checked = self.secrets_checked.changed() => secrets_checked.is_ok(),
        }
    }
}
