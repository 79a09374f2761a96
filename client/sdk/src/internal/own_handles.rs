//! The handles that a node keeps for itself, so that its member follows its keys also while the program has none open.
//!
//! They do what any handle does: they report, keep new versions, delete retired ones, and tell the cluster of marked ones.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use holdfast_model::key_life::member::KeyUse;
use holdfast_proto::Backoff;
use tokio::task::JoinSet;

use crate::Client;

/// The handles of one node. They end when this is dropped.
pub struct OwnHandles {
    client: Client,
    open: BTreeMap<Wanted, JoinSet<()>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Wanted {
    key: KeyUse,
    /// A mark alone makes no holder, because the program may have opened the key without reports.
    reports: bool,
}

type Handle = Box<dyn Send>;

impl OwnHandles {
    /// `client` is that of the embedded replica.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            open: BTreeMap::new(),
        }
    }

    /// Keeps a handle for each use that the cluster knows of this member, and for each marked version. Ends all others.
    pub async fn keep(&mut self, reported: &BTreeSet<KeyUse>) {
        let marks = self.client.key_marks().lock().await;
        let marked = BTreeSet::from_iter(marks.keys().map(KeyUse::of_mark));
        drop(marks);
        let wanted = BTreeSet::from_iter(reported.union(&marked).map(|key| Wanted {
            key: key.clone(),
            reports: reported.contains(key),
        }));
        self.open.retain(|open, _| wanted.contains(open));
        for wanted in wanted {
            self.open.entry(wanted.clone()).or_insert_with(|| {
                let mut task = JoinSet::new();
                task.spawn(hold(self.client.clone(), wanted));
                task
            });
        }
        if let Some(caches) = self.client.replica_caches() {
            caches.holder_reports().drop_unused();
        }
    }

    /// Whether an open handle reports on the key with this prefix.
    pub fn reports_on(&self, prefix: &[u8]) -> bool {
        let caches = self.client.replica_caches();
        caches.is_some_and(|it| it.holder_reports().has_open(prefix))
    }

    /// Whether the program has given this name to a handle. Earlier releases have reported with it.
    pub fn has_instance(&self, instance: &str) -> bool {
        let caches = self.client.replica_caches();
        caches.is_some_and(|it| it.holder_reports().has_instance(instance))
    }
}

fn hold(client: Client, wanted: Wanted) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut pause = BACKOFF.pauses();
        loop {
            match open(&client, wanted.clone()).await {
                Ok(_handle) => std::future::pending::<()>().await,
                Err(why) => {
                    tracing::debug!(why, key = ?wanted.key, "the replica cannot follow a key")
                }
            }
            tokio::time::sleep(pause()).await;
        }
    })
}

async fn open(client: &Client, Wanted { key, reports }: Wanted) -> Result<Handle, String> {
    match key {
        KeyUse::Named(name) => {
            let mut loader = client.transit().key(name, REASON);
            if !reports {
                loader = loader.without_reports();
            }
            handle(loader.open().await)
        }
        #[cfg(feature = "envelopes")]
        KeyUse::Encrypts(name) => {
            let mut loader = client.certificates().live_encryptor(name);
            if !reports {
                loader = loader.without_reports();
            }
            handle(loader.open().await)
        }
        // It never marks a version.
        #[cfg(feature = "envelopes")]
        KeyUse::Decrypts(name) => {
            handle(client.certificates().decryptor(name, REASON).open().await)
        }
        #[cfg(not(feature = "envelopes"))]
        KeyUse::Encrypts(_) | KeyUse::Decrypts(_) => {
            Err("this program lacks the feature `envelopes`".to_owned())
        }
    }
}

fn handle<T: Send + 'static>(opened: Result<T, impl ToString>) -> Result<Handle, String> {
    match opened {
        Ok(handle) => Ok(Box::new(handle)),
        Err(error) => Err(error.to_string()),
    }
}

/// For the audit log.
const REASON: &str = "the replica follows the keys that it holds";
const BACKOFF: Backoff = Backoff::from_millis(1_000, 60_000);
