//! Encrypts data with the version of a certificate that the cluster uses.

use std::{fmt, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use holdfast_model::lost_key::KeyId;
use tokio::task::JoinSet;

use super::{
    CertificateChain, CertificateError, CertificateLoadError, CertificateLoader, CertificateName,
    CertificatePart, CertificatesClient, DecryptionError,
    envelope::{Encryptor, EnvelopeError},
    key_retention::{self, KeyRetention},
    live::{Live, Version, VersionError, certificate_text},
};
use crate::{
    Mirror, Revision, Secret,
    held_keys::{
        HeldKey, HeldKeys,
        key_marks::{self, KeyMarks},
    },
    mirror::MirrorSnapshot,
};

/// Encrypts data with a certificate, and follows its renewals.
///
/// It works while no server answers; with a [cache](CertificateLoader::cache) also after a restart. It reports which
/// version it uses, and the cluster retires no older version until every encryptor has moved on.
///
/// Clones share the certificate; updates stop when the last one is dropped. See [`CertificateDecryptor`](super::CertificateDecryptor)
/// for an example.
#[derive(Clone)]
pub struct CertificateEncryptor {
    certificates: CertificatesClient,
    name: CertificateName,
    /// `None`: the certificate was destroyed.
    live: Arc<Live<Option<Encryptor>>>,
    marks: KeyMarks,
    retention: Arc<KeyRetention>,
    _task: Arc<JoinSet<()>>,
}

impl CertificatesClient {
    /// Returns an encryptor for the version of a certificate that is in use now, for a program that ends soon. A service uses
    /// [`live_encryptor`](Self::live_encryptor), which follows renewals.
    ///
    /// # Errors
    ///
    /// * [`DecryptionError::Missing`] if there is no such certificate.
    /// * [`DecryptionError::Envelope`] if the certificate has expired, if its key cannot encrypt, if its settings cannot be
    ///   read, or if [its purpose is not `encryption`](EnvelopeError::KeyNotKept).
    /// * [`DecryptionError::Read`] if no majority answers, or if access is denied.
    pub async fn encryptor(&self, name: &CertificateName) -> Result<Encryptor, DecryptionError> {
        let missing = || DecryptionError::Missing(name.clone());
        let found = self.get(name).await?.ok_or_else(missing)?;
        let settings = found.settings.map_err(EnvelopeError::from)?;
        key_retention::check(name, settings.purpose)?;
        let chain = found.chain.ok_or_else(missing)?;
        Ok(Encryptor::new(chain.map_err(EnvelopeError::from)?)?)
    }

    /// Prepares to encrypt data with a certificate, and to follow its renewals. Nothing is read before `open`.
    ///
    /// The service needs a role with the rule `read:certificates/NAME/`, and no access to the private key.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let encryptor = client
    ///     .certificates()
    ///     .live_encryptor("mail".parse()?)
    ///     .cache("/var/lib/mail/keys")
    ///     .open()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn live_encryptor(&self, name: CertificateName) -> CertificateLoader<CertificateEncryptor> {
        // Not the prefix of a decryptor, so that each has its own cache and its own report.
        let prefix = name.key(CertificatePart::Certificate).to_string();
        CertificateLoader::new(&self.client, name, prefix, None).encrypting()
    }
}

impl CertificateLoader<CertificateEncryptor> {
    /// Loads the certificate for encryption, and follows its renewals. [`CertificatesClient::live_encryptor`] has an example.
    ///
    /// The call succeeds if the certificate has expired, if its purpose is not known yet, or if the cluster has lost a
    /// certificate that the cache has had. Only encryption fails then.
    ///
    /// # Errors
    ///
    /// * [`CertificateLoadError::Missing`] if the cluster has no such certificate.
    /// * [`CertificateLoadError::NotForEncryption`] if its purpose is not `encryption`, or if its key or usage does not allow
    ///   encryption.
    /// * [`CertificateLoadError::Unusable`] if the certificate cannot be read.
    /// * [`CertificateLoadError::Denied`] if the cluster denies the certificate or its settings.
    /// * [`CertificateLoadError::Read`] if neither a server nor the cache delivers the certificate.
    pub async fn open(self) -> Result<CertificateEncryptor, CertificateLoadError> {
        self.load().await
    }

