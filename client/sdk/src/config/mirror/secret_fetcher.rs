//! The task that reveals the secrets of a mirror and removes deleted ones.
//!
//! Invariants:
//! 1. Each version is revealed once, by its revision, even if the mirror has newer entries by then.
//! 2. Secrets that no longer exist are removed before others are revealed.

use std::{sync::Arc, time::Duration};

use futures::StreamExt as _;
use holdfast_proto::Key;
use imbl::OrdMap;
use tokio::sync::oneshot;

use super::{MirrorView, RevealProblem, Shared, rights};
use crate::{Client, Entry, MirrorReveal, ReadError, Reason, RevealOptions, Secret};

/// A revealed secret.
#[derive(Debug)]
pub(crate) struct RevealedSecret {
    /// The version that was revealed.
    pub(crate) entry: Arc<Entry>,
    pub(crate) secret: Secret,
}

/// The revealed secrets by key.
pub(crate) type Secrets = OrdMap<Key, Arc<RevealedSecret>>;

/// Reveals the secrets of a mirror.
pub(super) struct SecretFetcher {
    client: Client,
    reveal: MirrorReveal,
    shared: Arc<Shared>,
}

impl SecretFetcher {
    pub(super) fn new(client: Client, reveal: MirrorReveal, shared: Arc<Shared>) -> Self {
        Self {
            client,
            reveal,
            shared,
        }
    }

    /// Follows the mirror's changes and its rights. `first` receives the result for the initial state.
    pub(super) async fn run(self, first: oneshot::Sender<Result<(), ReadError>>) {
        tokio::select! {
            () = self.follow(first) => {}
            () = rights::follow(&self.client, &self.shared) => {}
        }
    }

    async fn follow(&self, first: oneshot::Sender<Result<(), ReadError>>) {
        let mut first = Some(first);
        let mut changed = self.shared.changed.subscribe();
        loop {
            changed.mark_unchanged();
            let view = self.shared.view.load_full();
            let opened = self.update(&view).await;
            let problem = opened.as_ref().err().map(|error| RevealProblem {
                text: error.to_string(),
                is_denied: matches!(
                    error,
                    ReadError::Denied { .. } | ReadError::Unauthorized { .. }
                ),
            });
            if let Some(problem) = &problem {
                tracing::warn!(problem = problem.text, "the mirror cannot reveal a secret");
            }
            let again = problem.is_some();
            *self.shared.reveal_problem.lock() = problem;
            self.shared.secrets_checked.send_replace(());
            if let Some(first) = first.take() {
                // If the receiver is gone, the mirror's `problem` has the error.
                let _ = first.send(opened);
            }
            let next = changed.changed();
            let ended = match again {
                true => tokio::time::timeout(RETRY_DELAY, next)
                    .await
                    .unwrap_or(Ok(())),
                false => next.await,
            };
            if ended.is_err() {
                return;
            }
        }
    }

    /// Removes and reveals secrets until they match the view. Continues after a failure and returns
    /// the first one.
    async fn update(&self, view: &MirrorView) -> Result<(), ReadError> {
        self.remove_deleted(view);
        let revealed = self.shared.secrets.load_full();
        let missing: Vec<Arc<Entry>> = view
            .iter()
            .filter(|entry| self.is_needed(entry) && !contains_version(&revealed, entry))
            .cloned()
            .collect();
        let mut opening = futures::stream::iter(missing)
            .map(|entry| self.open(entry))
            .buffer_unordered(MAX_CONCURRENT);
        let mut failed = Ok(());
        while let Some(opened) = opening.next().await {
            match opened {
                Ok(revealed) => {
                    let mut secrets = Secrets::clone(&self.shared.secrets.load());
                    secrets.insert(revealed.entry.key.clone(), Arc::new(revealed));
                    self.shared.secrets.store(Arc::new(secrets));
                }
                Err(error) if failed.is_ok() => failed = Err(error),
                Err(_) => {}
            }
        }
        failed
    }

    fn is_needed(&self, entry: &Entry) -> bool {
        entry.is_secret() && (self.client.needs_secret)(&entry.key)
    }

