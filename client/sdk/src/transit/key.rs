//! Encrypts and decrypts in this process, with a mirror of a key's versions.

mod rewrap;

use std::{collections::BTreeMap, fmt, path::PathBuf, sync::Arc, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures::future::BoxFuture;
use holdfast_model::{lost_key::KeyId, transit::parse_version};
use holdfast_seal::{OsRandom, SecretBytes, SymmetricKey, transit};
use parking_lot::Mutex;
use tokio::{task::JoinSet, time::Instant};

use super::{KeyVersions, TransitError, TransitName, question::Questions, report};
use crate::{
    Client, Entry, Mirror, MirrorOptions, MirrorReveal, RangeOptions, ReadError, Report, Secret,
    StartPolicy, Subject,
    held_keys::{
        HeldKeys, SharedKeys,
        holder_reporter::HolderReporter,
        key_marks::{self, KeyMarks},
    },
    mirror::MirrorSnapshot,
};

/// The largest plaintext that a named key encrypts, and the largest associated data: 4 MiB each.
pub const MAX_PLAINTEXT_BYTES: usize = 4 * 1024 * 1024;

/// A named key with all its versions, which encrypts and decrypts in this process.
/// [`TransitClient::key`](super::TransitClient::key) opens one.
///
/// The key follows the cluster, and reports which versions it has. If the cluster loses a version, as in a restore, that
/// version still decrypts here. So does a retired version with which this key has encrypted in an outage.
///
/// Clones share the versions; updates stop when the last clone is dropped.
#[derive(Clone)]
pub struct TransitKey {
    client: Client,
    name: TransitName,
    mirror: Mirror,
    uses: Uses,
    held: SharedKeys,
    marks: KeyMarks,
    questions: Questions,
    /// Empty: none.
    derivation_context: Arc<[u8]>,
    _tasks: Arc<JoinSet<()>>,
}

/// For each version, the last day on which it has decrypted.
pub(super) type Uses = Arc<Mutex<BTreeMap<u32, jiff::civil::Date>>>;

/// The options for opening a [`TransitKey`]. Created by [`TransitClient::key`](super::TransitClient::key).
#[must_use = "nothing is read before `open`"]
#[derive(Debug)]
pub struct TransitLoader {
    client: Client,
    name: TransitName,
    reason: String,
    cache: Option<PathBuf>,
    start: StartPolicy,
    /// `None`: no reports.
    instance: Option<String>,
}

impl TransitLoader {
    pub(super) fn new(client: &Client, name: TransitName, reason: &str) -> Self {
        Self {
            client: client.needing(&name.prefix(), true),
            name,
            reason: reason.to_owned(),
            cache: None,
            start: StartPolicy::default(),
            instance: Some(client.default_instance(None)),
        }
    }

    /// Keeps an encrypted copy of the key in this folder, so that the process can start while all servers are down.
    ///
    /// Without this call, the client of an embedded replica keeps the versions that it has had in the replica's folder.
    pub fn cache(mut self, folder: impl Into<PathBuf>) -> Self {
        self.cache = Some(folder.into());
        self
    }

    /// Sets where the first versions come from if there is a cache. Default: a server within 5 seconds, otherwise the
    /// cache.
    pub fn start(mut self, policy: StartPolicy) -> Self {
        self.start = policy;
        self
    }

    /// Sets the name of this process among the key's [holders](super::TransitClient::holders). The name should stay the
    /// same after a restart. Default: host and program.
    ///
    /// The call has no effect with the client of an embedded replica, which reports with the name of its member.
    pub fn instance(mut self, name: impl Into<String>) -> Self {
        self.instance = Some(name.into());
        self
    }

    /// Disables reports to the cluster, so that rotations do not wait for this process. Use it in a process that ends
    /// soon.
    pub fn without_reports(mut self) -> Self {
        self.instance = None;
        self
    }

    /// Loads the versions of the named key, and follows its rotations. The key need not exist yet.
    /// [`TransitClient::key`](super::TransitClient::key) has an example.
    ///
    /// # Errors
    ///
    /// * Without a [cache](Self::cache): [`TransitError::Read`] if no server answers, or if access is denied.
    /// * With a cache: [`TransitError::Open`] if neither a server nor the cache delivers the key, if access is denied, or
    ///   if the folder cannot be used.
    pub async fn open(self) -> Result<TransitKey, TransitError> {
        self.load().await
    }

    fn load(self) -> BoxFuture<'static, Result<TransitKey, TransitError>> {
        Box::pin(async move {
            let (client, prefix) = (self.client, self.name.prefix());
            let versions = |state: &MirrorSnapshot| report::versions(&self.name, state);
            let keys =
                HeldKeys::before_mirror(&client, self.cache.clone(), None, &prefix, versions).await;
            let reporter = self
                .instance
                .map(|instance| HolderReporter::new(&client, instance));
            let has_nothing = Report::applied(Subject::config(&prefix), 0);
            let (mirror, kept) = match self.cache {
                Some(folder) => {
                    let kept = client
                        .kept_mirror(prefix.clone(), folder)
                        .reveal(self.reason)
                        .announcing(
                            reporter
                                .as_ref()
                                .and_then(|it| it.announcement(has_nothing)),
                        )
                        .following_replica()
                        .start(self.start);
                    let kept = kept.open().await?;
                    (kept.mirror().clone(), Some(kept))
                }
                None => {
                    let options = MirrorOptions {
                        reveal: Some(MirrorReveal {
                            reason: self.reason,
                        }),
                        ..MirrorOptions::default()
                    };
                    (client.mirror_with(prefix.clone(), options).await?, None)
                }
            };
            let held = keys.shared();
            let marks = keys.marks().clone();
            let uses = Uses::default();
            let from_cache = kept.as_ref().filter(|kept| kept.is_kept());
            let mut follower = report::Follower {
                loaded: from_cache.map_or(0, |_| mirror.view().changed()),
                complete: 0,
                reporter,
                name: self.name.clone(),
                mirror: mirror.clone(),
                kept,
                uses: Arc::clone(&uses),
                keys,
            };
            follower.start().await;
            let mut tasks = JoinSet::new();
            tasks.spawn(follower.run());
            let questions = Questions::start(client.clone(), self.name.clone(), &mut tasks);
            Ok(TransitKey {
                client,
                name: self.name,
                mirror,
                uses,
                held,
                marks,
                questions,
                derivation_context: Arc::default(),
                _tasks: Arc::new(tasks),
            })
        })
    }
}

