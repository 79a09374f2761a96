//! Encrypts data with the version of a certificate that the cluster uses.

use std::{fmt, sync::Arc};

use super::{
    CertificateChain, CertificateError, CertificateLoadError, CertificateLoader, CertificateName,
    CertificatePart, CertificatesClient, DecryptionError,
    envelope::{Encryptor, EnvelopeError},
    live::{Live, Version, VersionError, certificate_text},
};
use crate::{Revision, config::mirror::MirrorSnapshot};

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
}

impl CertificatesClient {
    /// Reads the version in use once, for a program that ends soon. A service uses [`live_encryptor`](Self::live_encryptor).
    pub async fn encryptor(&self, name: &CertificateName) -> Result<Encryptor, DecryptionError> {
        let found = self.get(name).await?;
        let chain = found.and_then(|found| found.chain);
        let chain = chain.ok_or_else(|| DecryptionError::Missing(name.clone()))?;
        Ok(Encryptor::new(chain.map_err(EnvelopeError::from)?)?)
    }

    /// Encrypts data with a certificate, and follows its renewals. The service needs a role with the rule
    /// `read:certificates/NAME/`, and no access to the private key.
    pub fn live_encryptor(&self, name: CertificateName) -> CertificateLoader<CertificateEncryptor> {
        // Not the prefix of a decryptor, so that each has its own cache and its own report.
        let prefix = name.key(CertificatePart::Certificate).to_string();
        CertificateLoader::new(&self.client, name, prefix, None).encrypting()
    }
}

impl CertificateLoader<CertificateEncryptor> {
    /// Loads the certificate. Fails if it is missing or not for encryption, or if neither a server nor the cache has it.
    pub async fn open(self) -> Result<CertificateEncryptor, CertificateLoadError> {
        let certificates = self.source.client.certificates();
        let name = self.source.name.clone();
        let live = Live::open(self.source, Arc::new(build)).await?;
        let trial = live.load().value.as_ref().map(|it| it.seal(&[]));
        match trial {
            None => Err(CertificateLoadError::Missing { name }),
            // The service can do its other work until the renewal arrives.
            Some(Ok(_) | Err(EnvelopeError::Certificate(CertificateError::Expired { .. }))) => {
                Ok(CertificateEncryptor {
                    certificates,
                    name,
                    live: Arc::new(live),
                })
            }
            Some(Err(why)) => Err(CertificateLoadError::NotForEncryption {
                name,
                why: why.to_string(),
            }),
        }
    }
}

impl CertificateEncryptor {
    /// Encrypts data. Fails if the certificate has expired, was destroyed, or is denied to this identity.
    pub async fn seal(&self, plaintext: &[u8]) -> Result<Vec<u8>, DecryptionError> {
        Ok(self.current().await?.seal(plaintext)?)
    }

    /// Like [`seal`](Self::seal), so that every change of the data is noticed; see [`Encryptor::seal_authenticated`].
    pub async fn seal_authenticated(&self, plaintext: &[u8]) -> Result<Vec<u8>, DecryptionError> {
        Ok(self.current().await?.seal_authenticated(plaintext)?)
    }

    /// A mirror that the cluster refuses may have a version whose private key is gone, so a server decides then.
    async fn current(&self) -> Result<Encryptor, DecryptionError> {
        let mirror = self.live.mirror();
        if mirror.is_reverted() || mirror.is_denied() {
            return self.certificates.encryptor(&self.name).await;
        }
        let encryptor = self.live.load().value.clone();
        encryptor.ok_or_else(|| DecryptionError::Missing(self.name.clone()))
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
