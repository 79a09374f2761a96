//! Verification of a server's certificate: a peer must be the expected node, and a joining node must reach a cluster
//! whose CA matches the pin in its token. A joining node ignores dates, because nobody has confirmed its clock.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use holdfast_proto::NodeName;
use parking_lot::Mutex;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{Trust, provider, signature};
use crate::identity::{
    CaPin, Identity,
    dates::{nearest_valid_time, verification_time},
};

/// Decides whether a server is the expected one.
pub trait Check: fmt::Debug + Send + Sync {
    /// Checks the certificates that the server sent. [`Verifier`] checks that the server has the key of the first.
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error>;
}

/// Adapts a [`Check`] to rustls, for TLS 1.3 only. The dialled host name is ignored.
#[derive(Debug)]
pub struct Verifier<C>(C);

impl<C: Check> Verifier<C> {
    /// Creates a verifier that uses this check.
    pub fn new(check: C) -> Self {
        Self(check)
    }
}

/// Accepts exactly one node of one cluster, at any address.
pub struct NamedNode {
    trust: Arc<Trust>,
    name: NodeName,
    was_logged: AtomicBool,
}

impl NamedNode {
    /// Creates a check that accepts the node of this name in the cluster of `trust`.
    pub fn new(trust: Arc<Trust>, name: NodeName) -> Self {
        Self {
            trust,
            name,
            was_logged: AtomicBool::new(false),
        }
    }

    /// An unknown CA may belong to a cluster that was restored from a backup of this one. Then this node is the one
    /// that does not belong there, and its operator has to know. Logged once.
    fn explain(&self, error: Error) -> Error {
        use CertificateError::{BadSignature, UnknownIssuer};
        let Error::InvalidCertificate(UnknownIssuer | BadSignature) = error else {
            return error;
        };
        if !self.was_logged.swap(true, Ordering::Relaxed) {
            tracing::warn!(in_place_of = %self.name, "{ANOTHER_CLUSTER}");
        }
        Error::General(ANOTHER_CLUSTER.to_owned())
    }
}

impl fmt::Debug for NamedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NamedNode({})", self.name)
    }
}

/// Accepts any node of a cluster whose CA has the pinned key, and remembers the certificate of that CA.
#[derive(Debug)]
pub struct PinnedAuthority {
    pin: CaPin,
    cluster: String,
    found: Mutex<Option<CertificateDer<'static>>>,
    has_met_other_cluster: AtomicBool,
}

impl PinnedAuthority {
    /// Creates a check that accepts the cluster with this id and this pin of its CA.
    pub fn new(pin: CaPin, cluster: &str) -> Self {
        Self {
            pin,
            cluster: cluster.to_owned(),
            found: Mutex::default(),
            has_met_other_cluster: AtomicBool::new(false),
        }
    }

    fn other_cluster(&self, why: String) -> Error {
        self.has_met_other_cluster.store(true, Ordering::Relaxed);
        Error::General(why)
    }
}

impl Verifier<PinnedAuthority> {
    /// Returns the certificate of the CA, once a server has matched the pin.
    pub fn authority(&self) -> Option<CertificateDer<'static>> {
        self.0.found.lock().clone()
    }

    /// Whether a handshake has failed because the server is no node of the cluster.
    pub fn has_met_other_cluster(&self) -> bool {
        self.0.has_met_other_cluster.load(Ordering::Relaxed)
    }
}

/// Accepts any node of a cluster whose id proves that its founder knew a secret, and remembers the cluster.
pub struct DerivedCluster {
    /// The keys of the spellings of the secret.
    secrets: Vec<[u8; 32]>,
    found: Mutex<Option<(String, CaPin)>>,
    has_met_node: AtomicBool,
}

impl DerivedCluster {
    pub fn new(secrets: Vec<[u8; 32]>) -> Self {
        Self {
            secrets,
            found: Mutex::default(),
            has_met_node: AtomicBool::new(false),
        }
    }
}

/// The id of the cluster whose CA has this public key, if its founder knew the secret.
pub fn derived_cluster_id(secret: &[u8; 32], public_key: &[u8]) -> String {
    let hash = blake3::keyed_hash(secret, public_key);
    hex::encode(&hash.as_bytes()[..16])
}

