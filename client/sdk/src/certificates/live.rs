//! The newest usable version of what a certificate's keys contain.
//!
//! Invariants:
//! 1. Readers never wait: a version is built before it replaces the previous one.
//! 2. A version that cannot be used never replaces one that can, neither in memory nor in the cache.
//! 3. Each problem is logged once.

mod report;

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use arc_swap::{ArcSwap, Guard};
use holdfast_proto::{Revision, Value};
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet};

use self::report::VersionReporter;
use super::{
    CertificateError, CertificateInfo, CertificateLoadError, CertificateName, CertificatePart,
};
use crate::{
    CacheStatus, Client, KeptMirror, KeptMirrorError, Mirror, MirrorOptions, MirrorReveal,
    MirrorView, RangeOptions, ReadError, Secret, StartPolicy,
    config::{
        cache::{Review, SavedState},
        held_keys::UnreadableFiles,
        mirror::{ChangeReceiver, MirrorSnapshot},
    },
};

/// Follows the keys of a certificate. Updates stop when it is dropped.
pub(super) struct Live<T> {
    shared: Arc<Shared<T>>,
    mirror: Mirror,
    kept: Option<KeptMirror>,
    _follower: JoinSet<()>,
}

/// A usable version.
pub(super) struct Version<T> {
    pub(super) value: T,
    /// The certificates that it was built from.
    pub(super) certificates: Vec<CertificateInfo>,
    /// The revision of the latest change of its keys.
    pub(super) revision: Revision,
}

/// Builds a version from a state of the keys, or says why it must not replace the one in use.
pub(super) type BuildVersion<T> = Arc<
    dyn Fn(
            &CertificateName,
            &MirrorSnapshot,
            Option<&Version<T>>,
        ) -> Result<Version<T>, VersionError>
        + Send
        + Sync,
>;

/// Why a state of the keys is not used.
#[derive(Debug)]
pub(super) enum VersionError {
    Missing,
    /// The private key was not revealed yet.
    Sealed,
    Unusable(CertificateError),
}

/// Where a certificate is read from.
#[derive(Clone)]
pub(super) struct LiveSource {
    pub(super) client: Client,
    pub(super) name: CertificateName,
    /// What the keys begin with.
    pub(super) prefix: String,
    /// The reason for the audit log if private keys are needed.
    pub(super) reveals: Option<String>,
    pub(super) cache: Option<PathBuf>,
    pub(super) cache_key: Option<Secret<[u8; 32]>>,
    pub(super) start: StartPolicy,
    pub(super) reports: bool,
    pub(super) usage: Usage,
    pub(super) instance: Option<String>,
    pub(super) unreadable: UnreadableFiles,
}

/// What a process does with a certificate, which tells the cluster when to wait for it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    Tls,
    Encrypts,
    Decrypts,
}

/// How well the cluster can be followed.
pub(super) struct LiveStatus {
    pub(super) age: Duration,
    pub(super) problem: Option<String>,
    pub(super) cache: Option<CacheStatus>,
}

struct Shared<T> {
    in_use: ArcSwap<Version<T>>,
    /// Why a newer version is not used.
    problem: Mutex<Option<String>>,
    unreadable: UnreadableFiles,
    processed: watch::Sender<Processed>,
    /// When each version was last used, by its fingerprint.
    uses: Mutex<BTreeMap<String, String>>,
}

/// Revisions of the latest change of the keys.
#[derive(Clone, Copy, Default)]
struct Processed {
    /// In the state that the version in use was built from.
    applied: u64,
    /// In the newest state, also if it cannot be used.
    seen: u64,
}

/// The first version, and what it came from.
struct Opened<T> {
    mirror: Mirror,
    kept: Option<KeptMirror>,
    first: Version<T>,
    state: MirrorSnapshot,
}

/// The task that builds a version after each change.
struct Follower<T> {
    name: CertificateName,
    build: BuildVersion<T>,
    changes: ChangeReceiver,
    mirror: Mirror,
    kept: Option<KeptMirror>,
    shared: Arc<Shared<T>>,
    reporter: Option<VersionReporter>,
}

