//! TLS of a node: its own certificate, what it trusts, and the identity of the other end.
//!
//! One port serves clients and peers. TLS 1.3 only, with the hybrid post-quantum key exchange X25519MLKEM768
//! preferred; the etcd port also accepts TLS 1.2.
//! A node trusts certificates of the cluster CA and the keys of members: see [`trust`].
//!
//! Invariants: (1) Clients without a certificate can connect, because a new node has none. [`Peer`] says so, and only
//! `Join`, `Enroll`, health and reflection accept them. (2) An invalid certificate fails the handshake; a client's
//! expired one counts as none. (3) A dialled peer must be the expected node by the identity in its certificate, whatever its address. (4) During a rotation of the CA a
//! node has a certificate of each CA. It presents the new one to clients that name the new CA and the old one to all
//! others, so that both can verify it.

mod addresses;
mod client;
pub mod dial;
pub mod listen;
mod own;
pub mod release;
pub mod signature;
pub mod trust;
mod turns;
pub mod verify;

use std::{
    net::SocketAddr,
    sync::{Arc, LazyLock},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use holdfast_proto::{NodeName, time::is_unset};
use rustls::{ClientConfig, ServerConfig, crypto::CryptoProvider, sign::CertifiedKey};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

pub use self::{
    addresses::PeerAddresses,
    client::ClientCertificate,
    dial::PeerDialer,
    listen::{PeerStream, incoming, incoming_with},
    trust::{CertificateStatus, Trust, TrustSource},
};
pub(crate) use turns::RenewsLeases;

use self::{
    own::OwnCertificate,
    trust::ClientVerifier,
    verify::{NamedNode, Verifier},
};
use crate::identity::{
    Identity, IdentityError, NodeKey,
    authority::{LIFETIME, host_of},
    dates,
};

/// The other end of a connection: its verified identity (`None`: no certificate), its address (`None`: this process),
/// and why it is trusted. An extension of each request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer(pub Option<Identity>, pub Option<SocketAddr>, pub Verified);

/// What was verified about a client's certificate, apart from its identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// Why the client's certificate is trusted.
    pub by: TrustSource,
    /// The key that the client holds, SubjectPublicKeyInfo in DER. Empty without a certificate.
    pub public_key: Bytes,
}

impl Verified {
    /// Returns the value for a client without a certificate.
    pub fn none() -> Self {
        Self {
            by: TrustSource::None,
            public_key: Bytes::new(),
        }
    }
}

/// A node's certificate, key and trust. Cheap to clone; a renewed certificate reaches all clones.
#[derive(Clone)]
pub struct NodeTls {
    identity: Identity,
    authority: CertificateDer<'static>,
    trust: Arc<Trust>,
    own: Arc<OwnCertificate>,
}

/// Why keys and certificates cannot be used for TLS.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A certificate cannot be read.
    #[error("{file} is not a certificate in PEM: {problem}")]
    Unreadable {
        /// The name of the unreadable file.
        file: &'static str,
        /// What is wrong with the file.
        problem: String,
    },
    /// The node's certificate has no identity.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The node's certificate, its key and the CA do not match.
    #[error("certificate, key and CA do not match: {0}; restore all of them from one backup")]
    Mismatch(String),
    /// The certificate is that of another node.
    #[error("node.crt is for {found}, not for {expected}; restore the certificate of this node")]
    Stranger {
        /// The node that the certificate names.
        found: String,
        /// The node that the certificate should name.
        expected: String,
    },
}

impl NodeTls {
    /// Loads a node's TLS from the certificates of the CA and the node (PEM), and from the node's key, whatever their
    /// dates.
    pub fn load(authority: &str, certificate: &str, key: &NodeKey) -> Result<Self, TlsError> {
        let authority = read_pem("ca.crt", authority)?;
        let certificate = read_pem("node.crt", certificate)?;
        let identity = Identity::from_certificate(&certificate)?;
        let trust = Trust::new(identity.cluster(), authority.clone()).map_err(mismatch)?;
        let own = certified(&authority, &certificate, key)?;
        Ok(Self {
            identity,
            authority,
            trust: Arc::new(trust),
            own: Arc::new(OwnCertificate::new(own)),
        })
    }

    /// Refuses the certificate of another node or cluster.
    pub fn expect_node(self, cluster: &str, name: &NodeName) -> Result<Self, TlsError> {
        match &self.identity {
            Identity::Node {
                cluster: c,
                name: n,
                ..
            } if c == cluster && n == name => Ok(self),
            other => Err(TlsError::Stranger {
                found: format!("{other} of cluster {}", other.cluster()),
                expected: format!("node/{name} of cluster {cluster}"),
            }),
        }
    }

    /// Refuses a certificate that another CA has signed.
    pub(crate) fn check_issuer(&self) -> Result<(), TlsError> {
        if is_signed_by(&self.own.in_use().cert[0], &self.authority) {
            Ok(())
        } else {
            Err(mismatch(rustls::CertificateError::UnknownIssuer.into()))
        }
    }

    /// Returns the identity of this node.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the CAs and members that this node trusts.
    pub fn trust(&self) -> &Arc<Trust> {
        &self.trust
    }

