//! The file of a node key that the cluster secret and the recovery key each open.
//!
//! The seed is encrypted for the public recovery key, so a node follows a new recovery key without knowing its secret.

use rand_core::CryptoRng;

use super::{HEADER_LENGTH, NodeKeyError, open_sealed, seal_seed};
use crate::bind::{Binding, derived, purpose};
use crate::hybrid::{self, PUBLIC_KEY_LENGTH, PublicKey};
use crate::protector::Protector;
use crate::recovery::RecoveryKey;
use crate::secret::{SecretBytes, SymmetricKey};

/// Completes a file that has its header.
pub(super) fn protect(
    file: &mut Vec<u8>,
    random: &mut impl CryptoRng,
    seed: &SymmetricKey,
    cluster_secret: &SecretBytes,
    recovery: &PublicKey,
) {
    file.extend_from_slice(recovery.as_bytes());
    let binding = Binding::of(purpose::NODE_KEY_RECOVERY).bytes(file);
    recovery.seal_to(file, random, binding.as_bytes(), seed.expose());
    seal_seed(file, random, &cluster_key(cluster_secret), seed);
}

pub(super) fn open_with_cluster_secret(
    file: &[u8],
    secret: &SecretBytes,
) -> Result<SymmetricKey, NodeKeyError> {
    let (before, sealed) = file
        .split_at_checked(CLUSTER_WRAP_START)
        .ok_or(NodeKeyError::Damaged)?;
    open_sealed(Protector::Secrets, &cluster_key(secret), before, sealed)
}

pub(super) fn open_with_recovery_key(
    file: &[u8],
    key: &RecoveryKey,
) -> Result<SymmetricKey, NodeKeyError> {
    let wrap = file
        .get(RECOVERY_WRAP_START..CLUSTER_WRAP_START)
        .ok_or(NodeKeyError::Damaged)?;
    let binding = Binding::of(purpose::NODE_KEY_RECOVERY).bytes(&file[..RECOVERY_WRAP_START]);
    let seed = key.pair().open(binding.as_bytes(), wrap);
    let seed = seed.map_err(|_| NodeKeyError::NotOpened {
        protector: Protector::Secrets,
    })?;
    SymmetricKey::from_slice(seed.expose()).ok_or(NodeKeyError::Damaged)
}

pub(super) fn recovery_key(file: &[u8]) -> Option<PublicKey> {
    PublicKey::from_bytes(file.get(HEADER_LENGTH..RECOVERY_WRAP_START)?).ok()
}

/// The secret is random, so a slow derivation would add nothing.
fn cluster_key(secret: &SecretBytes) -> SymmetricKey {
    SymmetricKey::derive_key(derived::CLUSTER_SECRET, secret.expose())
}

const RECOVERY_WRAP_START: usize = HEADER_LENGTH + PUBLIC_KEY_LENGTH;
const CLUSTER_WRAP_START: usize = RECOVERY_WRAP_START + hybrid::OVERHEAD + 32;
