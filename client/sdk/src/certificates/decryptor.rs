//! Decrypts data with any version of a certificate of the cluster.

use std::{fmt, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use holdfast_model::{certificate::is_private_key, lost_key::KeyId};
use tokio::task::JoinSet;

use super::{
    CertificateChain, CertificateLoadError, CertificateLoader, CertificateName, CertificatesClient,
    KeyedCertificate,
    envelope::{self, Accepted, EnvelopeError},
    live::{Live, Usage, Version, VersionError, certificate_text},
};
use crate::{
    Entry, Key, Mirror, ReadError, Revision, Secret, Value,
    held_keys::{HeldKey, HeldKeys, SharedKeys},
    mirror::MirrorSnapshot,
};

/// Decrypts data with any version of a certificate that the cluster keeps.
///
/// It follows the cluster and reports which versions it has. A renewed certificate is used for encryption only after
/// every running service has its private key, so data stays readable while no server answers; with a
/// [cache](CertificateLoader::cache) also after a restart. If the cluster loses a version, as in a restore, that version
/// still decrypts here.
///
/// Clones share the versions; updates stop when the last one is dropped.
///
/// ```no_run
/// use holdfast_client::{Client, certificates::CertificateName};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let name: CertificateName = "mail".parse()?;
/// let encryptor = client.certificates().live_encryptor(name.clone()).open().await?;
/// let message = encryptor.seal_authenticated(b"only services with this certificate can read it").await?;
///
/// let decryptor = client.certificates().decryptor(name, "read mail").open().await?;
/// let plaintext = decryptor.open_authenticated(&message).await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct CertificateDecryptor {
    certificates: CertificatesClient,
    name: CertificateName,
    live: Arc<Live<Vec<KeyedCertificate>>>,
    held: SharedKeys,
    _task: Arc<JoinSet<()>>,
}

/// Why data could not be encrypted or decrypted with a certificate of the cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecryptionError {
    /// The data or the certificate does not allow the encryption or decryption.
    #[error(transparent)]
    Envelope(#[from] EnvelopeError),
    /// The certificate could not be read from the cluster.
    #[error("the certificate could not be read: {0}")]
    Read(#[from] ReadError),
    /// The cluster has no certificate with this name.
    #[error("there is no certificate {0}; issue or import one with the purpose encryption")]
    Missing(CertificateName),
    /// During an outage, the cache folder could not note the version, or the embedded replica has ended, so nothing was encrypted.
    #[error("{0}")]
    NotMarked(String),
}

impl CertificatesClient {
    /// Prepares to decrypt data with all versions of a certificate. Nothing is read before `open`.
    ///
    /// The service needs a role with the rule `read,reveal:certificates/NAME/`. The audit log records each private key that is
    /// read, with `reason`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let decryptor = client
    ///     .certificates()
    ///     .decryptor("mail".parse()?, "read mail")
    ///     .cache("/var/lib/mail/keys")
    ///     .open()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn decryptor(
        &self,
        name: CertificateName,
        reason: &str,
    ) -> CertificateLoader<CertificateDecryptor> {
        let prefix = name.prefix();
        CertificateLoader::new(&self.client, name, prefix, Some(reason.to_owned()))
            .revealing(|key| is_private_key(key) && key.as_bytes().ends_with(b"/key"))
    }
}

impl CertificateLoader<CertificateDecryptor> {
    /// Loads the private keys of all versions of the certificate, and follows its renewals. [`CertificatesClient::decryptor`]
    /// has an example.
    ///
    /// # Errors
    ///
    /// * [`CertificateLoadError::Missing`] if the cluster has no such certificate, and the cache has no version of it.
    /// * [`CertificateLoadError::Unusable`] if a version or its key cannot be read, and the cache has no usable ones.
    /// * [`CertificateLoadError::Denied`] if the cluster denies access.
    /// * [`CertificateLoadError::Read`] if neither a server nor the cache delivers the keys.
    pub async fn open(self) -> Result<CertificateDecryptor, CertificateLoadError> {
        self.load().await
    }

