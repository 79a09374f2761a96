//! Mirrors of key prefixes, shared by all parts of the agent and cached on disk.
//!
//! The cache is encrypted and lets the agent start while all servers are down. Mirrors with and without secrets
//! have separate folders in the agent's state: `cache/revealed` and `cache/plain`. Last good states are in `cache/good`.

mod problems;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use holdfast_client::{
    CacheError, Client, Entry, FleetEntry, HistoryOptions, KeptMirror, KeptMirrorError, Key,
    Mirror, MirrorOptions, MirrorReveal, MirroredSecret, ReadError, StartPolicy,
    certificates::CertificateName,
    internal::{HeldKeys, LastGood, SavedState},
};
use holdfast_os::modes;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// The mirrors of this agent. Each is opened once and then shared.
pub(crate) struct MirrorPool {
    client: Client,
    /// Folder of the cache; `None` keeps mirrors in memory only.
    state: Option<PathBuf>,
    mirrors: Mutex<BTreeMap<MirrorKey, Arc<OnceCell<PooledMirror>>>>,
    /// Why the last attempt to open a prefix has failed.
    failures: Mutex<BTreeMap<String, String>>,
}

/// Identifies a mirror.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MirrorKey {
    prefix: String,
    /// Whether the mirror includes the plaintext of secrets.
    reveals: bool,
}

/// Number of open mirrors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MirrorCounts {
    /// With a current copy on disk.
    pub(crate) persisted: usize,
    /// Without one, because it is disabled or cannot be written.
    pub(crate) in_memory: usize,
}

enum PooledMirror {
    Persistent(KeptMirror),
    InMemory(Mirror),
}

impl MirrorPool {
    /// Caches mirrors in the agent's state folder.
    pub(crate) fn new(client: Client, state: &Path) -> Self {
        Self {
            state: Some(state.to_owned()),
            ..Self::in_memory(client)
        }
    }

