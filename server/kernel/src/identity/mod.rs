//! Identities: the cluster CA, the certificates it signs, join tokens, and TLS.
//!
//! A certificate names its holder in one URI among its subject alternative names,
//! `holdfast://CLUSTER/node/NAME` or `holdfast://CLUSTER/client/NAME`. Nothing else in it is trusted.
//!
//! Not here: what an identity may do (`api::access`), the files of keys and certificates ([`crate::dir`]), renewal and
//! the rotation of the CA (`tasks`).
//!
//! Invariants: (1) Every certificate is built from our own parameters; only the proven public key is taken from a
//! request. (2) Serial numbers are random. (3) Nothing here reads a clock: the time is an argument.

pub mod authority;
pub(crate) mod dates;
pub mod generation;
pub mod keys;
pub mod tls;
pub mod token;

use std::fmt;

use bytes::Bytes;
use holdfast_core::access::node_of_root;
use holdfast_proto::NodeName;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

pub use authority::{AuthorityError, CaPin, CertificateAuthority};
pub use keys::{KeyError, NodeKey, PublicKey, SigningIdentity};
pub use token::{JoinToken, TokenError};

/// The holder of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// The identity of a node. The replicated state says whether the node is a member.
    Node {
        /// The cluster's id.
        cluster: String,
        /// The node's name.
        name: NodeName,
        /// The node's public key, as SubjectPublicKeyInfo in DER. The key distinguishes a reinstalled node from the
        /// previous one of the same name.
        public_key: Bytes,
    },
    /// The identity of a service or an operator.
    Client {
        /// The cluster's id.
        cluster: String,
        /// The client's name.
        name: String,
    },
}

/// Why a certificate has no identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// The data is not an X.509 certificate.
    #[error("not an X.509 certificate: {0}")]
    Unreadable(String),
    /// The certificate is not one that a Holdfast cluster has issued.
    #[error(
        "the certificate has no identity (one URI holdfast://CLUSTER/node/NAME or \
         holdfast://CLUSTER/client/NAME); use one that this cluster issued"
    )]
    Nameless,
}

impl Identity {
    /// Reads the identity of a certificate (DER). TLS verifies the certificate itself.
    pub fn from_certificate(der: &[u8]) -> Result<Self, IdentityError> {
        let (_, certificate) = X509Certificate::from_der(der)
            .map_err(|error| IdentityError::Unreadable(error.to_string()))?;
        let public_key = Bytes::copy_from_slice(certificate.public_key().raw);
        let names = certificate
            .subject_alternative_name()
            .ok()
            .flatten()
            .ok_or(IdentityError::Nameless)?;
        let mut identities = names
            .value
            .general_names
            .iter()
            .filter_map(|name| match name {
                GeneralName::URI(uri) if uri.starts_with(SCHEME) => Some(*uri),
                _ => None,
            });
        let (Some(uri), None) = (identities.next(), identities.next()) else {
            return Err(IdentityError::Nameless);
        };
        Self::parse(uri, public_key).ok_or(IdentityError::Nameless)
    }

    fn parse(uri: &str, public_key: Bytes) -> Option<Self> {
        let mut parts = uri.strip_prefix(SCHEME)?.split('/');
        let (cluster, kind, name) = (parts.next()?, parts.next()?, parts.next()?);
        if cluster.is_empty() || parts.next().is_some() {
            return None;
        }
        match kind {
            "node" => Some(Self::Node {
                cluster: cluster.to_owned(),
                name: name.parse().ok()?,
                public_key,
            }),
            "client" if is_client_name(name) || node_of_root(name).is_some() => {
                Some(Self::Client {
                    cluster: cluster.to_owned(),
                    name: name.to_owned(),
                })
            }
            _ => None,
        }
    }

    /// Returns the id of the cluster to which the identity belongs.
    pub fn cluster(&self) -> &str {
        match self {
            Self::Node { cluster, .. } | Self::Client { cluster, .. } => cluster,
        }
    }
}

/// Formats the identity as `node/n1` or `client/admin`, as the history names the author of a change.
impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node { name, .. } => write!(f, "node/{name}"),
            Self::Client { name, .. } => write!(f, "client/{name}"),
        }
    }
}

/// Returns the public key of a certificate (SubjectPublicKeyInfo, DER).
pub fn public_key_of(der: &[u8]) -> Result<Bytes, IdentityError> {
    let (_, certificate) = X509Certificate::from_der(der)
        .map_err(|error| IdentityError::Unreadable(error.to_string()))?;
    Ok(Bytes::copy_from_slice(certificate.public_key().raw))
}

/// Whether two certificates (DER) are those of one CA. A CA that is signed again has other bytes, but keeps its key.
pub fn is_same_ca(one: &[u8], other: &[u8]) -> bool {
    let has_same_key = |key| public_key_of(other).is_ok_and(|other| other == key);
    one == other || public_key_of(one).is_ok_and(has_same_key)
}

/// Generates a cluster id: 128 random bits as 32 hexadecimal digits.
pub fn new_cluster_id() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}

/// Returns whether a name is valid for a client: 1 to 63 of `a-z`, `A-Z`, `0-9`, `.`, `_` and `-`.
pub fn is_client_name(name: &str) -> bool {
    (1..=63).contains(&name.len())
        && name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-'))
}

const SCHEME: &str = "holdfast://";

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(uri: &str) -> Option<Identity> {
        Identity::parse(uri, Bytes::new())
    }

    #[test]
    fn only_valid_uris_yield_an_identity() {
        let node = parse("holdfast://c0ffee/node/n1").unwrap();
        assert_eq!(
            (node.cluster(), node.to_string().as_str()),
            ("c0ffee", "node/n1")
        );
        let client = parse("holdfast://c0ffee/client/ops.admin").unwrap();
        assert_eq!(client.to_string(), "client/ops.admin");
        for bad in [
            "https://c0ffee/node/n1",
            "holdfast:///node/n1",
            "holdfast://c0ffee/node/N1",
            "holdfast://c0ffee/node/n1/more",
            "holdfast://c0ffee/client/",
            "holdfast://c0ffee/client/a b",
            "holdfast://c0ffee/root/n1",
            "holdfast://c0ffee/node",
        ] {
            assert_eq!(parse(bad), None, "{bad} was accepted");
        }
    }

    #[test]
    fn arbitrary_bytes_are_not_a_certificate() {
        assert!(matches!(
            Identity::from_certificate(b"noise"),
            Err(IdentityError::Unreadable(_))
        ));
    }
}
