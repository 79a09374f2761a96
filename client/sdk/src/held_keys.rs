//! The versions of a named key or an encryption certificate that this client has had.
//!
//! A mirror follows the cluster also into an older state. So each holder passes the versions in its mirror to [`HeldKeys`],
//! and decrypts with all of those.
//!
//! Invariants:
//! 1. **Absent does not mean retired.** A version is dropped only if the cluster's history has had it, or a node says so.
//!    A [marked](key_marks) version stays until an administrator has decided.
//! 2. **A secret is sent only after an administrator has asked for it**; see [`holdfast_model::lost_key`].
//! 3. **A file that cannot be loaded is never replaced** if it may have secrets.
//! 4. **A version is also reported without its secret**, which an encryptor never has, and a new context cannot read.

mod disposal;
pub(crate) mod holder_reporter;
pub(crate) mod key_marks;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use holdfast_model::lost_key::KeyId;
use holdfast_os::guarded_fs;
use holdfast_proto::v1::{self, KeyFate};
use tokio::time::Instant;

use self::key_marks::KeyMarks;
use crate::{
    Client, Entry, HistoryOptions, Mirror, MirrorView, MirroredSecret, ReadError, Secret, Value,
    cache::{Cache, CacheError, CacheLocation, KeyFile, SavedState, last_good::LastGood},
    mirror::{MirrorSnapshot, RevealedSecret},
};

/// The versions of one named key or certificate.
pub struct HeldKeys {
    client: Client,
    file: KeyFile,
    /// Whether nothing was loaded or remembered yet.
    is_new: bool,
    marks: KeyMarks,
    keys: SharedKeys,
    /// Those that the mirror lacks.
    absent: BTreeSet<KeyId>,
    /// Those whose loss the cluster has recorded. They are offered until it closes the record.
    lost: BTreeSet<KeyId>,
    review_at: Instant,
    unreadable: UnreadableFiles,
}

/// The files of versions that were set aside and do not open.
#[derive(Clone, Default)]
pub(crate) struct UnreadableFiles(Vec<PathBuf>);

impl UnreadableFiles {
    /// Names one of them after a restore, when it may have a lost version.
    pub(crate) fn problem(&self, mirror: &Mirror) -> Option<String> {
        let path = self.0.iter().find(|path| path.exists())?;
        (mirror.revision() >= RESTORED_REVISION).then(|| format!("{} {UNREADABLE}", path.display()))
    }
}

/// For readers, which never wait.
pub(crate) type SharedKeys = Arc<ArcSwap<BTreeMap<KeyId, HeldKey>>>;

/// One version, as the file has it. The entry is that of the secret from which it was read, with three changes: the key
/// identifies the version, the note is the key of that secret, and the value is the public part.
#[derive(Clone)]
pub struct HeldKey(Arc<RevealedSecret>);

impl HeldKey {
    /// `public` is the certificate as text, or whether a named key is derived. `source` is the secret's entry, if known.
    pub fn new(id: &KeyId, source: Option<&Entry>, public: Value, secret: Secret) -> Self {
        // No history has or has pruned this revision.
        let unknown = Entry::local(id.place(), public, u64::MAX);
        let source = source.unwrap_or(&unknown);
        let entry = Entry {
            key: id.record(),
            note: source.key.to_string(),
            value: unknown.value.clone(),
            ..source.clone()
        };
        Self(Arc::new(RevealedSecret {
            entry: Arc::new(entry),
            secret,
            needs_reason: false.into(),
        }))
    }

    /// The certificate, PEM; empty for a named key.
    pub fn certificate(&self) -> &str {
        self.0.entry.stored().text
    }

    /// The private key, or the secret of a named key; empty for an encryptor.
    pub fn secret(&self) -> &Secret {
        &self.0.secret
    }

    pub(crate) fn is_derived(&self) -> bool {
        self.0.entry.value == Some(Value::Boolean(true))
    }

    fn lacks_secret(&self) -> bool {
        self.secret().expose().is_empty()
    }

    fn with_id(self) -> Option<(KeyId, Self)> {
        Some((KeyId::of_record(&self.0.entry.key)?, self))
    }
}

impl HeldKeys {
    /// Loads the versions with this name from a folder of caches. Without one, they end with the process, unless the client
    /// is that of an embedded replica. `prefix` is that of the named key or certificate.
    pub async fn open(
        client: &Client,
        folder: Option<PathBuf>,
        cache_key: Option<Secret<[u8; 32]>>,
        name: &str,
        prefix: &str,
    ) -> Self {
        let mut this = Self::without_secrets(client, folder, cache_key, name, prefix).await;
        if let Err(error) = this.salvage().await {
            tracing::warn!(%error, "encryption keys are kept in memory only");
            this.file = KeyFile::new(LastGood::in_memory(client).into());
        }
        this
    }

