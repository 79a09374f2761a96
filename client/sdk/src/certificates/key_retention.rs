//! Whether the cluster keeps the private key of a certificate after it has replaced that certificate.
//!
//! Only the purpose `encryption` does, and the purpose is in the settings. These have a mirror and a cache of their own,
//! because the caches and reports of encryptors are known by the key of the certificate alone.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use tokio::task::JoinSet;

use super::{
    CertificateLoadError, CertificateName, CertificatePart, CertificatePurpose,
    CertificateSettings, envelope::EnvelopeError, live::LiveSource,
};
use crate::{KeptMirror, KeptMirrorError, Mirror, Origin, ReadError, Secret, StartPolicy, Value};

/// Follows the settings of a certificate.
pub(super) struct KeyRetention {
    name: CertificateName,
    /// Empty while they cannot be read, as after a start from a cache that lacks them.
    settings: Arc<OnceLock<Followed>>,
    _task: JoinSet<()>,
}

struct Followed {
    mirror: Mirror,
    _kept: Option<KeptMirror>,
}

impl KeyRetention {
    /// Fails only if the cluster denies the settings.
    ///
    /// `origin` is that of the certificate. A start that has given up on the servers does not wait for them again.
    pub(super) async fn open(
        source: &LiveSource,
        origin: Origin,
    ) -> Result<Self, CertificateLoadError> {
        let start = match (origin, source.start) {
            (Origin::Disk, StartPolicy::CacheThenServer { .. }) => CACHE_FIRST,
            (Origin::Disk, _) => StartPolicy::ServerThenCache {
                wait: Duration::ZERO,
            },
            (_, start) => start,
        };
        let settings = Arc::new(OnceLock::new());
        let mut task = JoinSet::new();
        match follow(source, start).await {
            Ok(followed) => {
                settings.get_or_init(|| followed);
            }
            Err(denial @ KeptMirrorError::Read(ReadError::Denied { .. })) => {
                return Err(source.error(denial));
            }
            Err(_) => {
                task.spawn(follow_when_possible(source.clone(), Arc::clone(&settings)));
            }
        }
        Ok(Self {
            name: source.name.clone(),
            settings,
            _task: task,
        })
    }

    /// Returns the purpose that the settings name, or `None` if they are absent, unreadable or denied. Never blocks.
    pub(super) fn purpose(&self) -> Option<CertificatePurpose> {
        let followed = self.settings.get().filter(|it| !it.mirror.is_denied())?;
        let view = followed.mirror.view();
        let entry = view.get(self.name.key(CertificatePart::Settings).as_bytes())?;
        let (Value::Json(json) | Value::Text(json)) = entry.value.as_ref()? else {
            return None;
        };
        Some(CertificateSettings::from_json(json).ok()?.purpose)
    }

    /// Refuses another purpose. That needs settings that are as new as those of the servers, if one answers. Otherwise
    /// a program that prefers its cache would fail at every start, before that cache learns of a repair.
    pub(super) async fn check_at_start(&self, source: &LiveSource) -> Result<(), EnvelopeError> {
        let check_known = || self.purpose().map_or(Ok(()), |it| check(&self.name, it));
        let Err(refusal) = check_known() else {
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
            return check_known();
        }
        Err(refusal)
    }
}

/// Refuses a certificate whose successor drops its private key.
pub(super) fn check(
    name: &CertificateName,
    purpose: CertificatePurpose,
) -> Result<(), EnvelopeError> {
    if purpose == CertificatePurpose::Encryption {
        return Ok(());
    }
    let name = name.clone();
    Err(EnvelopeError::KeyNotKept { name, purpose })
}

async fn follow_when_possible(source: LiveSource, settings: Arc<OnceLock<Followed>>) {
    loop {
        match follow(&source, CACHE_FIRST).await {
            Ok(followed) => {
                settings.get_or_init(|| followed);
                return;
            }
            Err(error) => {
                tracing::debug!(certificate = %source.name, %error, "the settings are not known yet");
            }
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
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