    fn load(self) -> BoxFuture<'static, Result<CertificateEncryptor, CertificateLoadError>> {
        Box::pin(async move {
            let certificates = self.source.client.certificates();
            let name = self.source.name.clone();
            let source = &self.source;
            let mut keys = HeldKeys::without_secrets(
                &source.client,
                source.cache.clone(),
                source.cache_key.clone(),
                &source.prefix,
                &name.prefix(),
            )
            .await;
            let marks = keys.marks().clone();
            let live = Live::open(source.clone(), Arc::new(build)).await?;
            // Also if the start fails, because the cluster may have lost the whole certificate.
            remember(&name, live.mirror(), &mut keys).await;
            keys.review_at_start(live.mirror()).await;
            let retention = KeyRetention::open(source, live.mirror().origin()).await?;
            let is_kept = retention.check_at_start(source).await;
            let encryptor = live.load().value.clone();
            let trial = encryptor.map(|it| is_kept.and_then(|()| it.seal_authenticated(&[])));
            match trial {
                None if keys.absent().is_empty() => Err(CertificateLoadError::Missing { name }),
                // The service can do its other work until the lost certificate or the renewal arrives.
                None
                | Some(Ok(_) | Err(EnvelopeError::Certificate(CertificateError::Expired { .. }))) =>
                {
                    let mut task = JoinSet::new();
                    let mirror = live.mirror();
                    task.spawn(mirror.supervise(hold(name.clone(), mirror.clone(), keys)));
                    Ok(CertificateEncryptor {
                        certificates,
                        name,
                        live: Arc::new(live),
                        marks,
                        retention: Arc::new(retention),
                        _task: Arc::new(task),
                    })
                }
                Some(Err(why)) => Err(CertificateLoadError::NotForEncryption {
                    name,
                    why: why.to_string(),
                }),
            }
        })
    }
}

impl CertificateEncryptor {
    /// Encrypts data with the certificate and AES-256-CBC, for readers such as .NET.
    /// [A change of the envelope](super::envelope#limits) is not noticed.
    ///
    /// # Errors
    ///
    /// Returns the errors of [`seal_authenticated`](Self::seal_authenticated).
    pub async fn seal_unauthenticated(&self, plaintext: &[u8]) -> Result<Vec<u8>, DecryptionError> {
        Ok(self.current().await?.seal_unauthenticated(plaintext)?)
    }

    /// Encrypts data with the certificate and AES-256-GCM, so that every change of the envelope is noticed. Returns DER, which
    /// [`CertificateDecryptor::open_authenticated`](super::CertificateDecryptor::open_authenticated) reads.
    ///
    /// # Errors
    ///
    /// * [`DecryptionError::Envelope`] if the data exceeds 1 GiB, if the certificate has expired, or if it has got another
    ///   purpose than `encryption`.
    /// * [`DecryptionError::Missing`] if the certificate was destroyed or lost.
    /// * [`DecryptionError::Read`] if the cluster denies the certificate or its settings to this identity, or if its purpose is
    ///   not known and no majority answers.
    /// * [`DecryptionError::NotMarked`] if the cache cannot note the use of the version during an outage, or if the embedded
    ///   replica has ended.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(encryptor: holdfast_client::certificates::CertificateEncryptor) -> Result<(), Box<dyn std::error::Error>> {
    /// let envelope = encryptor.seal_authenticated(b"Dear customer").await?;
    /// std::fs::write("letter.p7m", envelope)?;
    /// # Ok(()) }
    /// ```
    pub async fn seal_authenticated(&self, plaintext: &[u8]) -> Result<Vec<u8>, DecryptionError> {
        Ok(self.current().await?.seal_authenticated(plaintext)?)
    }

