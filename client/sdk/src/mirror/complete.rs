//! The newest state of a mirror that has all its secrets.
//!
//! A plaintext arrives after its entry. So the current state stays incomplete if the servers fail in between, or for as
//! long as secrets change faster than they are revealed.

use std::{sync::Arc, time::Duration};

use super::{Mirror, MirrorSnapshot, MirrorView, MirroredSecret, Shared};

impl Mirror {
    /// The current state if it is complete, otherwise the last one that was. It never goes back.
    pub(crate) fn complete_snapshot(&self) -> Option<MirrorSnapshot> {
        self.shared.record_if_complete(self.snapshot());
        self.shared.complete.lock().clone()
    }

    /// The newest view whose secrets were all revealed, and an upper bound of its age. For the agent.
    #[doc(hidden)]
    pub fn complete_view(&self) -> Option<(Arc<MirrorView>, Duration)> {
        let complete = self.complete_snapshot()?;
        let age = complete.confirmed_at.and_then(|at| at.elapsed().ok());
        Some((complete.view, age.unwrap_or(Duration::MAX).max(self.age())))
    }

    /// A revision that [`Mirror::complete_view`] has reached, without a look at the keys. For the agent.
    #[doc(hidden)]
    pub fn complete_revision(&self) -> u64 {
        match (&self._secret_fetcher, &*self.shared.complete.lock()) {
            (None, _) => self.revision(),
            (Some(_), complete) => complete
                .as_ref()
                .map_or(0, |complete| complete.view.revision()),
        }
    }

    /// [`Mirror::secret`], and its version in [`Mirror::complete_view`]. None if it is deleted or denied by now. For the agent.
    #[doc(hidden)]
    pub fn secret_versions(&self, key: &[u8]) -> impl Iterator<Item = MirroredSecret> + use<> {
        let latest = self.secret(key);
        let earlier = latest.as_ref().and_then(|latest| {
            let complete = self.shared.complete.lock();
            Some(MirroredSecret {
                revealed: Arc::clone(complete.as_ref()?.secrets.revealed.get(key)?),
                is_newest: false,
                age: latest.age,
            })
        });
        // The key may have been destroyed and written again.
        let created = self.read().get(key).map(|entry| entry.created);
        let versions = latest.into_iter().chain(earlier);
        versions.filter(move |version| Some(version.entry().created) == created)
    }
}

impl Shared {
    pub(super) fn record_if_complete(&self, state: MirrorSnapshot) {
        if !state.is_complete() {
            return;
        }
        let mut complete = self.complete.lock();
        let known = complete.as_ref().map(|known| known.view.content_id());
        if known <= Some(state.view.content_id()) {
            *complete = Some(state);
        }
    }
}
