//! The last state that worked, which a client keeps beside the newest one.
//!
//! Typed configurations and the agent's sets, certificates and commands use it alike. Each tells a [`Trial`] how its service
//! does, keeps a state that has passed, and builds from that state while the newest one fails.
//!
//! Invariants:
//! 1. The state is on disk only as an encrypted [cache](super). A disk that fails leaves it in memory.
//! 2. It is [reviewed](SavedState::review) before each use, and regularly.

mod trial;

use std::{path::PathBuf, sync::Arc};

use tokio::time::Instant;

pub use self::trial::Trial;
use crate::{
    Client, Mirror,
    cache::{Cache, CacheError, CacheLocation, REVIEW_INTERVAL, Review, SavedState},
};

/// The last good state of one configuration, set or command.
pub struct LastGood {
    client: Client,
    pub(crate) cache: Option<Arc<Cache>>,
    state: Option<SavedState>,
    /// Of the newest file.
    serial: u64,
    pub(crate) is_saved: bool,
    /// Whether the state has lost a secret since it was kept.
    is_reduced: bool,
    review_at: Instant,
    /// The last failure that was logged. The cache beside it fails too, and that is reported.
    problem: Option<String>,
}

impl LastGood {
    /// One that ends with the process.
    pub fn in_memory(client: &Client) -> Self {
        Self {
            client: client.clone(),
            cache: None,
            state: None,
            serial: 0,
            is_saved: true,
            is_reduced: false,
            review_at: Instant::now(),
            problem: None,
        }
    }

    /// Loads the state with this name from a folder of caches.
    pub async fn open(client: &Client, folder: PathBuf, name: &str) -> Self {
        let location = CacheLocation { folder, key: None };
        Self::load(client, location.open(client, &cache_name(name)).await).await
    }

    /// The same for a file that another process may still have. [`Self::maintain`] takes it over.
    pub(crate) async fn open_shared(client: &Client, location: &CacheLocation, name: &str) -> Self {
        let name = cache_name(name);
        let cache = location.open_shared(client, client.cluster_name(), &name);
        Self::load(client, cache.await).await
    }

    pub(crate) async fn load(client: &Client, cache: Result<Cache, CacheError>) -> Self {
        let mut this = Self::in_memory(client);
        match cache {
            Ok(cache) => {
                let cache = Arc::new(cache);
                let cached = cache.load_with_endpoints(client).await;
                this.state = cached.ok().as_ref().map(SavedState::of_cached);
                this.serial = cache.newest();
                this.cache = Some(cache);
            }
            Err(error) => this.note_problem(Some(error.to_string())),
        }
        this
    }

    /// The revision of the state; 0: there is none.
    pub fn revision(&self) -> u64 {
        self.state.as_ref().map_or(0, SavedState::revision)
    }

    /// Whether there is a state, and it has lost nothing.
    pub fn is_intact(&self) -> bool {
        self.state.is_some() && !self.is_reduced
    }

    /// Replaces the state with one that has worked.
    pub async fn keep(&mut self, state: SavedState) {
        self.is_saved &= self
            .state
            .as_ref()
            .is_some_and(|kept| kept.has_same_content(&state));
        (self.state, self.is_reduced) = (Some(state), false);
        self.save().await;
    }

    /// Forgets the state. Also deletes a file that could not be loaded, since it may contain secrets.
    pub async fn discard(&mut self) {
        (self.state, self.is_saved) = (None, false);
        self.save().await;
    }

    /// The state, without what the cluster has withdrawn. `mirrors` follow its keys.
    pub async fn state(&mut self, mirrors: &[Mirror]) -> Option<SavedState> {
        match self.state.as_ref()?.review(&self.client, mirrors).await {
            Review::Unchanged => {}
            Review::Reduced(state) => {
                self.keep(state).await;
                self.is_reduced = true;
            }
            Review::Void => {
                tracing::warn!(
                    "discarding the last good state, whose keys are denied or whose certificate is revoked"
                );
                self.discard().await;
            }
        }
        self.review_at = Instant::now() + REVIEW_INTERVAL;
        self.state.clone()
    }