    /// A mirror that the cluster refuses may have a version whose private key is gone, so a server decides then. It also does
    /// while the purpose is not known.
    async fn current(&self) -> Result<Encryptor, DecryptionError> {
        self.marks
            .check_replica()
            .await
            .map_err(DecryptionError::NotMarked)?;
        let mirror = self.live.mirror();
        if mirror.is_reverted() || mirror.is_denied() {
            return self.certificates.encryptor(&self.name).await;
        }
        let is_confirmed = key_marks::is_confirmed(mirror);
        let state = mirror.snapshot();
        let mut version = Arc::clone(&self.live.load());
        // The confirmation is about the mirror, which has a new version while the cache is still being written.
        if certificate_text(&self.name, &state)
            .is_ok_and(|(_, written)| written != version.revision)
            && let Ok(newest) = build(&self.name, &state, None)
        {
            version = Arc::new(newest);
        }
        let encryptor = version.value.clone();
        let encryptor = encryptor.ok_or_else(|| DecryptionError::Missing(self.name.clone()))?;
        let Some(purpose) = self.retention.purpose() else {
            return self.certificates.encryptor(&self.name).await;
        };
        key_retention::check(&self.name, purpose)?;
        if let Some(id) = id_of(&self.name, &version).filter(|_| !is_confirmed) {
            let marked = self.marks.set(&id).await;
            marked.map_err(|error| DecryptionError::NotMarked(error.to_string()))?;
        }
        Ok(encryptor)
    }
}

impl fmt::Debug for CertificateEncryptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateEncryptor")
            .field("name", &self.name)
            .field("version", &self.live.load().certificates)
            .finish_non_exhaustive()
    }
}

/// Tells the cluster of versions that it lacks. Nobody else may know that data needs them.
async fn hold(name: CertificateName, mirror: Mirror, mut keys: HeldKeys) {
    let mut changes = mirror.watch_from(0);
    while tokio::time::timeout(REVIEW_INTERVAL, changes.changed()).await != Ok(false) {
        remember(&name, &mirror, &mut keys).await;
        keys.review(mirror.is_allowed()).await;
    }
}

/// Passes the version in use to `keys`, and ends its mark if a majority confirms it.
async fn remember(name: &CertificateName, mirror: &Mirror, keys: &mut HeldKeys) {
    let is_confirmed = key_marks::is_confirmed(mirror);
    let state = mirror.snapshot();
    let in_use = build(name, &state, None)
        .ok()
        .and_then(|it| id_of(name, &it));
    if let Some(id) = in_use.as_ref().filter(|_| is_confirmed) {
        keys.marks().clear(id).await;
    }
    let entry = state
        .view
        .get(name.key(CertificatePart::Certificate).as_bytes());
    let held = in_use
        .zip(entry)
        .map(|(id, entry)| HeldKey::new(&id, Some(entry), "".into(), Secret::from(Vec::new())));
    keys.remember(Vec::from_iter(held)).await;
}

fn id_of<T>(name: &CertificateName, version: &Version<T>) -> Option<KeyId> {
    let fingerprint = version.certificates.first()?.fingerprint.clone();
    Some(KeyId::Certificate(name.clone(), fingerprint))
}

/// Even a missing certificate replaces the one in use, because nobody could decrypt what that encrypts.
fn build(
    name: &CertificateName,
    state: &MirrorSnapshot,
    _: Option<&Version<Option<Encryptor>>>,
) -> Result<Version<Option<Encryptor>>, VersionError> {
    let (chain, revision) = match certificate_text(name, state) {
        Ok((pem, revision)) => (Some(CertificateChain::from_pem(pem)?), revision),
        Err(VersionError::Missing) => (None, Revision::after(None)),
        Err(error) => return Err(error),
    };
    Ok(Version {
        certificates: chain.iter().map(|it| it.info().clone()).collect(),
        value: chain.map(Encryptor::unchecked),
        revision,
    })
}

const REVIEW_INTERVAL: Duration = Duration::from_secs(2);
