//! The proof that someone has the recovery key of a cluster.

use holdfast_proto::RequestId;
use holdfast_seal::{Check, Epoch, EscrowProof, Lineage, RecoveryKey};

use crate::{KeyringClient, RecoveryChallenge, WriteError};

impl KeyringClient {
    /// Proves that this is the cluster's recovery key, optionally with a request id that several clients share.
    #[doc(hidden)]
    pub async fn verify_key(
        &self,
        key: &RecoveryKey,
        id: Option<RequestId>,
    ) -> Result<(), WriteError> {
        let challenge = self.challenge_recovery().await;
        let challenge = challenge.map_err(WriteError::before_writing)?;
        let proof = prove(key, &challenge).ok_or_else(|| WriteError::Invalid {
            message: "the cluster has another recovery key".to_owned(),
        })?;
        let proof = proof.as_bytes().to_vec().into();
        self.verify_recovery_as(challenge.challenge, proof, id)
            .await
    }
}

fn prove(key: &RecoveryKey, challenge: &RecoveryChallenge) -> Option<EscrowProof> {
    let check = challenge.check.as_ref().try_into().ok()?;
    let nonce = challenge.challenge.as_ref().try_into().ok()?;
    let epoch = key.open_epoch(
        &Lineage::new(&challenge.lineage)?,
        Epoch::new(challenge.epoch)?,
        &challenge.recovery_wrap,
        &Check::from_bytes(check),
    );
    Some(epoch.ok()?.escrow_proof(nonce))
}
