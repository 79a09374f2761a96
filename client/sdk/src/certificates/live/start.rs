//! The first version of a certificate, from the cluster or from the program's cache folder.

use std::{sync::Arc, time::Duration};

use super::{BuildVersion, LiveSource, Usage, Version, report::VersionReporter};
use crate::{
    KeptMirror, KeptMirrorError, Mirror, MirrorOptions, MirrorReveal, MirrorView, RangeOptions,
    ReadError, Secret, StartPolicy,
    cache::{ReplicaCaches, Review, SavedState},
    certificates::CertificateLoadError,
    mirror::MirrorSnapshot,
};

/// The first version, and what it came from.
pub(super) struct Opened<T> {
    pub(super) mirror: Mirror,
    pub(super) kept: Option<KeptMirror>,
    pub(super) first: Version<T>,
    pub(super) state: MirrorSnapshot,
}

/// Where the first version is sought.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum First {
    /// As the start policy says.
    ByPolicy,
    /// In the cache, because the cluster has no usable version.
    LastUsable,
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
    /// The caches that keep the last usable version by default. Keys that encrypt or decrypt never come from an older state
    /// than the replica's.
    pub(super) fn replica_caches(&self) -> Option<&ReplicaCaches> {
        let uses_default = self.cache.is_none() && self.usage == Usage::Tls;
        self.client.replica_caches().filter(|_| uses_default)
    }

    /// Loads the first version from the cluster or the cache.
    pub(super) async fn start<T>(
        &self,
        build: &BuildVersion<T>,
        reporter: Option<&VersionReporter>,
    ) -> Result<Opened<T>, CertificateLoadError> {
        match self.open(First::ByPolicy, build, reporter).await {
            Err(error) if self.may_use_cache_instead(&error) => {
                match self.open(First::LastUsable, build, None).await {
                    Ok(opened) if !opened.is_withdrawn(self).await => Ok(opened),
                    _ => Err(error),
                }
            }
            opened => opened,
        }
    }

    async fn open<T>(
        &self,
        start: First,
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

    pub(super) async fn mirror(
        &self,
        start: First,
        reporter: Option<&VersionReporter>,
    ) -> Result<(Mirror, Option<KeptMirror>), CertificateLoadError> {
        let Some(folder) = &self.cache else {
            let options = self.mirror_options();
            let mirror = self.client.mirror_with(self.prefix.clone(), options).await;
            return Ok((mirror.map_err(|error| self.error(error.into()))?, None));
        };
        let policy = match start {
            First::ByPolicy => self.start,
            First::LastUsable => StartPolicy::CacheThenServer {
                max_age: Duration::MAX,
            },
        };
        let mut builder = self
            .client
            .kept_mirror(&self.prefix, folder)
            .start(policy)
            .announcing(reporter.and_then(VersionReporter::first_report))
            .save_on_request();
        let follows_replica = match self.usage {
            Usage::Tls => false,
            Usage::Encrypts => true,
            Usage::Decrypts => start == First::ByPolicy,
        };
        if follows_replica {
            builder = builder.following_replica();
        }
        if let Some(reason) = &self.reveals {
            builder = builder.reveal(reason);
        }
        if let Some(key) = &self.cache_key {
            builder = builder.cache_with_key(Secret::new(*key.expose()));
        }
        let kept = builder.open().await.map_err(|error| self.error(error))?;
        Ok((kept.mirror().clone(), Some(kept)))
    }

    pub(super) fn mirror_options(&self) -> MirrorOptions {
        MirrorOptions {
            reveal: self.reveals.clone().map(|reason| MirrorReveal { reason }),
            ..MirrorOptions::default()
        }
    }

    /// The first version and the state that it was built from.
    pub(super) async fn first_version<T>(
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

    pub(in crate::certificates) fn error(&self, error: KeptMirrorError) -> CertificateLoadError {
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
