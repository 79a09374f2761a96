//! Embedded replicas that know each other by a shared secret and a list of addresses.
//!
//! Before they have a common CA, they learn about each other by a [`greeting`]. Each address has a join token that is derived
//! from the secret, and [`crate::api::cluster`] decides when that token is valid. [`crate::tasks::listed`] keeps them from
//! serving as two clusters.

pub mod greeting;

use holdfast_core::TokenDigest;

use crate::identity::{CaPin, JoinToken, tls::verify::derived_cluster_id};

/// The settings that all replicas share, and the place of this one.
#[derive(Clone)]
pub struct ReplicaList {
    secret: [u8; 32],
    /// The first address founds the cluster.
    pub addresses: Vec<String>,
    /// The address of this replica.
    pub own: String,
    pub founding: Founding,
}

/// When the first address founds the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Founding {
    /// When every replica has said that it has none.
    Unanimous,
    /// When it finds none. It then serves alone.
    Alone,
}

impl ReplicaList {
    pub fn new(secret: &str, addresses: Vec<String>, own: String, founding: Founding) -> Self {
        Self {
            secret: blake3::derive_key("holdfast 1 bootstrap secret", secret.as_bytes()),
            addresses,
            own,
            founding,
        }
    }

    /// Whether this replica founds the cluster if there is none.
    pub fn is_founder(&self) -> bool {
        self.addresses.first() == Some(&self.own)
    }

    /// The addresses of the other replicas.
    pub fn others(&self) -> impl Iterator<Item = &String> {
        self.addresses
            .iter()
            .filter(|address| **address != self.own)
    }

    /// Whether so many replicas are a majority of the list.
    pub fn is_majority(&self, replicas: usize) -> bool {
        2 * replicas > self.addresses.len()
    }

    /// The id for a new cluster whose CA has this public key. Earlier releases recognise their cluster by it.
    pub fn cluster_id(&self, public_key: &[u8]) -> String {
        derived_cluster_id(&self.secret, public_key)
    }

    /// The token with which this replica asks the members at `endpoints` for its admission.
    pub fn token(&self, cluster: &greeting::Cluster, endpoints: Vec<String>) -> JoinToken {
        let ca_pin = CaPin::from_bytes(cluster.ca_pin);
        JoinToken::derived(&cluster.id, ca_pin, endpoints, self.token_secret(&self.own))
    }

    /// The digest of the token of an address, if it is listed.
    pub(crate) fn token_digest(&self, address: &str) -> Option<TokenDigest> {
        let is_listed = self.addresses.iter().any(|listed| listed == address);
        is_listed.then(|| TokenDigest::of(&self.token_secret(address)))
    }

    fn token_secret(&self, address: &str) -> [u8; 16] {
        let hash = blake3::keyed_hash(&self.secret, format!("join {address}").as_bytes());
        let mut secret = [0; 16];
        secret.copy_from_slice(&hash.as_bytes()[..16]);
        secret
    }
}
