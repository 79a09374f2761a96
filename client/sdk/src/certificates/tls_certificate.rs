//! Certificates for rustls that follow the cluster.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::future::BoxFuture;
use holdfast_proto::{Revision, Value};
use rustls::{
    SignatureScheme,
    client::ResolvesClientCert,
    crypto::aws_lc_rs,
    server::{ClientHello, ResolvesServerCert},
    sign::{CertifiedKey, SigningKey},
};

use super::{
    CertificateChain, CertificateError, CertificateInfo, CertificateLoadError, CertificateLoader,
    CertificateName, CertificatePart, KeyUri, KeyedCertificate,
    live::{BuildVersion, Live, Version, VersionError, certificate_text},
};
use crate::{CacheStatus, Client, mirror::MirrorSnapshot};

/// A certificate of the cluster with its private key, for servers and clients that use rustls.
///
/// After a renewal, the next handshake uses the new version; open connections continue. A version
/// is ignored if its key does not match, if it cannot be read, or if it is not valid now while the
/// current one is. [`TlsCertificate::status`] then has the reason, and it is logged once.
///
/// Handshakes never block. Clones share the certificate; updates stop when the last one is dropped.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let certificate = client
///     .tls_certificate("web".parse()?)
///     .cache("/var/lib/web/certificate")
///     .open()
///     .await?;
/// let server: holdfast_client::rustls::ServerConfig = certificate.server_config();
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct TlsCertificate(Arc<Live<Arc<CertifiedKey>>>);

/// The status of a [`TlsCertificate`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsCertificateStatus {
    /// The details of the certificate in use, such as its fingerprint and expiry.
    pub certificate: CertificateInfo,
    /// The revision that wrote the certificate in use.
    pub revision: Revision,
    /// Why a newer version is not used, why the cluster cannot be followed, or that the certificate
    /// has expired.
    pub problem: Option<String>,
    /// An upper bound of the time since the newest version was known; `Duration::MAX` if that is not known.
    pub age: Duration,
    /// The state of the certificate's cache, if there is one.
    pub cache: Option<CacheStatus>,
}

impl Client {
    /// Prepares to load a certificate with its private key for rustls, and to follow its renewals. Nothing is read before
    /// `open`.
    ///
    /// The service needs a role with the rule `read,reveal:certificates/NAME/`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let certificate = client.tls_certificate("web".parse()?).open().await?;
    /// let server: holdfast_client::rustls::ServerConfig = certificate.server_config();
    /// # Ok(()) }
    /// ```
    pub fn tls_certificate(&self, name: CertificateName) -> CertificateLoader<TlsCertificate> {
        let prefix = name.prefix();
        let reason = format!("TLS with the certificate {name}");
        CertificateLoader::new(self, name, prefix, Some(reason))
            .revealing(|key| CertificateName::of_key(key).is_some_and(|(_, part)| part == "key"))
    }
}

impl CertificateLoader<TlsCertificate> {
    /// Loads the certificate with its private key, and follows its renewals. [`Client::tls_certificate`] has an example.
    ///
    /// # Errors
    ///
    /// Returns [`CertificateLoadError::Denied`] if the cluster denies access. Unless a [cache](Self::cache) has a usable
    /// version, it also returns:
    ///
    /// * [`CertificateLoadError::Missing`] if the cluster has no such certificate.
    /// * [`CertificateLoadError::Unusable`] if the certificate or its key cannot be used.
    /// * [`CertificateLoadError::Read`] if no server delivers them.
    ///
    /// A cache folder that cannot be opened is a [`CertificateLoadError::Read`], too.
    pub async fn open(self) -> Result<TlsCertificate, CertificateLoadError> {
        self.load().await
    }

    fn load(self) -> BoxFuture<'static, Result<TlsCertificate, CertificateLoadError>> {
        Box::pin(async move {
            #[cfg(feature = "hsm")]
            let module = self.security_module;
            let build: BuildVersion<_> = Arc::new(move |name, state, in_use| {
                let external = |uri: &KeyUri, chain: &CertificateChain| {
                    #[cfg(feature = "hsm")]
                    if let Some(module) = &module {
                        return module.signing_key(uri, chain).map(|key| Arc::new(key) as _);
                    }
                    Err(no_module(uri, chain))
                };
                build(name, state, in_use, external)
            });
            let live = Live::open(self.source, build).await?;
            Ok(TlsCertificate(Arc::new(live)))
        })
    }

    /// Uses this security module if the private key is in one.
    #[cfg(feature = "hsm")]
    pub fn security_module(mut self, module: super::SecurityModule) -> Self {
        self.security_module = Some(module);
        self
    }
}

