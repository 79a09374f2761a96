//! Settings for what follows a certificate of the cluster.

use std::{fmt, marker::PhantomData, path::PathBuf};

use super::{
    CertificateName,
    live::{LiveSource, Usage},
};
use crate::{Client, Secret, StartPolicy};

/// The options for opening a [`TlsCertificate`](super::TlsCertificate),
/// [`TrustedRoots`](super::TrustedRoots), a `CertificateEncryptor` or a `CertificateDecryptor`.
#[must_use = "nothing is read before `open`"]
pub struct CertificateLoader<T> {
    pub(super) source: LiveSource,
    #[cfg(feature = "hsm")]
    pub(super) security_module: Option<super::SecurityModule>,
    of: PhantomData<fn() -> T>,
}

impl<T> CertificateLoader<T> {
    /// Reveals only the private keys that this selects.
    pub(super) fn revealing(mut self, is_needed: fn(&holdfast_proto::Key) -> bool) -> Self {
        self.source.client.needs_secret = Some(std::sync::Arc::new(is_needed));
        self
    }

    /// Reports that this process encrypts with the version in use.
    #[cfg(feature = "envelopes")]
    pub(super) fn encrypting(mut self) -> Self {
        self.source.usage = Usage::Encrypts;
        self.source.client = self
            .source
            .client
            .needing(&self.source.name.prefix(), false);
        self
    }

    pub(super) fn new(
        client: &Client,
        name: CertificateName,
        prefix: String,
        reveals: Option<String>,
    ) -> Self {
        Self {
            source: LiveSource {
                client: client.needing(&prefix, reveals.is_some()),
                name,
                prefix,
                reveals,
                cache: None,
                cache_key: None,
                start: StartPolicy::default(),
                reports: true,
                usage: Usage::Tls,
                instance: None,
                unreadable: Default::default(),
            },
            #[cfg(feature = "hsm")]
            security_module: None,
            of: PhantomData,
        }
    }

    /// Keeps the last usable version of the certificate in a folder on this host, so that the service can
    /// start while all servers are down. The cache is encrypted with a key derived from the client's private
    /// key. Create the client with [`Client::lazy`], which needs no server either.
    ///
    /// Without this call, the client of an embedded replica uses the replica's folder.
    pub fn cache(mut self, folder: impl Into<PathBuf>) -> Self {
        self.source.cache = Some(folder.into());
        self
    }

    /// Encrypts the cache with the caller's key. Required with [`Client::agent`].
    pub fn cache_with_key(mut self, key: Secret<[u8; 32]>) -> Self {
        self.source.cache_key = Some(key);
        self
    }

    /// Names this process in the reports to the cluster, if several of the program run on one host. Default:
    /// [`default_instance`](crate::default_instance).
    ///
    /// The encryptors and decryptors of an embedded replica always report with the name of its member.
    pub fn instance(mut self, name: impl Into<String>) -> Self {
        self.source.instance = Some(name.into());
        self
    }

    /// Disables the reports that tell the cluster which version of the certificate this process uses.
    pub fn without_reports(mut self) -> Self {
        self.source.reports = false;
        self
    }

    /// Sets where the first version comes from if there is a cache. Default: a server within 5
    /// seconds, otherwise the cache.
    pub fn start(mut self, policy: StartPolicy) -> Self {
        self.source.start = policy;
        self
    }
}

impl<T> fmt::Debug for CertificateLoader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateLoader")
            .field("name", &self.source.name)
            .field("cache", &self.source.cache)
            .field("start", &self.source.start)
            .finish_non_exhaustive()
    }
}