    fn load(mut self) -> BoxFuture<'static, Result<CertificateDecryptor, CertificateLoadError>> {
        Box::pin(async move {
            self.source.usage = Usage::Decrypts;
            let (source, name) = (&self.source, self.source.name.clone());
            let (folder, cache_key) = (source.cache.clone(), source.cache_key.clone());
            let versions = |state: &MirrorSnapshot| held_versions(&name, state);
            let mut keys = HeldKeys::before_mirror(
                &source.client,
                folder,
                cache_key,
                &source.prefix,
                versions,
            )
            .await;
            self.source.unreadable = keys.unreadable().clone();
            let source = &self.source;
            let live = match Live::open(source.clone(), Arc::new(build)).await {
                // The cluster may have lost the whole certificate.
                Err(missing @ CertificateLoadError::Missing { .. }) => {
                    keys.remember(Vec::new()).await;
                    keys.review(true).await;
                    if keys.absent().is_empty() {
                        return Err(missing);
                    }
                    Live::open(source.clone(), Arc::new(build_or_empty)).await?
                }
                opened => opened?,
            };
            let mirror = live.mirror().clone();
            keys.remember(versions(&mirror.snapshot())).await;
            keys.review_at_start(&mirror).await;
            let (held, mut task) = (keys.shared(), JoinSet::new());
            task.spawn(mirror.supervise(hold(name.clone(), mirror.clone(), keys)));
            Ok(CertificateDecryptor {
                certificates: source.client.certificates(),
                name,
                live: Arc::new(live),
                held,
                _task: Arc::new(task),
            })
        })
    }
}

impl CertificateDecryptor {
    /// Decrypts an envelope with the version of the certificate for which it was encrypted, also an expired one.
    ///
    /// The call also accepts data that is [not authenticated](super::envelope#limits), such as that of .NET.
    ///
    /// # Errors
    ///
    /// * [`DecryptionError::Envelope`] with the errors of [`envelope::open_unauthenticated`], such as
    ///   [`EnvelopeError::NoRecipient`] if no version fits.
    /// * [`DecryptionError::Read`] once the cluster has denied the certificate to this identity, or if no known version fits
    ///   and no majority answers.
    pub async fn open_unauthenticated(&self, envelope: &[u8]) -> Result<Secret, DecryptionError> {
        self.open_if(Accepted::All, envelope).await
    }

    /// Decrypts an authenticated envelope with the version of the certificate for which it was encrypted. It refuses data that
    /// someone could have changed; see [`envelope::open_authenticated`].
    ///
    /// # Errors
    ///
    /// Returns the errors of [`open_unauthenticated`](Self::open_unauthenticated). [`DecryptionError::Envelope`] holds
    /// [`EnvelopeError::Damaged`] if the data was changed, and
    /// [`EnvelopeError::NotAuthenticated`] if the envelope does not use AES-GCM.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(decryptor: holdfast_client::certificates::CertificateDecryptor) -> Result<(), Box<dyn std::error::Error>> {
    /// let letter = decryptor.open_authenticated(&std::fs::read("letter.p7m")?).await?;
    /// let text: &str = letter.text()?;
    /// # Ok(()) }
    /// ```
    pub async fn open_authenticated(&self, envelope: &[u8]) -> Result<Secret, DecryptionError> {
        self.open_if(Accepted::Authenticated, envelope).await
    }

    async fn open_if(
        &self,
        accepted: Accepted,
        envelope: &[u8],
    ) -> Result<Secret, DecryptionError> {
        let mirror = self.live.mirror();
        if mirror.is_denied() {
            let message = mirror.problem().unwrap_or_default();
            return Err(ReadError::Denied { message }.into());
        }
        match self.open_with_known(accepted, envelope) {
            Err(EnvelopeError::NoRecipient { .. }) => {
                // Another node may have just encrypted it with a new certificate.
                let newest = self.certificates.get(&self.name).await?;
                if let Some(newest) = newest {
                    self.live.wait_for(newest.modified, TIMEOUT).await;
                }
                Ok(self.open_with_known(accepted, envelope)?)
            }
            opened => Ok(opened?),
        }
    }