impl<T: Send + Sync + 'static> Live<T> {
    /// Loads the first version from the cluster or the cache.
    pub(super) async fn open(
        source: LiveSource,
        build: BuildVersion<T>,
    ) -> Result<Self, CertificateLoadError> {
        let reporter = source.reports.then(|| VersionReporter::new(&source));
        let opened = match source.open(source.start, &build, reporter.as_ref()).await {
            Err(error) if source.may_use_cache_instead(&error) => {
                let cached = StartPolicy::CacheThenServer {
                    max_age: Duration::MAX,
                };
                match source.open(cached, &build, None).await {
                    Ok(opened) if !opened.is_withdrawn(&source).await => Ok(opened),
                    _ => Err(error),
                }
            }
            opened => opened,
        };
        let Opened {
            mirror,
            kept,
            first,
            state,
        } = opened?;
        if let Some(kept) = &kept {
            kept.save(&state).await;
        }
        let shared = Arc::new(Shared {
            in_use: ArcSwap::from_pointee(first),
            problem: Mutex::new(None),
            unreadable: source.unreadable,
            processed: watch::Sender::new(Processed::of(&state)),
            uses: Mutex::default(),
        });
        let follower = Follower {
            name: source.name,
            build,
            changes: mirror.watch_from(state.view.changed()),
            mirror: mirror.clone(),
            kept: kept.clone(),
            shared: Arc::clone(&shared),
            reporter,
        };
        if let Some(reporter) = &follower.reporter {
            reporter.announce(&shared, &mirror, kept.as_ref()).await;
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(follower.run());
        Ok(Self {
            shared,
            mirror,
            kept,
            _follower: tasks,
        })
    }

    /// The version in use. Never blocks.
    pub(super) fn load(&self) -> Guard<Arc<Version<T>>> {
        self.shared.in_use.load()
    }

    #[cfg(feature = "envelopes")]
    pub(super) fn mirror(&self) -> &Mirror {
        &self.mirror
    }

    /// Waits until a change of the keys was processed.
    #[cfg(feature = "envelopes")]
    pub(super) async fn wait_for(&self, revision: Revision, timeout: Duration) {
        let mut processed = self.shared.processed.subscribe();
        let caught_up = processed.wait_for(|processed| processed.seen >= revision.get());
        // What is known by then is all that the caller can use.
        drop(tokio::time::timeout(timeout, caught_up).await);
    }

    /// Remembers for the reports that a version was used today.
    #[cfg(feature = "envelopes")]
    pub(super) fn note_use(&self, fingerprint: &str) {
        let today = jiff::Timestamp::now().strftime("%F").to_string();
        let mut uses = self.shared.uses.lock();
        if uses.get(fingerprint) != Some(&today) {
            uses.insert(fingerprint.to_owned(), today);
        }
    }

    pub(super) fn status(&self) -> LiveStatus {
        let problem = self.shared.problem.lock().clone();
        LiveStatus {
            age: self.mirror.age(),
            problem: problem.or_else(|| self.mirror.problem()),
            cache: self.kept.as_ref().map(KeptMirror::cache_status),
        }
    }
}

impl<T> Opened<T> {
    /// Whether the cached version was revoked or destroyed while the service was stopped. The cache then loses it.
    async fn is_withdrawn(&self, source: &LiveSource) -> bool {
        let client = &source.client;
        let review = SavedState::of(&self.state).review(client, &[]).await;
        let is_withdrawn = !matches!(review, Review::Unchanged);
        if let Some(kept) = self.kept.as_ref().filter(|_| is_withdrawn) {
            // A state that the cluster never had would look like a lost history at the next start.
            let now = client
                .range_all(&*source.prefix, RangeOptions::default())
                .await;
            let (revision, entries) = match now {
                Ok(page) => (page.revision, page.entries),
                Err(_) => (self.state.view.revision(), Vec::new()),
            };
            let view = MirrorView::of(entries.into_iter().map(Arc::new), revision..=revision);
            let state = SavedState::new(revision, &[Arc::new(view)], std::iter::empty());
            kept.save(&state.snapshot()).await;
        }
        is_withdrawn
    }
}

impl LiveSource {
    async fn open<T>(
        &self,
        start: StartPolicy,
        build: &BuildVersion<T>,
        reporter: Option<&VersionReporter>,
    ) -> Result<Opened<T>, CertificateLoadError> {
        let (mirror, kept) = self.mirror(start, reporter).await?;
        let (first, state) = self.first_version(&mirror, build).await?;
        Ok(Opened {
            mirror,
            kept,
            first,
            state,
        })
    }

    /// The cluster has only an unusable version, but the cache may have the last usable one.
    fn may_use_cache_instead(&self, error: &CertificateLoadError) -> bool {
        let is_about_content = matches!(
            error,
            CertificateLoadError::Missing { .. } | CertificateLoadError::Unusable { .. }
        );
        is_about_content && self.cache.is_some() && self.start != StartPolicy::ServerOnly
    }

    async fn mirror(
        &self,
        start: StartPolicy,
        reporter: Option<&VersionReporter>,
    ) -> Result<(Mirror, Option<KeptMirror>), CertificateLoadError> {
        let reveal = self.reveals.clone();
        let Some(folder) = &self.cache else {
            let options = MirrorOptions {
                reveal: reveal.map(|reason| MirrorReveal { reason }),
                ..MirrorOptions::default()
            };
            let mirror = self.client.mirror_with(self.prefix.clone(), options).await;
            return Ok((mirror.map_err(|error| self.error(error.into()))?, None));
        };
        let mut builder = self
            .client
            .kept_mirror(&self.prefix, folder)
            .start(start)
            .announcing(reporter.and_then(VersionReporter::first_report))
            .save_on_request();
        if let Some(reason) = reveal {
            builder = builder.reveal(reason);
        }
        if let Some(key) = &self.cache_key {
            builder = builder.cache_with_key(Secret::new(*key.expose()));
        }
        let kept = builder.open().await.map_err(|error| self.error(error))?;
        Ok((kept.mirror().clone(), Some(kept)))
    }

