//! The cluster secrets that admit no replica any more, because a stolen machine may know them.
//!
//! Each replacement of the CA bars the secret that is in use. Only nodes know that secret, so they store its digest afterwards.
//!
//! Invariants:
//! 1. Between a replacement and the first digest, every secret is barred.
//! 2. A secret stays barred, also after a recovery or a restore.

use bytes::Bytes;
use holdfast_proto::log::v1 as wire;
use imbl::OrdSet;

use crate::{
    State,
    hash::{RowBuffer, RowHash},
    version,
};

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct BarredSecrets {
    digests: OrdSet<Bytes>,
    awaits_digest: bool,
}

impl State {
    /// Whether the cluster secret with this digest admits no replica.
    pub fn is_secret_barred(&self, digest: &[u8]) -> bool {
        let barred = &self.barred;
        // An earlier version stores nothing, so any secret may be the one that has leaked.
        let is_unknown = !self.bars_secrets() && self.has_replaced_ca();
        is_unknown || barred.awaits_digest || barred.digests.contains(digest)
    }

    /// Whether the cluster's version has [`Body::SecretBar`](crate::Body::SecretBar).
    pub fn bars_secrets(&self) -> bool {
        version::bars_secrets(self.version)
    }

    /// Whether the CA was replaced, and no node has stored the digest of its secret since.
    pub fn awaits_secret_digest(&self) -> bool {
        self.barred.awaits_digest
    }

    /// Whether the digest of this secret is stored as that of a barred one.
    pub fn has_secret_digest(&self, digest: &[u8]) -> bool {
        self.barred.digests.contains(digest)
    }

    pub(crate) fn has_replaced_ca(&self) -> bool {
        self.authorities().next().is_some()
    }
}

impl BarredSecrets {
    pub(crate) fn await_digest(&mut self) {
        self.awaits_digest = true;
    }

    pub(crate) fn insert(&mut self, digest: Bytes) {
        self.digests.insert(digest);
        self.awaits_digest = false;
    }

    /// `None` if nothing was ever barred, so that the hashes of other states stay as they are.
    pub(crate) fn hash(&self) -> Option<RowHash> {
        let row = RowBuffer::new(b'!').number(self.awaits_digest.into());
        let row = self.digests.iter().fold(row, |row, it| row.bytes(it));
        (*self != Self::default()).then(|| row.finish())
    }

    pub(crate) fn to_row(&self) -> Option<wire::BarredSecretsRow> {
        (*self != Self::default()).then(|| wire::BarredSecretsRow {
            digests: self.digests.iter().cloned().collect(),
            awaits_digest: self.awaits_digest,
        })
    }

    pub(crate) fn from_row(row: &wire::BarredSecretsRow) -> Self {
        Self {
            digests: row
                .digests
                .iter()
                .map(|it| Bytes::copy_from_slice(it))
                .collect(),
            awaits_digest: row.awaits_digest,
        }
    }
}