impl TransitKey {
    /// Returns the key for one context, such as a tenant. Only the same context decrypts its data. The named key must have
    /// been [created as derived](super::TransitClient::create_derived); any other key refuses to encrypt with a context.
    #[must_use]
    pub fn with_context(&self, context: &[u8]) -> Self {
        Self {
            derivation_context: context.into(),
            ..self.clone()
        }
    }

    /// Returns the versions of this key that the cluster was last known to have.
    ///
    /// # Errors
    ///
    /// * [`TransitError::Missing`] if the key does not exist.
    /// * [`TransitError::Unavailable`] if this process knows no version, and no server answers within 5 seconds.
    /// * [`TransitError::Read`] if the cluster denies the key to this identity, or if a server is needed and the read
    ///   fails.
    /// * [`TransitError::NotPossible`] if the stored records of the key are invalid.
    pub async fn versions(&self) -> Result<KeyVersions, TransitError> {
        self.check_allowed()?;
        match self.known()? {
            known if known.exists() => Ok(known),
            known => self.newest(known.active).await,
        }
    }

    /// Encrypts data with the active version of the key, and returns the text `vault:vVERSION:BASE64`.
    ///
    /// `associated_data` is not stored in the result, but must be the same for decryption. Use it to tie a value to its
    /// row, or leave it empty. The call needs no server while this process has the active version.
    ///
    /// # Errors
    ///
    /// * [`TransitError::TooLarge`] if an argument exceeds [`MAX_PLAINTEXT_BYTES`].
    /// * [`TransitError::Missing`] if the key does not exist.
    /// * [`TransitError::Unavailable`] if the active version has not arrived here. Try again.
    /// * [`TransitError::Read`] if the cluster denies the key to this identity, or if a server is needed and the read
    ///   fails.
    /// * [`TransitError::NoContext`] if the key is derived and has no [context](Self::with_context).
    /// * [`TransitError::NotPossible`] if the active version was destroyed, if a key that is not derived has a context, if
    ///   the embedded replica has ended, or if the cache cannot note the use of the version during an outage.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(key: holdfast_client::transit::TransitKey) -> Result<(), Box<dyn std::error::Error>> {
    /// let ciphertext = key.encrypt(b"DE02 1203 0000 0000 2020 51", b"customer 17").await?;
    /// assert!(ciphertext.starts_with("vault:v"));
    /// # Ok(()) }
    /// ```
    pub async fn encrypt(
        &self,
        plaintext: &[u8],
        associated_data: &[u8],
    ) -> Result<String, TransitError> {
        if plaintext.len() > MAX_PLAINTEXT_BYTES {
            return Err(TransitError::TooLarge);
        }
        self.marks
            .check_replica()
            .await
            .map_err(TransitError::NotPossible)?;
        let is_confirmed = key_marks::is_confirmed(&self.mirror);
        let mut known = self.known()?;
        if self.mirror.is_reverted() {
            known = self.surviving(&known).await?;
        }
        // It may have just been created, or rotated after its active version was destroyed.
        if !known.versions.contains_key(&known.active) {
            known = self.newest(known.active).await?;
        }
        self.seal(&known, is_confirmed, plaintext, associated_data)
            .await
    }

