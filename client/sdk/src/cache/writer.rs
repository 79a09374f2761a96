//! The task that writes the cache.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::future::BoxFuture;
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior},
};

use super::{Cache, CacheError, CachedState, Claim, REVIEW_INTERVAL, SavedState, denial::Denial};
use crate::{Client, Mirror};

/// The state of the cache on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheStatus {
    /// The revision that this process last wrote to the cache; 0 if it has written none.
    pub revision: u64,
    /// Why the cache cannot be written.
    pub problem: Option<String>,
    /// Why the existing cache was rejected at startup; `None` once that cache has been replaced.
    pub refused: Option<String>,
}

/// Passes states to a [`CacheWriter`].
#[derive(Clone, Default)]
pub(crate) struct CacheQueue {
    pub(crate) requests: watch::Sender<Option<SavedState>>,
    pub(crate) status: Arc<watch::Sender<CacheStatus>>,
    /// The cache, if another process had it at the start.
    pub(crate) contested: Option<Arc<Cache>>,
    /// Takes the states instead, if the cache is that of an embedded replica.
    pub(crate) claim: Option<Arc<Claim>>,
}

impl CacheQueue {
    pub(crate) fn of_replica(claim: Claim) -> Self {
        Self {
            status: Arc::clone(&claim.status),
            claim: Some(Arc::new(claim)),
            ..Self::default()
        }
    }

    /// Completes the saves to the cache of a replica, which a restart needs once the replica's own state does not work.
    pub(crate) async fn flush(&self) {
        if let Some(claim) = &self.claim {
            claim.flush().await;
        }
    }

    /// Writes a state before a service uses it, so that a restart cannot return to an older one. A disk that fails or
    /// hangs does not keep the state from the service.
    pub(crate) async fn save(&self, request: SavedState) {
        if let Some(claim) = &self.claim {
            return claim.keep(request);
        }
        let revision = request.view.revision();
        let mut status = self.status.subscribe();
        // Without a cache, there is no receiver.
        if self.requests.send(Some(request)).is_ok() {
            let saved = async {
                let past = self.past_problem().await;
                let has_failed =
                    |status: &CacheStatus| status.problem.is_some() && status.problem != past;
                drop(
                    status
                        .wait_for(|status| status.revision == revision || has_failed(status))
                        .await,
                );
            };
            drop(tokio::time::timeout(SAVE_TIMEOUT, saved).await);
        }
    }

    /// The writer's report that the cache is in use, if the other process has ended since.
    async fn past_problem(&self) -> Option<String> {
        let status = self.status.borrow().clone();
        let problem = status.problem.filter(|_| status.revision == 0)?;
        let locked = self.contested.as_ref()?.blocking(Cache::lock_if_free).await;
        locked.is_ok().then_some(problem)
    }
}

/// Writes accepted states, and records until when they were current.
pub(crate) struct CacheWriter {
    pub(crate) cache: Arc<Cache>,
    pub(crate) client: Client,
    pub(crate) mirror: Mirror,
    pub(crate) requests: watch::Receiver<Option<SavedState>>,
    /// The serial number of the latest file.
    pub(crate) serial: u64,
    pub(crate) status: Arc<watch::Sender<CacheStatus>>,
    /// The identities that may sign emergency overrides.
    pub(crate) administrators: watch::Receiver<Option<Arc<[String]>>>,
}

/// The latest file, if this process wrote it. An earlier file may have been rejected and must not
/// be marked as current.
struct WrittenFile {
    /// [`crate::MirrorView::content_id`] of its content.
    content: (u64, u64),
    /// The revision in its mark.
    revision: u64,
    /// The confirmation time in its mark.
    confirmed_at: SystemTime,
    /// The endpoints in its header.
    endpoints: Vec<String>,
}

/// The file that another process has left while this one was running.
struct InheritedFile {
    revision: u64,
    taken_at: Instant,
}