    /// The same for an encryptor, whose file is not worth setting aside.
    pub(crate) async fn without_secrets(
        client: &Client,
        folder: Option<PathBuf>,
        cache_key: Option<Secret<[u8; 32]>>,
        name: &str,
        prefix: &str,
    ) -> Self {
        let marks = KeyMarks::open(client, folder.clone(), prefix).await;
        let name = format!("{name}\0held keys");
        let file = match (folder, client.replica_caches()) {
            (Some(folder), _) => {
                let location = CacheLocation {
                    folder,
                    key: cache_key,
                };
                // A restore as a new cluster changes the name. The client's own key keeps other clusters apart.
                let cluster = match location.key {
                    Some(_) => client.cluster_name(),
                    None => "*",
                };
                let cache = location.open_for(client, cluster, &name).await;
                KeyFile::new(LastGood::load(client, cache).await.into())
            }
            (None, Some(caches)) => caches.key_file(client, &name).await,
            (None, None) => KeyFile::new(LastGood::in_memory(client).into()),
        };
        let keys = file.lock().await.unreviewed().map(keys_in);
        Self {
            client: client.with_timeout(TIMEOUT),
            file,
            is_new: keys.is_none(),
            marks,
            keys: Arc::new(ArcSwap::from_pointee(keys.unwrap_or_default())),
            absent: BTreeSet::new(),
            lost: BTreeSet::new(),
            review_at: Instant::now(),
            unreadable: UnreadableFiles::default(),
        }
    }

    /// Sets aside a file that could not be loaded, and takes in the earlier ones that open now.
    async fn salvage(&mut self) -> Result<(), CacheError> {
        let file = self.file.lock().await;
        let Some(cache) = file.cache.clone() else {
            return Ok(());
        };
        if file.unreviewed().is_none() {
            cache.blocking(Cache::set_aside).await?;
        }
        drop(file);
        for (path, state) in cache.blocking(|cache| Ok(cache.load_set_aside())).await? {
            let Some(state) = state else {
                tracing::warn!("{} {UNREADABLE}", path.display());
                self.unreadable.0.push(path);
                continue;
            };
            let mut keys = keys_in(&SavedState::of_cached(&state));
            keys.extend(BTreeMap::clone(&self.keys.load()));
            self.store(keys).await;
            if self.file.lock().await.is_saved {
                // If this fails, the next start repeats it.
                let remove = move |_: &Cache| {
                    drop(guarded_fs::entry(&path).and_then(std::fs::remove_file));
                    Ok(())
                };
                cache.blocking(remove).await?;
            }
        }
        Ok(())
    }

    /// The same for the mirror of a prefix, before that is opened: after an upgrade, only its cache has the versions.
    pub(crate) async fn before_mirror(
        client: &Client,
        folder: Option<PathBuf>,
        key: Option<Secret<[u8; 32]>>,
        prefix: &str,
        versions: impl FnOnce(&MirrorSnapshot) -> Vec<HeldKey>,
    ) -> Self {
        let mut this = Self::open(client, folder.clone(), key.clone(), prefix, prefix).await;
        if let Some(folder) = folder.filter(|_| this.is_new())
            && let Ok(cache) = (CacheLocation { folder, key }).open(client, prefix).await
            && let Ok(cached) = Arc::new(cache).load_with_endpoints(client).await
        {
            this.remember(versions(&SavedState::of_cached(&cached).snapshot()))
                .await;
        }
        this
    }

    /// Whether nothing was loaded or remembered yet.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Adds the versions that the mirror has now. All others are absent.
    pub async fn remember(&mut self, current: Vec<HeldKey>) {
        let current: BTreeMap<_, _> = current.into_iter().filter_map(HeldKey::with_id).collect();
        let mut keys = BTreeMap::clone(&self.keys.load());
        let absent = keys.keys().filter(|id| !current.contains_key(id));
        let absent: BTreeSet<_> = absent.cloned().collect();
        if absent != self.absent {
            (self.absent, self.review_at) = (absent, Instant::now());
        }
        keys.extend(current);
        self.store(keys).await;
    }

    /// The versions that the mirror lacks, and that are not known to be retired.
    pub fn absent(&self) -> Vec<HeldKey> {
        let keys = self.keys.load();
        self.absent
            .iter()
            .filter_map(|id| keys.get(id).cloned())
            .collect()
    }