    /// Encrypts with the version that is active in `known`, and marks it unless the mirror was confirmed.
    async fn seal(
        &self,
        known: &KeyVersions,
        is_confirmed: bool,
        plaintext: &[u8],
        associated_data: &[u8],
    ) -> Result<String, TransitError> {
        if !known.versions.contains_key(&known.active) {
            let name = &self.name;
            return Err(TransitError::NotPossible(format!(
                "the active version of the key {name} was destroyed; rotate the key to add one"
            )));
        }
        if !known.is_derived && !self.derivation_context.is_empty() {
            let name = &self.name;
            return Err(TransitError::NotPossible(format!(
                "the key {name} would not bind the context; use associated data, or a derived key"
            )));
        }
        let (version, key) = (known.active, self.secret(known.active).await?);
        if !is_confirmed {
            let id = KeyId::Named(self.name.clone(), version, transit::digest(key.expose()));
            let marked = self.marks.set(&id).await;
            marked.map_err(|error| TransitError::NotPossible(error.to_string()))?;
        }
        let key = self.for_context(key, known.is_derived)?;
        let sealed = transit::seal(
            &mut OsRandom,
            &key,
            self.context(version, associated_data)?,
            plaintext,
        );
        Ok(format!(
            "{PREFIX}{version}:{}",
            BASE64_STANDARD.encode(sealed)
        ))
    }

    /// Decrypts a ciphertext with the version of the key that it names.
    ///
    /// `associated_data` must be the same as for [`encrypt`](Self::encrypt). The call needs no server while this process
    /// has that version.
    ///
    /// # Errors
    ///
    /// * [`TransitError::Malformed`] if the text is no ciphertext.
    /// * [`TransitError::NotAuthentic`] if the ciphertext was changed, or belongs to another key, other associated data or
    ///   another context.
    /// * [`TransitError::NoVersion`] if the version was retired or never existed, and [`TransitError::Missing`] if the key
    ///   does not exist.
    /// * [`TransitError::Unavailable`] if the version has not arrived here. Try again.
    /// * [`TransitError::Read`] if the cluster denies the key to this identity, or if a server is needed and the read
    ///   fails.
    /// * [`TransitError::NoContext`] if the key is derived and has no [context](Self::with_context).
    /// * [`TransitError::TooLarge`] if the associated data exceeds [`MAX_PLAINTEXT_BYTES`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(key: holdfast_client::transit::TransitKey) -> Result<(), Box<dyn std::error::Error>> {
    /// let ciphertext = key.encrypt(b"DE02 1203 0000 0000 2020 51", b"customer 17").await?;
    /// let iban = key.decrypt(&ciphertext, b"customer 17").await?;
    /// assert!(iban.text()?.starts_with("DE02"));
    /// # Ok(()) }
    /// ```
    pub async fn decrypt(
        &self,
        ciphertext: &str,
        associated_data: &[u8],
    ) -> Result<Secret, TransitError> {
        let version = Self::version_of(ciphertext).ok_or(TransitError::Malformed)?;
        let encoded = ciphertext.rsplit(':').next().unwrap_or_default();
        let sealed = BASE64_STANDARD
            .decode(encoded)
            .map_err(|_| TransitError::Malformed)?;
        let plaintext = self
            .open(self.context(version, associated_data)?, &sealed)
            .await?;
        self.uses.lock().insert(
            version,
            jiff::tz::Offset::UTC
                .to_datetime(jiff::Timestamp::now())
                .date(),
        );
        Ok(Secret::from(plaintext.into_exposed()))
    }

    /// Returns the version of the key that a ciphertext names, or `None` if the text names none.
    pub fn version_of(ciphertext: &str) -> Option<u32> {
        parse_version(ciphertext.strip_prefix(PREFIX)?.rsplit_once(':')?.0)
    }

