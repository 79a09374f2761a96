//! Secrets for programs that set up their own cluster: the recovery key in one step.

use holdfast_proto::RequestId;
use holdfast_seal::{Check, Epoch, EscrowProof, Lineage, OsRandom, RecoveryKey, Split};

use crate::{KeyringClient, NewRecovery, RecoveryChallenge, Secret, WriteError};

impl KeyringClient {
    /// Creates the recovery key for secrets, splits it into shares, and verifies that they work.
    /// From then on, the cluster accepts secrets. The call fails if there is a recovery key
    /// already.
    ///
    /// If all nodes are lost, any `threshold` of the returned shares restore the secrets of a
    /// backup. Store each share in a different place.
    ///
    /// If the program ends before it has stored the shares, they are lost, and an operator must
    /// replace the key with `kvctl keyring init-recovery --replace`. So a program with a replica
    /// should use `Embedded::recovery_secret`, and an operator `kvctl keyring init-recovery`.
    pub async fn create_recovery(
        &self,
        shares: u8,
        threshold: u8,
    ) -> Result<Vec<Secret<String>>, WriteError> {
        let split = Split::new(shares, threshold).map_err(|error| invalid(&error))?;
        let (key, shares) = RecoveryKey::split_new(&mut OsRandom, split);
        let new = NewRecovery {
            set: key.set().as_bytes().to_vec().into(),
            public_key: key.public().as_bytes().to_vec().into(),
            shares: split.shares().into(),
            threshold: split.threshold().into(),
            replaces: None,
        };
        self.init_recovery(new).await?;
        self.verify_key(&key, None)
            .await
            .map_err(|error| match error {
                // The key was registered.
                WriteError::Unreachable { waited, .. } => WriteError::Unknown {
                    waited,
                    last: "the key is registered, but no server accepted its verification"
                        .to_owned(),
                },
                error => error,
            })?;
        let texts = shares.iter().map(|share| {
            let text = share.to_text();
            Secret::new(String::from_utf8_lossy(text.expose()).into_owned())
        });
        Ok(texts.collect())
    }

    /// Proves that this is the cluster's recovery key, optionally with a request id that several clients share.
    #[doc(hidden)]
    pub async fn verify_key(
        &self,
        key: &RecoveryKey,
        id: Option<RequestId>,
    ) -> Result<(), WriteError> {
        let challenge = self.challenge_recovery().await;
        let challenge = challenge.map_err(WriteError::before_writing)?;
        let proof = prove(key, &challenge)
            .ok_or_else(|| invalid(&"the cluster has another recovery key"))?;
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

fn invalid(why: &dyn std::fmt::Display) -> WriteError {
    WriteError::Invalid {
        message: why.to_string(),
    }
}