    /// Lost versions always take part, because one may have the serial number of another version.
    fn open_with_known(&self, accepted: Accepted, data: &[u8]) -> Result<Secret, EnvelopeError> {
        let versions = self.live.load();
        let parse = |key: &HeldKey| {
            KeyedCertificate::from_pem(key.certificate().as_bytes(), key.secret().expose())
        };
        let is_lost = |id: &KeyId| {
            let mut known = versions.certificates.iter();
            !known.any(|it| matches!(id, KeyId::Certificate(_, held) if *held == it.fingerprint))
        };
        let held = self.held.load();
        let lost: Vec<_> = held
            .iter()
            .filter(|(id, _)| is_lost(id))
            .flat_map(|(_, key)| parse(key))
            .collect();
        let (plaintext, version) =
            envelope::open_by(versions.value.iter().chain(&lost), accepted, data)?;
        self.live.note_use(&version.chain().info().fingerprint);
        Ok(plaintext)
    }
}

impl fmt::Debug for CertificateDecryptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateDecryptor")
            .field("name", &self.name)
            .field("versions", &self.live.load().certificates)
            .finish_non_exhaustive()
    }
}

/// All versions, the one in use first.
fn build(
    name: &CertificateName,
    state: &MirrorSnapshot,
    _: Option<&Version<Vec<KeyedCertificate>>>,
) -> Result<Version<Vec<KeyedCertificate>>, VersionError> {
    let (_, revision) = certificate_text(name, state)?;
    let mut versions = Vec::new();
    let range = name.range();
    for entry in state.view.range(&range) {
        let Some((certificate, key)) = version(entry) else {
            continue;
        };
        // A version that is being retired has no key any more.
        if let Some(key) = state.view.get(key.as_bytes()) {
            let key = state.secrets.get(key).ok_or(VersionError::Sealed)?;
            let version = KeyedCertificate::from_pem(certificate.as_bytes(), key.expose())?;
            versions.push(version);
        }
    }
    let certificates = versions.iter().map(|one| one.chain().info().clone());
    Ok(Version {
        certificates: certificates.collect(),
        value: versions,
        revision,
    })
}

fn build_or_empty(
    name: &CertificateName,
    state: &MirrorSnapshot,
    in_use: Option<&Version<Vec<KeyedCertificate>>>,
) -> Result<Version<Vec<KeyedCertificate>>, VersionError> {
    match build(name, state, in_use) {
        Err(VersionError::Missing) => Ok(Version {
            value: Vec::new(),
            certificates: Vec::new(),
            revision: Revision::after(None),
        }),
        built => built,
    }
}

/// Passes each state of the mirror to `keys`.
async fn hold(name: CertificateName, mirror: Mirror, mut keys: HeldKeys) {
    let mut changes = mirror.watch_from(0);
    loop {
        match tokio::time::timeout(REVIEW_INTERVAL, changes.changed()).await {
            Ok(true) => {
                keys.remember(held_versions(&name, &mirror.snapshot()))
                    .await
            }
            Ok(false) => return,
            Err(_) => {}
        }
        keys.review(mirror.is_allowed()).await;
    }
}

/// The versions whose private keys have arrived.
fn held_versions(name: &CertificateName, state: &MirrorSnapshot) -> Vec<HeldKey> {
    let held = |entry: &Arc<Entry>| {
        let (pem, key) = version(entry)?;
        let key = state.view.get(key.as_bytes())?;
        let chain = CertificateChain::first_in(pem.as_bytes()).ok()?;
        let id = KeyId::Certificate(name.clone(), chain.info().fingerprint.clone());
        Some(HeldKey::new(
            &id,
            Some(key),
            pem.into(),
            state.secrets.get(key)?.clone(),
        ))
    };
    state.view.iter().filter_map(held).collect()
}

/// The certificate in an entry, and where its private key is. `None` for other entries.
fn version(entry: &Entry) -> Option<(&str, Key)> {
    let (_, part) = CertificateName::of_key(&entry.key)?;
    let is_version = part == "certificate" || part.ends_with("/certificate");
    let folder = entry.key.as_str()?.strip_suffix("certificate")?;
    match &entry.value {
        Some(Value::Text(certificate)) if is_version => {
            let key = Key::try_from(format!("{folder}key").as_str()).ok()?;
            Some((certificate, key))
        }
        _ => None,
    }
}

const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);