impl fmt::Debug for DerivedCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DerivedCluster")
    }
}

impl Verifier<DerivedCluster> {
    /// The id of the cluster and the pin of its CA, once a server has proven itself.
    pub fn cluster(&self) -> Option<(String, CaPin)> {
        self.0.found.lock().clone()
    }

    /// Whether the server was a node of any cluster.
    pub fn has_met_node(&self) -> bool {
        self.0.has_met_node.load(Ordering::Relaxed)
    }
}

impl Check for DerivedCluster {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let Identity::Node { cluster, .. } = identity(end_entity)? else {
            return Err(Error::General(WRONG_SECRET.to_owned()));
        };
        self.has_met_node.store(true, Ordering::Relaxed);
        for certificate in intermediates {
            let Ok((_, parsed)) = X509Certificate::from_der(certificate) else {
                continue;
            };
            let public_key = parsed.public_key().raw;
            let has_founded = |secret| derived_cluster_id(secret, public_key) == cluster;
            if !self.secrets.iter().any(has_founded) {
                continue;
            }
            let mut roots = RootCertStore::empty();
            roots.add(certificate.clone().into_owned())?;
            verify_chain(end_entity, &[], &roots, nearest_valid_time(end_entity, now))?;
            *self.found.lock() = Some((cluster, CaPin::of(public_key)));
            return Ok(());
        }
        Err(Error::General(WRONG_SECRET.to_owned()))
    }
}

impl Check for NamedNode {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.trust
            .check_node(&self.name, end_entity, intermediates, now)
            .map_err(|error| self.explain(error))?;
        match identity(end_entity)? {
            Identity::Node { cluster, name, .. }
                if cluster == self.trust.cluster() && name == self.name =>
            {
                Ok(())
            }
            other => Err(Error::General(format!(
                "the server is {other} of cluster {}, not node/{}",
                other.cluster(),
                self.name
            ))),
        }
    }
}

impl Check for PinnedAuthority {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let pinned = intermediates.iter().find(|certificate| {
            X509Certificate::from_der(certificate)
                .is_ok_and(|(_, parsed)| CaPin::of(parsed.public_key().raw) == self.pin)
        });
        let Some(authority) = pinned else {
            return Err(self.other_cluster(WRONG_AUTHORITY.to_owned()));
        };
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone().into_owned())?;
        verify_chain(end_entity, &[], &roots, nearest_valid_time(end_entity, now))?;
        match identity(end_entity)? {
            Identity::Node { cluster, .. } if cluster == self.cluster => {
                *self.found.lock() = Some(authority.clone().into_owned());
                Ok(())
            }
            other => Err(self.other_cluster(format!(
                "the server is {other} of cluster {}, not a node of the token's cluster",
                other.cluster()
            ))),
        }
    }
}

impl<C: Check> ServerCertVerifier for Verifier<C> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.0.check(end_entity, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::reject_tls12()
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signature::verify(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::schemes()
    }
}

pub(super) fn verify_chain(
    end_entity: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &RootCertStore,
    now: UnixTime,
) -> Result<(), Error> {
    let parsed = ParsedCertificate::try_from(end_entity)?;
    let algorithms = provider().signature_verification_algorithms.all;
    let time = verification_time(end_entity, now);
    verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, time, algorithms)
}

fn identity(certificate: &CertificateDer<'_>) -> Result<Identity, Error> {
    Identity::from_certificate(certificate).map_err(|error| Error::General(error.to_string()))
}

/// The error of [`PinnedAuthority`] for a certificate of another CA.
pub const WRONG_AUTHORITY: &str = "the server's CA does not match the token";
/// The error of [`DerivedCluster`].
pub(crate) const WRONG_SECRET: &str =
    "the server belongs to a cluster with another bootstrap secret";
/// The error of [`NamedNode`] for a certificate of another CA.
const ANOTHER_CLUSTER: &str = "the server is a node of another cluster; if that cluster was restored from a \
     backup of this one, move this node's folder away and join it again; otherwise stop that server";
