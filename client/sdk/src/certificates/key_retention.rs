//! Whether the cluster keeps the private key of a certificate after it has replaced that certificate.
//!
//! Only the purpose `encryption` does, and the purpose is in the settings. These have a mirror and a cache of their own,
//! because the caches and reports of encryptors are known by the key of the certificate alone.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::task::JoinSet;

use super::{
    CertificateName, CertificatePart, CertificatePurpose, CertificateSettings,
    envelope::EnvelopeError, live::LiveSource,
};
use crate::{KeptMirror, KeptMirrorError, Mirror, Origin, ReadError, Secret, StartPolicy, Value};

/// Follows the settings of a certificate.
pub(super) struct KeyRetention {
    name: CertificateName,
    /// Empty while they cannot be read, as after a start from the cache of an earlier release.
    settings: Arc<OnceLock<Followed>>,
    /// The revision of the last settings that were accepted.
    accepted: AtomicU64,
    _task: JoinSet<()>,
}

struct Followed {
    mirror: Mirror,
    _kept: Option<KeptMirror>,
}

impl KeyRetention {
    /// `origin` is that of the certificate. A start that has given up on the servers does not wait for them again.
    pub(super) async fn open(source: &LiveSource, origin: Origin) -> Self {
        let start = match (origin, source.start) {
            (Origin::Disk, StartPolicy::CacheThenServer { .. }) => CACHE_FIRST,
            (Origin::Disk, _) => StartPolicy::ServerThenCache {
                wait: Duration::ZERO,
            },
            (_, start) => start,
        };
        let settings = Arc::new(OnceLock::new());
        let mut task = JoinSet::new();
        if !load(source, start, &settings).await {
            let (source, settings) = (source.clone(), Arc::clone(&settings));
            task.spawn(async move {
                while !load(&source, CACHE_FIRST, &settings).await {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            });
        }
        Self {
            name: source.name.clone(),
            settings,
            accepted: AtomicU64::new(0),
            _task: task,
        }
    }

    /// Like [`check`], with one warning for each change of the settings. Never blocks.
    pub(super) fn check(&self) -> Result<(), EnvelopeError> {
        let Some(view) = self.settings.get().map(|it| it.mirror.view()) else {
            return Ok(());
        };
        let Some(entry) = view.get(self.name.key(CertificatePart::Settings).as_bytes()) else {
            return Ok(());
        };
        let revision = entry.modified.get();
        if self.accepted.load(Ordering::Relaxed) != revision
            && let Some(Value::Json(json) | Value::Text(json)) = &entry.value
            && let Ok(settings) = CertificateSettings::from_json(json)
        {
            check(&self.name, &settings)?;
            self.accepted.store(revision, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Like [`Self::check`], but a refusal needs settings that are as new as those of the servers, if one answers. Otherwise
    /// a program that prefers its cache would fail at every start, before that cache learns of a repair.
    pub(super) async fn check_at_start(&self, source: &LiveSource) -> Result<(), EnvelopeError> {
        let Err(refusal) = self.check() else {
            return Ok(());
        };
        let prefers_cache = matches!(source.start, StartPolicy::CacheThenServer { .. });
        let key = self.name.key(CertificatePart::Settings);
        if let Some(followed) = self.settings.get().filter(|_| prefers_cache)
            && let Ok(Some(newest)) = source.client.get(key).await
        {
            let _ = followed
                .mirror
                .wait_for(newest.entry.modified, TIMEOUT)
                .await;
            return self.check();
        }
        Err(refusal)
    }
}

/// Refuses a certificate whose key the cluster drops by itself, and warns if the next import drops it.
pub(super) fn check(
    name: &CertificateName,
    settings: &CertificateSettings,
) -> Result<(), EnvelopeError> {
    if settings.purpose == CertificatePurpose::Encryption {
        return Ok(());
    }
    if settings.renews_automatically() {
        return Err(EnvelopeError::KeyNotKept {
            name: name.clone(),
            purpose: settings.purpose,
        });
    }
    tracing::warn!(
        certificate = %name,
        purpose = settings.purpose.as_str(),
        "the next version of this certificate replaces its private key, and the data that is encrypted now becomes \
         unreadable; import the certificate again with the purpose encryption"
    );
    Ok(())
}

/// Returns whether that was the last attempt.
async fn load(source: &LiveSource, start: StartPolicy, settings: &OnceLock<Followed>) -> bool {
    match follow(source, start).await {
        Ok(followed) => {
            settings.get_or_init(|| followed);
            true
        }
        // A role may allow the certificate without its settings.
        Err(KeptMirrorError::Read(ReadError::Denied { message })) => {
            tracing::warn!(
                certificate = %source.name,
                problem = message,
                "it is unknown whether a renewal keeps the private key of this certificate"
            );
            true
        }
        Err(error) => {
            tracing::debug!(certificate = %source.name, %error, "the settings are not known yet");
            false
        }
    }
}

async fn follow(source: &LiveSource, start: StartPolicy) -> Result<Followed, KeptMirrorError> {
    let key = source.name.key(CertificatePart::Settings).to_string();
    let Some(folder) = &source.cache else {
        return Ok(Followed {
            mirror: source.client.mirror(key).await?,
            _kept: None,
        });
    };
    let builder = source.client.kept_mirror(key, folder);
    let mut builder = builder.start(start).following_replica();
    if let Some(key) = &source.cache_key {
        builder = builder.cache_with_key(Secret::new(*key.expose()));
    }
    let kept = builder.open().await?;
    // The process may end at once. A disk that hangs does not prevent its start.
    drop(tokio::time::timeout(TIMEOUT, kept.until_kept()).await);
    Ok(Followed {
        mirror: kept.mirror().clone(),
        _kept: Some(kept),
    })
}

const CACHE_FIRST: StartPolicy = StartPolicy::CacheThenServer {
    max_age: Duration::MAX,
};
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(5);