    /// The first version and the state that it was built from.
    async fn first_version<T>(
        &self,
        mirror: &Mirror,
        build: &BuildVersion<T>,
    ) -> Result<(Version<T>, MirrorSnapshot), CertificateLoadError> {
        let mut changes = mirror.watch_from(0);
        loop {
            let state = mirror.snapshot();
            match build(&self.name, &state, None) {
                Ok(version) => return Ok((version, state)),
                Err(error) => match error.explain(&self.name, mirror) {
                    Some(error) => return Err(error),
                    None => changes.changed().await,
                },
            };
        }
    }

    fn error(&self, error: KeptMirrorError) -> CertificateLoadError {
        let name = self.name.clone();
        match error {
            KeptMirrorError::Read(ReadError::Denied { message }) => CertificateLoadError::Denied {
                name,
                why: message,
                rule: self
                    .client
                    .needed_rule
                    .as_deref()
                    .unwrap_or_default()
                    .to_owned(),
            },
            error => CertificateLoadError::Read {
                name,
                why: error.to_string(),
            },
        }
    }
}

impl<T: Send + Sync> Follower<T> {
    async fn run(mut self) {
        self.mirror.clone().supervise(self.follow()).await;
        // The reporter must live on to tell of the end.
        self.report();
        std::future::pending().await
    }

    fn report(&self) {
        if let Some(reporter) = &self.reporter {
            reporter.tell(&self.shared, &self.mirror, self.kept.as_ref());
        }
    }

    async fn follow(&mut self) {
        loop {
            self.report();
            // A version that is not valid yet becomes valid without a change.
            let has_problem = self.shared.problem.lock().is_some();
            tokio::select! {
                goes_on = self.changes.changed() => if goes_on {
                    self.update().await
                } else {
                    return
                },
                () = tokio::time::sleep(INTERVAL) => if has_problem {
                    self.update().await;
                },
            }
        }
    }

    async fn update(&self) {
        let state = self.mirror.snapshot();
        let in_use = self.shared.in_use.load_full();
        let version = match (self.build)(&self.name, &state, Some(&in_use)) {
            Ok(version) => version,
            Err(error) => {
                if let Some(error) = error.explain(&self.name, &self.mirror) {
                    self.shared
                        .note_problem(&self.name, Some(error.to_string()));
                    let seen = state.view.changed();
                    self.shared.processed.send_modify(|known| known.seen = seen);
                }
                return;
            }
        };
        if let Some(kept) = &self.kept {
            kept.save(&state).await;
        }
        self.shared.note_problem(&self.name, None);
        if (version.revision, &version.certificates) != (in_use.revision, &in_use.certificates) {
            let fingerprints = version.certificates.iter().map(|one| &one.fingerprint);
            tracing::info!(
                certificate = %self.name,
                revision = version.revision.get(),
                fingerprints = ?fingerprints.collect::<Vec<_>>(),
                "a new version of the certificate is in use"
            );
            self.shared.in_use.store(Arc::new(version));
        }
        self.shared.processed.send_replace(Processed::of(&state));
    }
}

impl Processed {
    /// A usable state.
    fn of(state: &MirrorSnapshot) -> Self {
        let revision = state.view.changed();
        Self {
            applied: revision,
            seen: revision,
        }
    }
}

impl<T> Shared<T> {
    fn note_problem(&self, name: &CertificateName, problem: Option<String>) {
        let mut known = self.problem.lock();
        if let Some(problem) = &problem
            && known.as_ref() != Some(problem)
        {
            tracing::warn!(certificate = %name, problem, "the previous version stays in use");
        }
        *known = problem;
    }
}

impl VersionError {
    /// `None`: the private key is being revealed, and another change will follow.
    fn explain(self, name: &CertificateName, mirror: &Mirror) -> Option<CertificateLoadError> {
        let name = name.clone();
        Some(match self {
            Self::Missing => CertificateLoadError::Missing { name },
            Self::Unusable(why) => CertificateLoadError::Unusable { name, why },
            Self::Sealed => CertificateLoadError::Read {
                name,
                why: mirror.problem()?,
            },
        })
    }
}

impl From<CertificateError> for VersionError {
    fn from(error: CertificateError) -> Self {
        Self::Unusable(error)
    }
}

/// The text of the key `certificate`, and the revision that wrote it.
pub(super) fn certificate_text<'a>(
    name: &CertificateName,
    state: &'a MirrorSnapshot,
) -> Result<(&'a [u8], Revision), VersionError> {
    let entry = state
        .view
        .get(name.key(CertificatePart::Certificate).as_bytes());
    let entry = entry.ok_or(VersionError::Missing)?;
    let text = match &entry.value {
        Some(Value::Text(text)) => text.as_bytes(),
        Some(Value::Bytes(bytes)) => bytes,
        _ => {
            let why = "it is not stored as text; store it as PEM".to_owned();
            let what = "certificate";
            return Err(CertificateError::Damaged { what, why }.into());
        }
    };
    Ok((text, entry.modified))
}

const INTERVAL: Duration = Duration::from_secs(5);