    /// Tries each version with this number: after a loss of history there may be several.
    async fn open(
        &self,
        context: transit::Context<'_>,
        sealed: &[u8],
    ) -> Result<SecretBytes, TransitError> {
        let open = |key, is_derived| {
            transit::open(&self.for_context(key, is_derived)?, context, sealed)
                .ok_or(TransitError::NotAuthentic)
        };
        let mut failure = None;
        for (id, held) in self.held.load().iter() {
            if matches!(id, KeyId::Named(_, number, _) if *number == context.version)
                && !self.mirror.is_denied()
                && let Some(key) = SymmetricKey::from_slice(held.secret().expose())
            {
                match open(key, held.is_derived()) {
                    Ok(plaintext) => return Ok(plaintext),
                    Err(error) => failure = Some(error),
                }
            }
        }
        // The version may be on its way.
        let key = self.secret(context.version).await;
        open(
            key.map_err(|error| failure.unwrap_or(error))?,
            self.known()?.is_derived,
        )
    }

    fn for_context(
        &self,
        key: SymmetricKey,
        is_derived: bool,
    ) -> Result<SymmetricKey, TransitError> {
        match &*self.derivation_context {
            _ if !is_derived => Ok(key),
            [] => Err(TransitError::NoContext(self.name.clone())),
            context => Ok(transit::derive(&key, context)),
        }
    }

    fn check_allowed(&self) -> Result<(), ReadError> {
        self.mirror
            .denial()
            .map_or(Ok(()), |message| Err(ReadError::Denied { message }))
    }

    fn context<'a>(
        &'a self,
        version: u32,
        associated_data: &'a [u8],
    ) -> Result<transit::Context<'a>, TransitError> {
        let context = transit::Context {
            name: self.name.as_str(),
            version,
            associated_data,
        };
        (associated_data.len() <= MAX_PLAINTEXT_BYTES)
            .then_some(context)
            .ok_or(TransitError::TooLarge)
    }

    fn known(&self) -> Result<KeyVersions, TransitError> {
        let view = self.mirror.view();
        Ok(KeyVersions::read(
            self.name.clone(),
            view.iter().map(|entry| entry.stored()),
        )?)
    }

    /// The versions of a cluster that has lost the mirror's history. No new data may depend on one that only caches have.
    fn surviving<'a>(
        &'a self,
        known: &'a KeyVersions,
    ) -> BoxFuture<'a, Result<KeyVersions, TransitError>> {
        Box::pin(async move {
            let cluster = self.newest(known.active).await?;
            if cluster.versions.get(&cluster.active) == known.versions.get(&cluster.active) {
                Ok(cluster)
            } else {
                Err(self.unavailable(cluster.active, self.mirror.problem().unwrap_or_default()))
            }
        })
    }

    /// Asks the cluster, because the mirror does not suffice for a version.
    fn newest(&self, version: u32) -> BoxFuture<'_, Result<KeyVersions, TransitError>> {
        Box::pin(async move {
            let reading = self
                .client
                .range_all(self.name.range(), RangeOptions::default());
            let page = tokio::time::timeout(TIMEOUT, reading).await;
            let page =
                page.map_err(|_| self.unavailable(version, "no server answers".to_owned()))??;
            let newest =
                KeyVersions::read(self.name.clone(), page.entries.iter().map(Entry::stored))?;
            newest
                .exists()
                .then_some(newest)
                .ok_or_else(|| TransitError::Missing(self.name.clone()))
        })
    }

    fn secret(&self, version: u32) -> BoxFuture<'_, Result<SymmetricKey, TransitError>> {
        Box::pin(async move {
            self.check_allowed()?;
            let key = self.name.version_key(version);
            let find = || {
                // If the cluster denies the key to this identity, its old copy must not be used.
                let found = self
                    .mirror
                    .secret(key.as_bytes())
                    .filter(|found| found.is_newest && !self.mirror.is_denied())?;
                SymmetricKey::from_slice(found.secret().expose())
            };
            if let Some(secret) = find() {
                return Ok(secret);
            }
            let known = self.known()?;
            let exists = known.versions.contains_key(&version)
                || (version >= known.active
                    && self.newest(version).await?.versions.contains_key(&version));
            if !exists {
                return Err(TransitError::NoVersion {
                    name: self.name.clone(),
                    version,
                });
            }
            let deadline = Instant::now() + TIMEOUT;
            loop {
                match (find(), self.mirror.problem()) {
                    (Some(secret), _) => return Ok(secret),
                    (None, Some(why)) => return Err(self.unavailable(version, why)),
                    (None, None) if Instant::now() > deadline => {
                        return Err(self.unavailable(version, "the servers are slow".to_owned()));
                    }
                    (None, None) => tokio::time::sleep(POLL_INTERVAL).await,
                }
            }
        })
    }

    fn unavailable(&self, version: u32, why: String) -> TransitError {
        let name = self.name.clone();
        TransitError::Unavailable { name, version, why }
    }
}

impl fmt::Debug for TransitKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransitKey")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// As Vault writes it, since some of its clients look for that.
const PREFIX: &str = "vault:v";
const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
