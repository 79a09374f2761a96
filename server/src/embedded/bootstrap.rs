//! Replicas that are all deployed with the same settings: a secret and the addresses of all of them.
//!
//! The first address founds the cluster, unless one of the others already serves it. The id of the cluster is a keyed hash
//! of the public key of its CA, so each replica recognises the cluster by the secret, which no message contains. Each
//! address has a join token that is derived from the secret; the other replicas decide when it is valid.

use std::{collections::BTreeMap, sync::Arc};

use holdfast_core::TokenDigest;
use holdfast_kernel::identity::{
    CaPin, JoinToken,
    tls::{
        self, dial,
        verify::{DerivedCluster, Verifier, derived_cluster_id},
    },
};

/// The common settings of all replicas.
#[derive(Clone)]
pub(super) struct Bootstrap {
    secret: [u8; 32],
    /// The addresses of all replicas, the same list everywhere.
    peers: Vec<String>,
    /// That of this replica.
    own: String,
}

/// Why the settings cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BootstrapError {
    /// The secret could be guessed.
    #[error("the bootstrap secret has {0} characters; use at least 32 random ones")]
    Short(usize),
    /// This replica is not in the list.
    #[error(
        "{own} is not among the addresses of the replicas ({peers}); use the same list everywhere"
    )]
    NotListed {
        /// Its address.
        own: String,
        /// The list.
        peers: String,
    },
    /// A listed address belongs to a cluster that the secret does not identify.
    #[error(
        "{peer} serves a cluster that does not match the bootstrap secret; use the same secret everywhere. If the cluster CA was \
         replaced, create this replica's folder with `kvd join` and a token of `kvctl member token`"
    )]
    OtherSecretOrCa {
        /// Its address.
        peer: String,
    },
    /// This replica is alone in its cluster, and the other addresses serve another one with the same secret.
    #[error(
        "this replica has created a second cluster, because it had no folder while the others were unreachable; move its folder \
         away, and start again"
    )]
    SecondCluster,
}

/// The result of looking for the cluster.
pub(super) enum Search {
    /// The token of this replica.
    Found(JoinToken),
    /// The problem of each address.
    Nobody(String),
}

impl Bootstrap {
    pub(super) fn new(secret: &str, peers: &[String], own: &str) -> Result<Self, BootstrapError> {
        if secret.len() < MIN_SECRET_CHARACTERS {
            return Err(BootstrapError::Short(secret.len()));
        }
        if !peers.iter().any(|peer| peer == own) {
            return Err(BootstrapError::NotListed {
                own: own.to_owned(),
                peers: peers.join(", "),
            });
        }
        Ok(Self {
            secret: blake3::derive_key("holdfast 1 bootstrap secret", secret.as_bytes()),
            peers: peers.to_vec(),
            own: own.to_owned(),
        })
    }

    /// Whether this replica founds the cluster if there is none.
    pub(super) fn is_founder(&self) -> bool {
        self.peers.first() == Some(&self.own)
    }

    /// The id of the cluster whose CA has this public key.
    pub(super) fn cluster_id(&self, public_key: &[u8]) -> String {
        derived_cluster_id(&self.secret, public_key)
    }

    /// For a replica that nobody has joined. It cannot tell others that are unreachable from others that do not exist yet.
    pub(super) async fn check_is_only_cluster(&self, own: &str) -> Result<(), BootstrapError> {
        match self.find().await {
            Ok(Search::Found(token)) if token.cluster_id() != own => {
                Err(BootstrapError::SecondCluster)
            }
            _ => Ok(()),
        }
    }

    /// Looks for the cluster at the other replicas.
    pub(super) async fn find(&self) -> Result<Search, BootstrapError> {
        let mut stranger = None;
        let mut problems = Vec::new();
        for peer in self.others() {
            let verifier = Arc::new(Verifier::new(DerivedCluster::new(self.secret)));
            let config = tls::client_builder(verifier.clone()).with_no_client_auth();
            let probed = dial::probe(peer, Arc::new(config)).await;
            if let Some((cluster, pin)) = verifier.cluster() {
                return Ok(Search::Found(self.token(&cluster, pin, &self.own)));
            }
            if verifier.has_met_node() {
                stranger = Some(peer.clone());
            }
            let why = probed.err().map(|error| error.to_string());
            problems.push(format!("{peer}: {}", why.unwrap_or_default()));
        }
        match stranger {
            Some(peer) => Err(BootstrapError::OtherSecretOrCa { peer }),
            None => Ok(Search::Nobody(problems.join("; "))),
        }
    }

    fn others(&self) -> impl Iterator<Item = &String> {
        self.peers.iter().filter(|peer| **peer != self.own)
    }

    fn token(&self, cluster_id: &str, ca_pin: CaPin, address: &str) -> JoinToken {
        let secret = self.token_secret(address);
        let endpoints = self.peers.iter().filter(|peer| *peer != address);
        JoinToken::derived(cluster_id, ca_pin, endpoints.cloned().collect(), secret)
    }

    /// The digest of the token of each address.
    pub(super) fn token_digests(&self) -> BTreeMap<String, TokenDigest> {
        let digest = |peer: &String| (peer.clone(), TokenDigest::of(&self.token_secret(peer)));
        self.peers.iter().map(digest).collect()
    }

    fn token_secret(&self, address: &str) -> [u8; 16] {
        let hash = blake3::keyed_hash(&self.secret, format!("join {address}").as_bytes());
        let mut secret = [0; 16];
        secret.copy_from_slice(&hash.as_bytes()[..16]);
        secret
    }
}

const MIN_SECRET_CHARACTERS: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn replicas_with_the_same_settings_derive_the_same_tokens() {
        let peers = ["a:1", "b:1", "c:1"].map(str::to_owned);
        let of = |secret: &str, own: &str| Bootstrap::new(secret, &peers, own).unwrap();
        let (a, b) = (of(SECRET, "a:1"), of(SECRET, "b:1"));
        assert!(a.is_founder() && !b.is_founder());
        assert_eq!(a.cluster_id(b"key"), b.cluster_id(b"key"));
        assert_ne!(a.cluster_id(b"key"), a.cluster_id(b"other"));
        let pin = CaPin::of(b"key");
        assert!(a.token("id", pin, "b:1") == b.token("id", pin, "b:1"));
        assert!(a.token("id", pin, "b:1") != a.token("id", pin, "c:1"));
        let other = of(&SECRET.replace('0', "1"), "a:1");
        assert_ne!(other.cluster_id(b"key"), a.cluster_id(b"key"));
    }

    #[test]
    fn weak_secrets_and_unlisted_replicas_are_refused() {
        let peers = ["a:1".to_owned()];
        let short = Bootstrap::new("hunter2", &peers, "a:1");
        assert_eq!(short.err(), Some(BootstrapError::Short(7)));
        let unlisted = Bootstrap::new(SECRET, &peers, "b:1").err().unwrap();
        assert!(unlisted.to_string().contains("b:1 is not among"));
    }
}