    /// Follows withdrawals and the client's key, and repeats a failed write. Call it every [`Trial::TICK`].
    pub async fn maintain(&mut self, mirrors: &[Mirror]) {
        if Instant::now() >= self.review_at {
            self.state(mirrors).await;
        }
        self.maintain_file().await;
    }

    /// The state as it was kept, for a caller that reviews it by itself.
    pub(crate) fn unreviewed(&self) -> Option<&SavedState> {
        self.state.as_ref()
    }

    /// [`Self::maintain`] without the review.
    pub(crate) async fn maintain_file(&mut self) {
        let Some(cache) = self.cache.clone() else {
            return;
        };
        if cache.is_in_use() && self.take_over(&cache).await.is_err() {
            return;
        }
        self.is_saved &= cache.follow_key(&self.client).await.is_ok();
        self.save().await;
    }

    /// Continues with what the other process has left, unless this one has discarded its state or kept one that is as new.
    async fn take_over(&mut self, cache: &Arc<Cache>) -> Result<(), CacheError> {
        let left = cache.take_over(&self.client).await?;
        self.serial = cache.newest();
        let revision = left.as_ref().map_or(0, |left| left.view.revision());
        let is_behind = self.state.is_some() && self.revision() < revision;
        if self.is_saved || is_behind {
            self.state = left.as_ref().map(SavedState::of_cached);
            self.is_saved = true;
            self.is_reduced = false;
        }
        Ok(())
    }

    async fn save(&mut self) {
        let Some(cache) = self.cache.clone().filter(|_| !self.is_saved) else {
            return;
        };
        self.serial += 1;
        let saved = match self
            .state
            .as_ref()
            .map(|state| state.to_cached(self.serial))
        {
            Some(cached) => cache.blocking(move |cache| cache.save(&cached)).await,
            None => cache.blocking(Cache::discard).await,
        };
        self.is_saved = saved.is_ok();
        self.note_problem(saved.err().map(|error| error.to_string()));
    }

    fn note_problem(&mut self, problem: Option<String>) {
        if problem.is_some() && problem != self.problem {
            tracing::warn!(problem, "the last good state is kept in memory only");
        }
        self.problem = problem;
    }
}

pub(crate) fn cache_name(name: &str) -> String {
    format!("{name}\0last good")
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tonic::transport::Endpoint;

    use super::*;
    use crate::Secret;

    #[tokio::test]
    async fn a_takeover_keeps_the_newer_of_both_good_states() {
        let unused = Endpoint::from_static("http://127.0.0.1:1").connect_lazy();
        let client = Client::from_channel(unused, "test");
        // 0: the process keeps no state.
        let check = async |revisions: [u64; 2]| {
            let folder = tempfile::tempdir().unwrap();
            let location = CacheLocation {
                folder: folder.path().to_owned(),
                key: Some(Secret::new([7; 32])),
            };
            let open = || LastGood::open_shared(&client, &location, "shop/");
            let mut both = [open().await, open().await];
            for (process, revision) in both.iter_mut().zip(revisions) {
                if revision > 0 {
                    process
                        .keep(SavedState::new(revision, &[], [].iter()))
                        .await;
                }
            }
            let [old, mut new] = both;
            drop(old);
            // A child process of another test has a copy of the lock until its `exec`.
            let deadline = Instant::now() + Trial::START_TIMEOUT;
            while new.cache.as_ref().unwrap().is_in_use() && Instant::now() < deadline {
                new.maintain(&[]).await;
            }
            let newer = revisions[0].max(revisions[1]);
            assert_eq!(new.revision(), newer, "{revisions:?}");
            drop(new);
            assert_eq!(open().await.revision(), newer, "{revisions:?}");
        };
        let pairs = (0..3).flat_map(|old| (0..3).map(move |new| [old, new]));
        join_all(pairs.map(check)).await;
    }
}
