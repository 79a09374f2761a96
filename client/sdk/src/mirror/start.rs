//! Creating a mirror, from the cluster's state or from a saved one.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use holdfast_proto::{KeyRange, v1};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep, sleep_until},
};

use super::{
    Mirror, MirrorView, Refusal, Secrets, Shared, Task, follower::Follower,
    secret_fetcher::SecretFetcher,
};
use crate::{
    Client, KeyPrefix, MirrorOptions, MirrorReveal, ReadError, Reason, WatchError, WatchOptions,
    client::earlier_mirrors::EarlierMirrors,
};

/// A saved state, with which a mirror begins before a server has answered.
#[derive(Clone, Copy)]
pub(crate) struct InitialState<'a> {
    pub(crate) view: &'a MirrorView,
    pub(crate) secrets: &'a Secrets,
    /// Upper bound of the time since it was current.
    pub(crate) age: Duration,
    /// A later state, with those of its secrets that had arrived.
    pub(crate) newer: Option<(&'a MirrorView, &'a Secrets)>,
}

impl Client {
    /// Copies every key that starts with `prefix` into memory, and keeps the copy up to date.
    ///
    /// Returns when the mirror includes every write acknowledged before the call. Without a majority, it returns the
    /// state of one node after two seconds, and [`Mirror::is_confirmed`] is false. That state is never older than what an
    /// earlier mirror of this client had for the prefix.
    ///
    /// # Errors
    ///
    /// * [`ReadError::Unreachable`] if no node delivers such a state within the client's timeout.
    /// * [`ReadError::Denied`] if the access policy does not allow reading the prefix.
    /// * [`ReadError::Unauthorized`] if the client and the servers do not trust each other.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mirror = client.mirror("shop/").await?;
    /// if let Some(greeting) = mirror.get("shop/greeting") {
    ///     println!("{:?}, at most {:?} old", greeting.entry.value, greeting.age);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn mirror(&self, prefix: impl Into<KeyPrefix>) -> Result<Mirror, ReadError> {
        self.mirror_with(prefix, MirrorOptions::default()).await
    }

    /// Creates a [mirror](Client::mirror) of a prefix that also reveals secrets, or checks its age at another interval.
    ///
    /// With [`MirrorOptions::reveal`], the call returns when every secret under the prefix was revealed.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`Client::mirror`]. If a secret cannot be revealed, it returns the error of that reveal,
    /// such as [`ReadError::Denied`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::mirror::{MirrorOptions, MirrorReveal};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let options = MirrorOptions {
    ///     reveal: Some(MirrorReveal { reason: "the shop starts".into() }),
    ///     ..MirrorOptions::default()
    /// };
    /// let mirror = client.mirror_with("shop/", options).await?;
    /// let token = mirror.secret("shop/api_token").ok_or("the token is missing")?;
    /// let token: &str = token.secret().text()?;
    /// # Ok(()) }
    /// ```
    pub async fn mirror_with(
        &self,
        prefix: impl Into<KeyPrefix>,
        options: MirrorOptions,
    ) -> Result<Mirror, ReadError> {
        let prefix = prefix.into().0;
        self.mirror_within(prefix, options, self.timeout(), None)
            .await
    }

    /// The same with a time limit for the first state, which must continue the history that was `seen`.
    pub(crate) fn mirror_within(
        &self,
        prefix: Bytes,
        options: MirrorOptions,
        wait: Duration,
        seen: Option<v1::WatchSeen>,
    ) -> BoxFuture<'_, Result<Mirror, ReadError>> {
        Box::pin(async move {
            let earlier = self.earlier_mirrors();
            let min_revision = earlier.min_revision(&prefix);
            let (mut mirror, problem) =
                self.start_mirror(prefix, &options, self.mirror_state(), seen);
            let current = async {
                tokio::select! {
                    current = mirror.until_current(problem, min_revision) => current,
                    () = mirror.until_quorum_is_missed(earlier, min_revision) => Ok(()),
                }
            };
            match tokio::time::timeout(wait, current).await {
                Ok(current) => current?,
                Err(_) if mirror.has_state(min_revision) => {}
                Err(_) => {
                    let last = if mirror.has_state(0) {
                        format!(
                            "no majority; one node has revision {}, but this client has seen {min_revision}",
                            mirror.revision()
                        )
                    } else {
                        self.nodes().unavailable_reason(mirror.shared.start)
                    };
                    return Err(ReadError::Unreachable { waited: wait, last });
                }
            }
            if let Some(opened) = mirror.reveal_secrets(self, options.reveal) {
                // Each reveal has this client's timeout. The result is lost only if the runtime shuts
                // down.
                opened.await.unwrap_or(Ok(()))?;
            }
            Ok(mirror)
        })
    }

    /// Creates a mirror from a saved state, without waiting for a server. The cluster must continue the history that was
    /// `seen`. `problem`: what a server has just said.
    pub(crate) fn mirror_from(
        &self,
        prefix: impl Into<Bytes>,
        options: MirrorOptions,
        saved: InitialState<'_>,
        seen: Option<v1::WatchSeen>,
        problem: Option<WatchError>,
    ) -> Mirror {
        let initial = Shared {
            initial_age: Some(saved.age),
            ..self.mirror_state()
        };
        initial.view.store(Arc::new(saved.view.clone()));
        initial.secrets.store(Arc::new(saved.secrets.clone()));
        if self.skips_refused_secrets {
            let secrets = initial.snapshot(options.reveal.is_some()).secrets;
            let missing = secrets.missing(saved.view).cloned();
            let refused = missing.map(|entry| (entry.key.clone(), Refusal::not_cached(entry)));
            initial.refused.store(Arc::new(refused.collect()));
        }
        *initial.complete.lock() = Some(initial.snapshot(options.reveal.is_some()));
        if let Some((newer_view, newer_secrets)) = saved.newer {
            let mut secrets = saved.secrets.clone();
            secrets.extend(newer_secrets.clone());
            initial.view.store(Arc::new(newer_view.clone()));
            initial.secrets.store(Arc::new(secrets));
        }
        initial.problem.send_replace(problem.map(Arc::new));
        let (mut mirror, _) = self.start_mirror(prefix, &options, initial, seen);
        drop(mirror.reveal_secrets(self, options.reveal));
        mirror
    }

    fn mirror_state(&self) -> Shared {
        let mut shared = Shared::new();
        if let Some(needs_secret) = &self.needs_secret {
            shared.needs_secret = Arc::clone(needs_secret);
        }
        shared
    }

    fn start_mirror(
        &self,
        prefix: impl Into<Bytes>,
        options: &MirrorOptions,
        shared: Shared,
        seen: Option<v1::WatchSeen>,
    ) -> (Mirror, watch::Receiver<Option<Arc<WatchError>>>) {
        let shared = Arc::new(shared);
        let check = options.check.max(MIN_CHECK_INTERVAL);
        let watch = WatchOptions {
            snapshot: true,
            progress: check,
            ..WatchOptions::default()
        };
        let prefix = prefix.into();
        let follower = Follower::new(
            self.with_timeout(self.timeout().min(check * 2)),
            prefix.clone(),
            self.watch(KeyRange::prefix(prefix), watch)
                .having_seen(seen),
            Arc::clone(&shared),
        );
        let problem = shared.problem.subscribe();
        let mirror = Mirror {
            follower: Arc::new(Task::spawn(&shared, follower.run(check))),
            _secret_fetcher: None,
            shared,
        };
        (mirror, problem)
    }
}