    async fn open(&self, entry: Arc<Entry>) -> Result<RevealedSecret, ReadError> {
        let options = RevealOptions {
            revision: Some(entry.modified),
            reason: self.reveal.reason.clone(),
            ..RevealOptions::default()
        };
        let secrets = self.client.secrets();
        let revealed = secrets.reveal_with(entry.key.clone(), options).await?;
        if !revealed.entry.is_same_version(&entry) {
            return Err(ReadError::Refused {
                reason: Reason::Reverted,
                message: format!(
                    "the cluster no longer has this version of {}; see `kvctl status`",
                    entry.key
                ),
            });
        }
        Ok(RevealedSecret {
            entry,
            secret: revealed.secret,
        })
    }

    /// Removes secrets that no longer exist. They are wiped when the last reader drops them.
    fn remove_deleted(&self, view: &MirrorView) {
        let revealed = self.shared.secrets.load_full();
        let deleted = |key: &&Key| {
            !view
                .get(key.as_bytes())
                .is_some_and(|entry| self.is_needed(entry))
        };
        let deleted: Vec<&Key> = revealed.keys().filter(deleted).collect();
        if deleted.is_empty() {
            return;
        }
        let mut secrets = Secrets::clone(&revealed);
        for key in deleted {
            secrets.remove(key);
        }
        self.shared.secrets.store(Arc::new(secrets));
    }
}

/// Whether this version was revealed.
fn contains_version(revealed: &Secrets, entry: &Entry) -> bool {
    revealed
        .get(&entry.key)
        .is_some_and(|revealed| revealed.entry.is_same_version(entry))
}

const MAX_CONCURRENT: usize = 8;
const RETRY_DELAY: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use holdfast_proto::v1;
    use tonic::transport::Endpoint;

    use super::*;
    use crate::{
        ClientOptions, Mirror,
        config::mirror::{Secrets, Task},
    };

    fn entry(value: v1::value::Kind) -> Arc<Entry> {
        let wire = v1::Entry {
            key: "s/a".into(),
            value: Some(v1::Value { kind: Some(value) }),
            modified: 3,
            ..v1::Entry::default()
        };
        Arc::new(Entry::from_wire(wire).unwrap())
    }

    fn view(entry: &Arc<Entry>) -> MirrorView {
        MirrorView {
            entries: OrdMap::unit(entry.key.clone(), Arc::clone(entry)),
            revision: 3,
            changed: 3,
            resets: 0,
        }
    }

    /// Readers see only secrets that the view contains, and others are dropped.
    #[tokio::test]
    async fn deleted_secrets_are_unreadable_and_dropped() {
        let shared = Arc::new(Shared::new());
        let sealed = entry(v1::value::Kind::Sealed(v1::Sealed {
            payload: Bytes::new(),
        }));
        let revealed = Arc::new(RevealedSecret {
            entry: Arc::clone(&sealed),
            secret: Secret::from(b"hunter2".to_vec()),
        });
        let watched = Arc::downgrade(&revealed);
        let secrets = Secrets::unit(sealed.key.clone(), revealed);
        shared.secrets.store(Arc::new(secrets));
        shared.view.store(Arc::new(view(&sealed)));
        let mirror = Mirror {
            shared: Arc::clone(&shared),
            _follower: Arc::new(Task(tokio::spawn(async {}).abort_handle())),
            _secret_fetcher: None,
        };
        let read = || mirror.secret("s/a").map(|revealed| revealed.is_newest);
        assert_eq!(read(), Some(true));

        let plain = view(&entry(v1::value::Kind::Text("plain".to_owned())));
        shared.view.store(Arc::new(plain.clone()));
        assert_eq!(
            read(),
            None,
            "it is still in memory, but must not be readable"
        );
        assert!(watched.upgrade().is_some());
        let channel = Endpoint::from_static("http://127.0.0.1:1").connect_lazy();
        let client = Client::from_channels(vec![channel], "none", ClientOptions::default());
        let fetcher = SecretFetcher::new(client.unwrap(), MirrorReveal::default(), shared);
        fetcher.update(&plain).await.unwrap();
        assert!(watched.upgrade().is_none(), "it was not dropped");
    }
}