    /// Neither reads nor writes a cache.
    pub(crate) fn in_memory(client: Client) -> Self {
        Self {
            client: client.skipping_refused_secrets(),
            state: None,
            mirrors: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the mirror of a prefix, including the plaintext of secrets if `reveals`. The first call opens it
    /// from a server or, if none responds quickly, from the cache. Fails if neither works; the next call tries
    /// again. Values that the cluster denies to this agent are not served from the cache.
    pub(crate) async fn mirror(&self, prefix: &str, reveals: bool) -> Result<Mirror, ReadError> {
        self.mirror_within(prefix, reveals, SERVER_TIMEOUT).await
    }

    /// The same, with the time that a server has before the cache is used.
    pub(super) async fn mirror_within(
        &self,
        prefix: &str,
        reveals: bool,
        wait: Duration,
    ) -> Result<Mirror, ReadError> {
        let mirror = self.shared(prefix, reveals, wait).await?;
        mirror.refusal().map_or(Ok(mirror), Err)
    }

    /// Like [`Self::mirror`], but it may lack secrets that are denied or destroyed.
    pub(crate) async fn partial_mirror(
        &self,
        prefix: &str,
        reveals: bool,
    ) -> Result<Mirror, ReadError> {
        self.shared(prefix, reveals, SERVER_TIMEOUT).await
    }

    async fn shared(
        &self,
        prefix: &str,
        reveals: bool,
        wait: Duration,
    ) -> Result<Mirror, ReadError> {
        let key = MirrorKey {
            prefix: prefix.to_owned(),
            reveals,
        };
        let cell = Arc::clone(self.mirrors.lock().entry(key.clone()).or_default());
        let opened = cell.get_or_try_init(|| self.open(&key, wait)).await;
        self.note_attempt(prefix, opened.as_ref().err());
        Ok(opened?.mirror().clone())
    }

    /// Loads the last good state of a set or a command.
    pub(crate) async fn last_good(&self, name: &str) -> LastGood {
        match &self.state {
            Some(state) => LastGood::open(&self.client, state.join("cache/good"), name).await,
            None => self.last_good_in_memory(),
        }
    }

    /// Deletes the cache with the secrets of a prefix whose mirror is not open.
    pub(crate) async fn discard_revealed(&self, prefix: &str) -> Result<(), CacheError> {
        match &self.state {
            Some(state) => {
                self.client
                    .kept_mirror(prefix, state.join(REVEALED))
                    .discard()
                    .await
            }
            None => Ok(()),
        }
    }

    /// Loads the versions of an encryption certificate that a set has had.
    pub(crate) async fn held_keys(&self, set: &str, certificate: &CertificateName) -> HeldKeys {
        let name = format!("{set}\0{certificate}");
        let folder = self.state.as_ref().map(|state| state.join("cache/keys"));
        HeldKeys::open(&self.client, folder, None, &name, &certificate.prefix()).await
    }

    pub(crate) fn last_good_in_memory(&self) -> LastGood {
        LastGood::in_memory(&self.client)
    }

    /// Reads prefixes from the cluster's history.
    pub(super) async fn state_at(
        &self,
        prefixes: &[String],
        reveals: bool,
        revision: u64,
    ) -> Result<SavedState, ReadError> {
        let client = self.client.with_timeout(SERVER_TIMEOUT);
        SavedState::read(&client, prefixes, revision, reveals.then_some(REASON)).await
    }

    /// See [`SavedState::kept_elsewhere`]. Without a cache, the caller has asked for current values only.
    pub(crate) async fn kept_elsewhere(
        &self,
        prefixes: &[String],
        reveals: bool,
        known: u64,
    ) -> Option<SavedState> {
        self.state.as_ref()?;
        SavedState::kept_elsewhere(&self.client, prefixes, known, reveals.then_some(REASON)).await
    }

    /// Whether the latest version of a key in the cluster is a deletion. A missing key alone is no proof: its access
    /// may be denied, or the cluster may be a new one.
    pub(crate) async fn is_deleted(&self, key: Key) -> Result<bool, ReadError> {
        let options = HistoryOptions {
            limit: 1,
            ..HistoryOptions::default()
        };
        let history = self.client.key_history(key, options).await?;
        Ok(history
            .versions
            .first()
            .is_some_and(|latest| latest.deleted))
    }

    /// What all agents report about the sets that are built from a prefix.
    pub(crate) async fn fleet(&self, prefix: &str) -> Result<Vec<FleetEntry>, ReadError> {
        let fleet = self.client.fleet().list(prefix.to_owned()).await?;
        Ok(fleet.entries)
    }

    /// Waits until every mirror is written to the cache or has failed to be.
    pub(crate) async fn until_persisted(&self) {
        for cell in self.cells() {
            if let Some(PooledMirror::Persistent(mirror)) = cell.get() {
                mirror.until_kept().await;
            }
        }
    }

    /// Counts the open mirrors.
    pub(crate) fn counts(&self) -> MirrorCounts {
        let mut counts = MirrorCounts::default();
        for cell in self.cells() {
            match cell.get() {
                Some(PooledMirror::Persistent(mirror)) if mirror.is_kept() => counts.persisted += 1,
                Some(_) => counts.in_memory += 1,
                None => {}
            }
        }
        counts
    }

    fn cells(&self) -> Vec<Arc<OnceCell<PooledMirror>>> {
        self.mirrors.lock().values().cloned().collect()
    }

    async fn open(&self, key: &MirrorKey, wait: Duration) -> Result<PooledMirror, ReadError> {
        let Some(state) = &self.state else {
            return self.open_in_memory(key).await;
        };
        let start = StartPolicy::ServerThenCache { wait };
        let opened = match self.open_persistent(key, state, start).await {
            // Without a cached copy, wait as long as a large transfer takes.
            Err(
                KeptMirrorError::Read(ReadError::Unreachable { .. })
                | KeptMirrorError::Offline { .. },
            ) => {
                let start = StartPolicy::ServerOnly;
                self.open_persistent(key, state, start).await
            }
            opened => opened,
        };
        match opened {
            Ok(mirror) => Ok(PooledMirror::Persistent(mirror)),
            Err(KeptMirrorError::Read(why) | KeptMirrorError::Offline { why, .. }) => Err(why),
            // Without a usable cache, the agent still works while servers respond.
            Err(error) => {
                let prefix = &key.prefix;
                tracing::warn!(prefix, %error, "cannot cache a prefix on this node");
                self.open_in_memory(key).await
            }
        }
    }

    async fn open_persistent(
        &self,
        key: &MirrorKey,
        state: &Path,
        start: StartPolicy,
    ) -> Result<KeptMirror, KeptMirrorError> {
        // If this fails, opening the cache fails as well.
        let _ = modes::create_private_folder(&state.join("cache"));
        let folder = if key.reveals { REVEALED } else { "cache/plain" };
        let builder = self
            .client
            .kept_mirror(key.prefix.clone(), state.join(folder))
            .start(start);
        if key.reveals {
            builder.reveal(REASON).open().await
        } else {
            builder.open().await
        }
    }

    async fn open_in_memory(&self, key: &MirrorKey) -> Result<PooledMirror, ReadError> {
        let options = MirrorOptions {
            reveal: key.reveals.then(|| MirrorReveal {
                reason: REASON.to_owned(),
            }),
            ..MirrorOptions::default()
        };
        let mirror = self.client.mirror_with(key.prefix.clone(), options);
        Ok(PooledMirror::InMemory(mirror.await?))
    }
}

impl PooledMirror {
    fn mirror(&self) -> &Mirror {
        match self {
            Self::Persistent(mirror) => mirror.mirror(),
            Self::InMemory(mirror) => mirror,
        }
    }
}

/// The plaintext of exactly this version.
pub(crate) fn secret_of(mirror: &Mirror, entry: &Entry) -> Option<MirroredSecret> {
    let mut versions = mirror.secret_versions(entry.key.as_bytes());
    versions.find(|found| (found.entry().modified, found.entry().at) == (entry.modified, entry.at))
}

/// The folder of the caches with secrets.
const REVEALED: &str = "cache/revealed";
/// Reason in the audit log.
const REASON: &str = "kvagent provides it to services of this node";
/// How long to wait for a server before using the cache.
pub(super) const SERVER_TIMEOUT: Duration = Duration::from_secs(3);
