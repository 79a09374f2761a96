//! Trusted CA certificates for rustls that follow the cluster.

use std::{fmt, sync::Arc, time::Duration};

use holdfast_pki::RevocationList;
use holdfast_proto::Revision;
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::aws_lc_rs,
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject as _};

use super::{
    CertificateChain, CertificateError, CertificateInfo, CertificateLoadError, CertificateLoader,
    CertificateName, CertificatePart,
    live::{Live, Version, VersionError, certificate_text},
};
use crate::{CacheStatus, Client, mirror::MirrorSnapshot};

/// The CA certificates of a certificate in the cluster, as trusted roots for servers and clients
/// that use rustls.
///
/// The key `certificates/NAME/certificate` may contain several CA certificates, so that old and new
/// ones are trusted while a CA is replaced. rustls' own verifiers decide, and are rebuilt after each
/// change. Roots that cannot be read are ignored, and the previous ones stay in use.
///
/// Take the configuration for rustls from [`client_config`](Self::client_config),
/// [`mutual_client_config`](Self::mutual_client_config) or
/// [`TlsCertificate::mutual_server_config`](super::TlsCertificate::mutual_server_config). If you pass the roots to a builder
/// of rustls yourself, turn off resumption, because rustls does not ask its verifier about a resumed session.
///
/// Handshakes never block. Clones share the roots; updates stop when the last one is dropped.
///
/// ```no_run
/// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let roots = client.trusted_roots("service-ca".parse()?).open().await?;
/// let certificate = client.tls_certificate("web".parse()?).open().await?;
/// let connects = roots.mutual_client_config(&certificate);
/// let serves = certificate.mutual_server_config(&roots);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct TrustedRoots(Arc<Live<Verifiers>>);

/// The status of [`TrustedRoots`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TrustedRootsStatus {
    /// The trusted CA certificates.
    pub certificates: Vec<CertificateInfo>,
    /// The revision that wrote the trusted certificates.
    pub revision: Revision,
    /// Why newer CA certificates are not used, or why the cluster cannot be followed.
    pub problem: Option<String>,
    /// An upper bound of the time since the newest CA certificates were known; `Duration::MAX` if that is not
    /// known.
    pub age: Duration,
    /// The state of the roots' cache, if there is one.
    pub cache: Option<CacheStatus>,
}

struct Verifiers {
    of_servers: Arc<WebPkiServerVerifier>,
    of_clients: Arc<dyn ClientCertVerifier>,
    revocations: Vec<RevocationList>,
}

impl Verifiers {
    /// rustls would take the first list with the issuer's name, which a renewed CA shares with its predecessor.
    fn check_revocation(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        if self
            .revocations
            .iter()
            .any(|list| list.contains(certificate))
        {
            Err(rustls::CertificateError::Revoked.into())
        } else {
            Ok(())
        }
    }
}

impl Client {
    /// Prepares to load the CA certificates under a name for rustls, and to follow their changes. Nothing is
    /// read before `open`.
    ///
    /// The service needs a role with the rule `read:certificates/NAME/certificate`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let roots = client.trusted_roots("service-ca".parse()?).open().await?;
    /// let tls: holdfast_client::rustls::ClientConfig = roots.client_config();
    /// # Ok(()) }
    /// ```
    pub fn trusted_roots(&self, name: CertificateName) -> CertificateLoader<TrustedRoots> {
        // Not the private key of the CA.
        let prefix = name.key(CertificatePart::Certificate).to_string();
        CertificateLoader::new(self, name, prefix, None)
    }
}

impl CertificateLoader<TrustedRoots> {
    /// Loads the trusted roots, and follows their changes. [`Client::trusted_roots`] has an example.
    ///
    /// # Errors
    ///
    /// Returns [`CertificateLoadError::Denied`] if the cluster denies access. Unless a [cache](Self::cache) has
    /// usable roots, it also returns:
    ///
    /// * [`CertificateLoadError::Missing`] if the cluster has no such certificate.
    /// * [`CertificateLoadError::Unusable`] if a certificate cannot be read, or is not that of a CA.
    /// * [`CertificateLoadError::Read`] if no server delivers the roots.
    ///
    /// A cache folder that cannot be opened is a [`CertificateLoadError::Read`], too.
    pub async fn open(self) -> Result<TrustedRoots, CertificateLoadError> {
        let live = Live::open(self.source, Arc::new(build)).await?;
        Ok(TrustedRoots(Arc::new(live)))
    }
}

impl TrustedRoots {
    /// Returns the roots in use, and what prevents newer ones.
    pub fn status(&self) -> TrustedRootsStatus {
        let status = self.0.status();
        let in_use = self.0.load();
        TrustedRootsStatus {
            certificates: in_use.certificates.clone(),
            revision: in_use.revision,
            problem: status.problem,
            age: status.age,
            cache: status.cache,
        }
    }
}

impl ServerCertVerifier for TrustedRoots {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.load().value.check_revocation(end_entity)?;
        let verifier = &self.0.load().value.of_servers;
        verifier.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verifier = &self.0.load().value.of_servers;
        verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verifier = &self.0.load().value.of_servers;
        verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.load().value.of_servers.supported_verify_schemes()
    }
}

impl ClientCertVerifier for TrustedRoots {
    /// Returns no subjects, since a borrowed list cannot follow changes. Clients then offer the certificate
    /// that they have.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.load().value.check_revocation(end_entity)?;
        let verifier = &self.0.load().value.of_clients;
        verifier.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verifier = &self.0.load().value.of_clients;
        verifier.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verifier = &self.0.load().value.of_clients;
        verifier.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.load().value.of_clients.supported_verify_schemes()
    }
}

impl fmt::Debug for TrustedRoots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TrustedRoots").field(&self.status()).finish()
    }
}

fn build(
    name: &CertificateName,
    state: &MirrorSnapshot,
    _: Option<&Version<Verifiers>>,
) -> Result<Version<Verifiers>, VersionError> {
    let (pem, revision) = certificate_text(name, state)?;
    let lists = state
        .view
        .get(name.key(CertificatePart::Revocations).as_bytes());
    let revision = lists.map_or(revision, |lists| revision.max(lists.modified));
    let lists = lists.and_then(|lists| lists.value.as_ref()?.as_str());
    let mut roots = RootCertStore::empty();
    let mut certificates = Vec::new();
    for certificate in CertificateDer::pem_slice_iter(pem) {
        let certificate = certificate.map_err(damaged)?;
        let chain = CertificateChain::new(vec![certificate.clone()], None)?;
        let info = chain.info().clone();
        // rustls trusts what any root has signed, even if it is the certificate of a service.
        if !info.is_ca {
            let subject = info.subject;
            return Err(CertificateError::NotCa { subject }.into());
        }
        roots.add(certificate).map_err(damaged)?;
        certificates.push(info);
    }
    if certificates.is_empty() {
        return Err(damaged("it contains no certificate in PEM"));
    }
    let (roots, provider) = (Arc::new(roots), Arc::new(aws_lc_rs::default_provider()));
    let servers =
        WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
    let clients = WebPkiClientVerifier::builder_with_provider(roots, provider);
    Ok(Version {
        value: Verifiers {
            of_servers: servers.build().map_err(damaged)?,
            of_clients: clients.build().map_err(damaged)?,
            revocations: RevocationList::all_in(lists.unwrap_or_default().as_bytes())?,
        },
        certificates,
        revision,
    })
}

fn damaged(error: impl fmt::Display) -> VersionError {
    VersionError::Unusable(CertificateError::Damaged {
        what: "certificate",
        why: error.to_string(),
    })
}