impl CacheWriter {
    pub(crate) fn run(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut denial = Denial::at_start(&self.cache);
            let inherited = self.take_over(&mut denial).await;
            let mut ticks = tokio::time::interval(CHECK_INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            let mut written = None;
            let mut is_due = false;
            let mut review_at = Instant::now() + REVIEW_INTERVAL;
            loop {
                tokio::select! {
                    biased;
                    changed = self.requests.changed() => match changed {
                        Ok(()) => is_due = true,
                        Err(_) => return,
                    },
                    Ok(()) = self.administrators.changed() => is_due = true,
                    _ = ticks.tick() => {}
                }
                // Also save new endpoints, so that they are known after a restart.
                is_due |= written
                    .as_ref()
                    .is_some_and(|written: &WrittenFile| written.endpoints != self.endpoints());
                let noted = denial.follow(&self.cache, &self.mirror).await;
                let followed = self.cache.follow_key(&self.client).await;
                // A failure may have left the two files with different keys.
                is_due |= followed.is_err();
                let is_behind = written.is_none()
                    && inherited.as_ref().is_some_and(|file| self.is_behind(file));
                let saves = is_due && !is_behind;
                let needs_review = Instant::now() >= review_at;
                if saves || needs_review {
                    review_at = Instant::now() + REVIEW_INTERVAL;
                }
                let done = match (saves, &mut written) {
                    (true, _) => self.save(&mut written).await,
                    (false, Some(written)) => self.mark(written).await,
                    (false, None) => Ok(()),
                };
                let reviewed = if needs_review && !saves {
                    self.review(written.as_ref()).await
                } else {
                    Ok(())
                };
                is_due &= is_behind || done.is_err();
                self.report(done.and(reviewed).and(noted).and(followed));
            }
        })
    }

    /// While newer states are rejected or incomplete, removes from the file what the cluster has withdrawn.
    async fn review(&self, written: Option<&WrittenFile>) -> Result<(), CacheError> {
        let is_newest =
            written.is_some_and(|written| written.content == self.mirror.read().content_id());
        if is_newest || !self.mirror.has_quorum() || !self.mirror.is_allowed() {
            return Ok(());
        }
        self.cache
            .review(&self.client, std::slice::from_ref(&self.mirror))
            .await
    }

    /// Waits until no other process has the cache. Returns what that process has left.
    async fn take_over(&mut self, denial: &mut Denial) -> Option<InheritedFile> {
        if !self.cache.is_in_use() {
            return None;
        }
        loop {
            let noted = denial.follow(&self.cache, &self.mirror).await;
            match self.cache.take_over(&self.client).await {
                Ok(left) => {
                    self.serial = self.cache.newest();
                    return left.map(|left| InheritedFile {
                        revision: left.view.revision(),
                        taken_at: Instant::now(),
                    });
                }
                Err(error) => self.report(noted.and(Err(error))),
            }
            tokio::time::sleep(TAKEOVER_INTERVAL).await;
        }
    }

    /// Whether the requested state may be older than the file. It is not if the cluster has confirmed it since the takeover,
    /// even with a lower revision, as after an accepted revert.
    fn is_behind(&self, file: &InheritedFile) -> bool {
        let is_confirmed = file.taken_at.elapsed() > self.mirror.age();
        let current = self.mirror.read().content_id();
        self.requests.borrow().as_ref().is_none_or(|request| {
            let is_current = is_confirmed && request.view.content_id() == current;
            request.view.revision() < file.revision && !is_current
        })
    }

    fn report(&self, result: Result<(), CacheError>) {
        let problem = result.err().map(|error| error.to_string());
        self.status.send_if_modified(|status| {
            let is_new = status.problem != problem;
            if let Some(problem) = problem.as_ref().filter(|_| is_new) {
                tracing::warn!(problem, "the cache cannot be written");
            }
            status.problem = problem;
            is_new
        });
    }

    async fn save(&mut self, written: &mut Option<WrittenFile>) -> Result<(), CacheError> {
        let Some(save_request) = self.requests.borrow_and_update().clone() else {
            return Ok(());
        };
        let administrators = self
            .administrators
            .borrow()
            .as_deref()
            .unwrap_or_default()
            .to_vec();
        let (serial, revision) = (self.serial + 1, save_request.view.revision());
        let content = save_request.view.content_id();
        // If an older state was current at some time, so was this one, which replaced it.
        let before = match written {
            None if save_request.confirmed_at.is_none() => {
                self.cache
                    .blocking(|cache| Ok(cache.confirmed_at()))
                    .await?
            }
            _ => written.as_ref().map(|written| written.confirmed_at),
        };
        let confirmed_at = save_request.confirmed_at.max(before);
        let confirmed_at = confirmed_at.unwrap_or(SystemTime::UNIX_EPOCH);
        let confirmed_at = confirmed_at.min(SystemTime::now());
        let saved = CachedState {
            confirmed_at,
            endpoints: self.endpoints(),
            administrators,
            ..save_request.to_cached(serial)
        };
        let endpoints = saved.endpoints.clone();
        self.cache.blocking(move |cache| cache.save(&saved)).await?;
        // Only after the file was written: a mark that is ahead of the file would invalidate it.
        self.serial = serial;
        *written = Some(WrittenFile {
            content,
            revision,
            confirmed_at,
            endpoints,
        });
        self.status.send_modify(|status| {
            status.revision = revision;
            status.refused = None;
        });
        Ok(())
    }

    /// Updates the mark if the file's content was current more recently than recorded.
    async fn mark(&self, written: &mut WrittenFile) -> Result<(), CacheError> {
        let now = self.mirror.snapshot();
        let is_same = now.view.content_id() == written.content;
        if !is_same {
            // The cluster has a newer state that was rejected or is incomplete.
            return Ok(());
        }
        let (serial, revision) = (self.serial, now.view.revision());
        let at = now.confirmed_at.unwrap_or(written.confirmed_at);
        let gained = at.duration_since(written.confirmed_at).unwrap_or_default();
        // The recorded time is in the future, since the clock was ahead. Left as it is, it would
        // later make the state look newer than it is.
        let is_ahead = written.confirmed_at > SystemTime::now();
        if !is_ahead && gained < CHECK_INTERVAL / 2 && revision <= written.revision {
            return Ok(());
        }
        self.cache
            .blocking(move |cache| cache.set_mark(serial, revision, at))
            .await?;
        written.revision = revision;
        written.confirmed_at = at;
        Ok(())
    }

    /// The endpoints in a stable order.
    fn endpoints(&self) -> Vec<String> {
        let mut endpoints = self.client.endpoints();
        endpoints.sort_unstable();
        endpoints
    }
}

/// Interval of the checks for new endpoints, a new key and an outdated mark.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of the attempts to lock a cache that is in use.
const TAKEOVER_INTERVAL: Duration = Duration::from_millis(250);
/// Enough for the four syncs of a save on the slowest supported disk.
pub(super) const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