    /// Returns the certificate of the CA with which this value was loaded.
    pub fn authority(&self) -> &CertificateDer<'static> {
        &self.authority
    }

    /// Returns the TLS configuration for the port that serves clients and peers.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.server_config_for(&[&rustls::version::TLS13], &[release::PROTOCOL, HTTP2])
    }

    /// For the etcd port, whose older clients need TLS 1.2 or HTTP/1.1. rustls has only AEAD suites with forward secrecy.
    pub fn etcd_server_config(&self) -> Arc<ServerConfig> {
        let versions = [&rustls::version::TLS13, &rustls::version::TLS12];
        self.server_config_for(&versions, &[HTTP2, b"http/1.1"])
    }

    fn server_config_for(
        &self,
        versions: &[&'static rustls::SupportedProtocolVersion],
        protocols: &[&[u8]],
    ) -> Arc<ServerConfig> {
        let verifier = Arc::new(ClientVerifier(self.trust.clone()));
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .expect("the provider knows TLS 1.2 and 1.3")
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(self.own.clone());
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        // No resumption: a session would outlive a replaced certificate.
        config.send_tls13_tickets = 0;
        config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        Arc::new(config)
    }

    /// Returns the TLS configuration for a connection to the node of this name. The configuration rejects any other node.
    pub fn client_config(&self, name: &NodeName) -> Arc<ClientConfig> {
        let expected = NamedNode::new(self.trust.clone(), name.clone());
        let mut config = client_builder(Arc::new(Verifier::new(expected)))
            .with_client_cert_resolver(self.own.clone());
        config.alpn_protocols = vec![HTTP2.to_vec()];
        config.resumption = rustls::client::Resumption::disabled();
        Arc::new(config)
    }

    /// Returns whether the node's certificate needs a renewal: less than a third of its validity remains, or its dates or those
    /// of the CA exclude `now`. A clock that was never set makes nothing due.
    pub fn is_due(&self, now: SystemTime) -> bool {
        let own = self.own.in_use();
        let [certificate, authority] = &own.cert[..] else {
            return true;
        };
        let lasts = [now, now + RENEW_BEFORE].map(|time| dates::includes(certificate, time));
        let is_good = lasts == [true; 2] && dates::includes(authority, now);
        !is_good && !is_unset(now)
    }

    /// Returns when the node's certificate was signed.
    pub(crate) fn signed_at(&self) -> SystemTime {
        dates::signed_at(&self.own.in_use().cert[0])
    }

    /// Returns whether the node's certificate names the host of this address (`HOST:PORT`).
    pub fn names_address(&self, address: &str) -> bool {
        let own = self.own.in_use();
        let Some((host, certificate)) = host_of(address).zip(own.cert.first()) else {
            return false;
        };
        names_host(certificate, host)
    }

    /// Replaces the certificates of the node and of its CA by those of `other`.
    pub fn take_over(&self, other: &Self) {
        self.own.replace(other.own.in_use());
        self.trust.settle(other.authority.clone());
    }

    /// Makes the node also present the certificate of `other`, to clients that name the CA of that certificate.
    pub fn show_next(&self, other: &Self) {
        self.own.show_next(other.own.in_use(), &other.authority);
    }

    /// Ends a rotation of the CA: the node presents only the certificate of `other`, and uses its CA.
    pub fn settle(&self, other: &Self) {
        self.own.settle(other.own.in_use());
        self.trust.settle(other.authority.clone());
    }
}

/// A client configuration up to the choice of its own certificate.
pub fn client_builder(
    verifier: Arc<dyn rustls::client::danger::ServerCertVerifier>,
) -> rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert> {
    ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider knows TLS 1.3")
        .dangerous() // required for a custom verifier; ours checks chain and identity
        .with_custom_certificate_verifier(verifier)
}

/// aws-lc-rs, with X25519MLKEM768 first.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        let mut provider = rustls::crypto::aws_lc_rs::default_provider();
        // The feature `prefer-post-quantum` of rustls would also reorder the groups for the program's other connections.
        provider
            .kx_groups
            .sort_by_key(|group| group.name() != rustls::NamedGroup::X25519MLKEM768);
        Arc::new(provider)
    });
    PROVIDER.clone()
}

/// The chain includes the CA, so that a joining node can compare it with the pin in its token.
fn certified(
    authority: &CertificateDer<'static>,
    certificate: &CertificateDer<'static>,
    key: &NodeKey,
) -> Result<CertifiedKey, TlsError> {
    let chain = vec![certificate.clone(), authority.clone()];
    CertifiedKey::from_der(chain, key.private_key(), &provider()).map_err(mismatch)
}

fn is_signed_by(certificate: &CertificateDer<'_>, authority: &CertificateDer<'_>) -> bool {
    let Ok((_, authority)) = X509Certificate::from_der(authority) else {
        return false;
    };
    let key = Some(authority.public_key());
    X509Certificate::from_der(certificate).is_ok_and(|(_, it)| it.verify_signature(key).is_ok())
}

fn names_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else {
        return false;
    };
    let ip = host.parse::<std::net::IpAddr>().ok().map(|ip| match ip {
        std::net::IpAddr::V4(v4) => v4.octets().to_vec(),
        std::net::IpAddr::V6(v6) => v6.octets().to_vec(),
    });
    let Ok(Some(names)) = parsed.subject_alternative_name() else {
        return false;
    };
    names.value.general_names.iter().any(|name| match name {
        GeneralName::DNSName(dns) => dns.eq_ignore_ascii_case(host),
        GeneralName::IPAddress(bytes) => ip.as_deref() == Some(*bytes),
        _ => false,
    })
}

fn read_pem(file: &'static str, pem: &str) -> Result<CertificateDer<'static>, TlsError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|error| TlsError::Unreadable {
        file,
        problem: error.to_string(),
    })
}

fn mismatch(error: rustls::Error) -> TlsError {
    TlsError::Mismatch(error.to_string())
}

const HTTP2: &[u8] = b"h2";
const RENEW_BEFORE: Duration = Duration::from_secs(LIFETIME.as_secs() / 3);

#[cfg(test)]
mod tests;