impl TlsCertificate {
    /// Returns the certificate in use, and what prevents a newer one. The call asks no server.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::Timestamp;
    ///
    /// # fn example(certificate: holdfast_client::certificates::TlsCertificate) {
    /// let status = certificate.status();
    /// println!("valid until {}", Timestamp::from(status.certificate.not_after));
    /// if let Some(problem) = status.problem {
    ///     eprintln!("{problem}");
    /// }
    /// # }
    /// ```
    pub fn status(&self) -> TlsCertificateStatus {
        let status = self.0.status();
        let in_use = self.0.load();
        let certificate = in_use.certificates[0].clone();
        let invalid = check_validity(&certificate, SystemTime::now()).err();
        TlsCertificateStatus {
            certificate,
            revision: in_use.revision,
            problem: status.problem.or_else(|| Some(invalid?.to_string())),
            age: status.age,
            cache: status.cache,
        }
    }

    fn certified_key(&self) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.load().value))
    }
}

impl ResolvesServerCert for TlsCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.certified_key()
    }
}

impl ResolvesClientCert for TlsCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.certified_key()
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl fmt::Debug for TlsCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TlsCertificate")
            .field(&self.status())
            .finish()
    }
}

fn build(
    name: &CertificateName,
    state: &MirrorSnapshot,
    in_use: Option<&Version<Arc<CertifiedKey>>>,
    external: impl Fn(&KeyUri, &CertificateChain) -> Result<Arc<dyn SigningKey>, CertificateError>,
) -> Result<Version<Arc<CertifiedKey>>, VersionError> {
    let (certificate, written) = certificate_text(name, state)?;
    let check = |info: &CertificateInfo| {
        let now = SystemTime::now();
        let is_valid = |in_use: &Version<_>| check_validity(&in_use.certificates[0], now).is_ok();
        if in_use.is_some_and(is_valid) {
            check_validity(info, now)
        } else {
            Ok(())
        }
    };
    if let Some(entry) = state.view.get(name.key(CertificatePart::KeyUri).as_bytes()) {
        let Some(Value::Text(uri)) = &entry.value else {
            return Err(CertificateError::KeyUri("it is not stored as text".to_owned()).into());
        };
        let chain = CertificateChain::from_pem(certificate)?;
        check(chain.info())?;
        let key = external(&uri.parse()?, &chain)?;
        return Ok(Version {
            value: Arc::new(CertifiedKey::new(chain.certificates().to_vec(), key)),
            certificates: vec![chain.info().clone()],
            revision: written.max(entry.modified),
        });
    }
    let key = state.view.get(name.key(CertificatePart::Key).as_bytes());
    let key = key.ok_or(CertificateError::NoKey)?;
    if !key.is_secret() {
        let why = "it is not stored as a secret".to_owned();
        let what = "private key";
        return Err(CertificateError::Damaged { what, why }.into());
    }
    let secret = state.secrets.get(key).ok_or(VersionError::Sealed)?;
    let keyed = KeyedCertificate::from_pem(certificate, secret.expose())?;
    let info = keyed.chain().info();
    check(info)?;
    let chain = keyed.chain().certificates().to_vec();
    let provider = aws_lc_rs::default_provider();
    let signing_key = provider
        .key_provider
        .load_private_key(keyed.key().to_rustls());
    let signing_key = signing_key.map_err(|_| CertificateError::UnknownKey)?;
    Ok(Version {
        // The key is known to match. `CertifiedKey::from_der` would check that again, with a parser that refuses version 1.
        value: Arc::new(CertifiedKey::new(chain, signing_key)),
        certificates: vec![info.clone()],
        revision: written.max(key.modified),
    })
}

fn no_module(uri: &KeyUri, chain: &CertificateChain) -> CertificateError {
    CertificateError::SecurityModule(format!(
        "the private key of {} is in a security module ({uri}), and this service has none; use the feature `hsm` and \
         `CertificateLoader::security_module`",
        chain.info().subject
    ))
}

/// Refuses a certificate that has expired or is not valid yet.
fn check_validity(certificate: &CertificateInfo, now: SystemTime) -> Result<(), CertificateError> {
    let subject = certificate.subject.clone();
    let text =
        |at| jiff::Timestamp::try_from(at).map_or_else(|_| "?".to_owned(), |at| at.to_string());
    if now >= certificate.not_after {
        let at = text(certificate.not_after);
        return Err(CertificateError::Expired { subject, at });
    }
    if now < certificate.not_before {
        let at = text(certificate.not_before);
        return Err(CertificateError::NotYetValid { subject, at });
    }
    Ok(())
}
