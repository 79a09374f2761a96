//! The newest usable version of what a certificate's keys contain.
//!
//! Invariants:
//! 1. Readers never wait: a version is built before it replaces the previous one.
//! 2. A version that cannot be used never replaces one that can, neither in memory nor in the cache.
//! 3. Each problem is logged once.

mod replica_start;
mod report;
mod start;

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use arc_swap::{ArcSwap, Guard};
use holdfast_proto::{Revision, Value};
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet};

use self::{report::VersionReporter, start::Opened};
use super::{
    CertificateError, CertificateInfo, CertificateLoadError, CertificateName, CertificatePart,
};
use crate::{
    CacheStatus, Client, KeptMirror, Mirror, Secret, StartPolicy,
    cache::{Claim, SavedState},
    held_keys::UnreadableFiles,
    mirror::{ChangeReceiver, MirrorSnapshot},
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
    /// The place of the last usable version in the folder of an embedded replica.
    claim: Option<Claim>,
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
        let (opened, claim) = match source.replica_caches() {
            Some(caches) => {
                let (opened, claim) = replica_start::start(&source, caches, &build).await?;
                (opened, Some(claim))
            }
            None => (source.start(&build, reporter.as_ref()).await?, None),
        };
        let Opened {
            mirror,
            kept,
            first,
            state,
        } = opened;
        if let Some(kept) = &kept {
            kept.save(&state).await;
        }
        let shared = Arc::new(Shared {
            in_use: ArcSwap::from_pointee(first),
            problem: Mutex::new(None),
            unreadable: source.unreadable,
            claim,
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
        if shared.claim.is_some() && mirror.view().changed() != state.view.changed() {
            // The status says from the start why the replica's version is not in use.
            follower.update().await;
        }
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
            cache: self.shared.cache_status(self.kept.as_ref()),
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
                    if let Some(claim) = &self.shared.claim {
                        claim.flush().await;
                    }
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
        if let Some(claim) = &self.shared.claim {
            claim.keep(SavedState::of(&state));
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
    fn cache_status(&self, kept: Option<&KeptMirror>) -> Option<CacheStatus> {
        let of_replica = || Some(self.claim.as_ref()?.status.borrow().clone());
        kept.map(KeptMirror::cache_status).or_else(of_replica)
    }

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
