//! A deposited secret that waits for a backup, and survives a restart of the machine meanwhile.
//!
//! The machine keeps a random pad, and the cluster keeps the secret XOR that pad. Neither says anything alone, and both are
//! dropped before the secret is put to use.

use std::{io, time::SystemTime};

use holdfast_client::{Key, Secret};
use holdfast_model::escrow;
use holdfast_proto::v1;
use serde::{Deserialize, Serialize};

use super::record::millis;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Next {
    pub(super) id: String,
    pad: Vec<u8>,
    /// When the replacement became due, by this machine's clock.
    pub(super) since_ms: u64,
}

impl Next {
    /// The machine's part and the cluster's part of a secret. The wait for an `earlier` one continues.
    pub(super) fn split(
        key: &Key,
        secret: &Secret,
        earlier: Option<&Self>,
    ) -> io::Result<(Self, v1::EscrowNext)> {
        let [_, _, id] = escrow::parts(key.as_bytes()).unwrap_or_default();
        let mut pad = vec![0; secret.expose().len()];
        getrandom::fill(&mut pad).map_err(io::Error::other)?;
        let own = Self {
            id: id.to_owned(),
            pad,
            since_ms: earlier.map_or(millis(SystemTime::now()), |earlier| earlier.since_ms),
        };
        let other = v1::EscrowNext {
            id: id.to_owned(),
            masked: own.mask(secret.expose()).into(),
        };
        Ok((own, other))
    }

    /// Says that it still waits.
    pub(super) fn to_wire(&self) -> v1::EscrowNext {
        v1::EscrowNext {
            id: self.id.clone(),
            ..v1::EscrowNext::default()
        }
    }

    /// The secret, if the cluster's part belongs to this one.
    pub(super) fn join(&self, other: &v1::EscrowNext) -> Option<Secret> {
        let fits = other.id == self.id && other.masked.len() == self.pad.len();
        fits.then(|| Secret::from(self.mask(&other.masked)))
    }

    fn mask(&self, bytes: &[u8]) -> Vec<u8> {
        let pairs = bytes.iter().zip(&self.pad);
        pairs.map(|(byte, pad)| byte ^ pad).collect()
    }
}