    /// Maintains the file, and if `can_ask`, asks the cluster about absent versions. Call it every few seconds. Returns whether
    /// it has dropped one.
    pub async fn review(&mut self, can_ask: bool) -> bool {
        self.file.lock().await.maintain_file().await;
        if !can_ask || Instant::now() < self.review_at {
            return false;
        }
        let before = self.keys.load_full();
        let mut keys = BTreeMap::clone(&before);
        // While the marks cannot be read, any version may have one.
        let may_drop = self.absent.is_empty() || self.marks.load().await.is_ok();
        let marked = self.marks.all().await;
        let mut doubtful = &self.absent | &self.lost;
        doubtful.extend(marked.iter().filter(|id| !before.contains_key(id)).cloned());
        for id in doubtful {
            let fate = match before.get(&id) {
                Some(key) => self.fate(&id, key, marked.contains(&id)).await,
                None => self.offer_mark(&id).await,
            };
            match fate {
                Ok(KeyFate::Retired) if !may_drop => {}
                Ok(KeyFate::Retired) => {
                    keys.remove(&id);
                    self.absent.remove(&id);
                    self.lost.remove(&id);
                }
                Ok(KeyFate::Present) => {
                    self.lost.remove(&id);
                }
                Ok(KeyFate::Lost | KeyFate::Wanted) => {
                    if self.lost.insert(id.clone()) {
                        tracing::warn!(
                            "the cluster lacks {id}, which data may need; see the finding key-lost"
                        );
                    }
                }
                Err(ReadError::Unreachable { .. }) => break,
                Err(error) => tracing::debug!(%error, "cannot find out whether {id} was retired"),
            }
        }
        self.review_at = Instant::now() + REVIEW_INTERVAL;
        let has_dropped = keys.len() < before.len();
        if has_dropped {
            self.store(keys).await;
        }
        has_dropped
    }

    /// The review at a start, which a short job may not outlast. It does not wait for a cluster that has not answered.
    pub(crate) async fn review_at_start(&mut self, mirror: &Mirror) {
        self.review(mirror.is_confirmed() || mirror.has_quorum())
            .await;
    }

    pub(crate) fn unreadable(&self) -> &UnreadableFiles {
        &self.unreadable
    }

    /// The marks that keep retired versions here.
    pub fn marks(&self) -> &KeyMarks {
        &self.marks
    }

    pub(crate) fn shared(&self) -> SharedKeys {
        Arc::clone(&self.keys)
    }

    async fn fate(&self, id: &KeyId, key: &HeldKey, is_marked: bool) -> Result<KeyFate, ReadError> {
        let is_left_behind = self.absent.contains(id) && !is_marked;
        if is_left_behind {
            let source = &key.0.entry;
            let history = self
                .client
                .history(source.note.as_str(), HistoryOptions::default())
                .await?;
            match history
                .versions
                .iter()
                .position(|it| it.entry.is_same_version(source))
            {
                Some(0) => return Ok(KeyFate::Present),
                // It was destroyed, or has moved to a place from which the mirror gets it.
                Some(_) => return Ok(KeyFate::Retired),
                None => {}
            }
        }
        match self.offer(id, key, None).await {
            Ok(KeyFate::Wanted) if !key.lacks_secret() => {
                self.offer(id, key, Some(key.secret())).await
            }
            // An encryptor has no more to tell.
            Ok(KeyFate::Present) if key.lacks_secret() && is_left_behind => Ok(KeyFate::Retired),
            fate => fate,
        }
    }

    async fn offer_mark(&self, id: &KeyId) -> Result<KeyFate, ReadError> {
        let request = v1::OfferKeyRequest {
            lacks_secret: true,
            ..v1::OfferKeyRequest::default()
        };
        self.marks.offer(id, request).await
    }

    async fn offer(
        &self,
        id: &KeyId,
        key: &HeldKey,
        secret: Option<&Secret>,
    ) -> Result<KeyFate, ReadError> {
        let request = v1::OfferKeyRequest {
            written: key.0.entry.modified.get(),
            lacks_secret: key.lacks_secret(),
            is_derived: key.is_derived(),
            certificate: key.certificate().to_owned(),
            secret: secret.map(|secret| v1::SecretValue {
                plaintext: secret.expose().clone().into(),
                ..v1::SecretValue::default()
            }),
            ..v1::OfferKeyRequest::default()
        };
        self.marks.offer(id, request).await
    }

    /// The file keeps the versions that only other handles have had.
    async fn store(&mut self, keys: BTreeMap<KeyId, HeldKey>) {
        let before = self.keys.swap(Arc::new(keys.clone()));
        self.is_new = false;
        let mut file = self.file.lock().await;
        let mut all = file.unreviewed().map(keys_in).unwrap_or_default();
        all.retain(|id, _| !before.contains_key(id));
        all.extend(keys);
        file.keep(state_of(&all)).await;
    }
}

fn state_of(keys: &BTreeMap<KeyId, HeldKey>) -> SavedState {
    let view = MirrorView::of(keys.values().map(|key| Arc::clone(&key.0.entry)), 1..=1);
    let secret = |key: &HeldKey| MirroredSecret {
        revealed: Arc::clone(&key.0),
        is_newest: false,
        age: Duration::MAX,
    };
    let secrets: Vec<_> = keys.values().map(secret).collect();
    SavedState::new(1, &[Arc::new(view)], secrets.iter())
}

fn keys_in(state: &SavedState) -> BTreeMap<KeyId, HeldKey> {
    let held = |entry: &Arc<Entry>| HeldKey(state.secret(entry)?.revealed).with_id();
    state.view("").iter().filter_map(held).collect()
}

const UNREADABLE: &str = "may have the last copy of an encryption key, but is damaged or needs an earlier private key; start with that key, or delete the file if no key was lost";
const REVIEW_INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(5);
/// A cluster below this revision was never restored or recovered.
const RESTORED_REVISION: u64 = 1 << 32;