impl Mirror {
    /// Waits until the mirror includes every acknowledged write, or has the copy of an agent without servers.
    async fn until_current(
        &self,
        mut problem: watch::Receiver<Option<Arc<WatchError>>>,
        min_revision: u64,
    ) -> Result<(), ReadError> {
        let mut reached = self.shared.reached.subscribe();
        let is_confirmed = || self.is_confirmed() && self.age() != Duration::MAX;
        let has_copy = || self.is_from_agent() && self.has_state(min_revision);
        while !is_confirmed() && !has_copy() {
            tokio::select! {
                _ = reached.changed() => {}
                _ = problem.changed() => {
                    let problem = problem.borrow_and_update().clone();
                    if let (Some(problem), 0) = (problem, self.revision()) {
                        return Err(refused(&problem));
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns if a node has sent its state, and no quorum responds in time.
    async fn until_quorum_is_missed(&self, earlier: &EarlierMirrors, min_revision: u64) {
        let deadline = Instant::now() + earlier.quorum_timeout();
        let mut reached = self.shared.reached.subscribe();
        // The mirror owns the sender.
        drop(reached.wait_for(|_| self.has_state(min_revision)).await);
        sleep(CONFIRMATION_DELAY).await;
        if !earlier.is_quorum_absent() {
            sleep_until(deadline).await;
        }
        if self.shared.has_quorum.load(Ordering::Acquire) {
            // The node lags, and the mirror will catch up at another one.
            return std::future::pending().await;
        }
        earlier.record_no_quorum();
        tracing::warn!(
            revision = self.revision(),
            "no quorum responds; starting with the unconfirmed state of one node"
        );
    }

    /// Whether it has received a snapshot, and is at least at this revision.
    fn has_state(&self, min_revision: u64) -> bool {
        let view = self.read();
        view.resets > 0 && view.revision >= min_revision
    }

    /// Starts to reveal secrets if requested. The receiver gets the result for the initial state.
    fn reveal_secrets(
        &mut self,
        client: &Client,
        reveal: Option<MirrorReveal>,
    ) -> Option<oneshot::Receiver<Result<(), ReadError>>> {
        let fetcher = SecretFetcher::new(client.clone(), reveal?, Arc::clone(&self.shared));
        let (first, opened) = oneshot::channel();
        self._secret_fetcher = Some(Arc::new(Task::spawn(&self.shared, fetcher.run(first))));
        Some(opened)
    }
}

/// Why a mirror has no initial state.
fn refused(problem: &WatchError) -> ReadError {
    match problem {
        WatchError::Denied { message } => ReadError::Denied {
            message: message.clone(),
        },
        WatchError::Unauthorized { message } => ReadError::Unauthorized {
            message: message.clone(),
        },
        WatchError::Refused { reason, message }
            if *reason == Reason::Reverted || crate::transport::carrier::has_ended(reason) =>
        {
            ReadError::Refused {
                reason: reason.clone(),
                message: message.clone(),
            }
        }
        other => ReadError::Unauthorized {
            message: other.to_string(),
        },
    }
}

const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How much later than a state its confirmation may arrive.
const CONFIRMATION_DELAY: Duration = Duration::from_millis(100);
