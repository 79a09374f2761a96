//! `keyring init-recovery --secret-file`: makes the key of a recovery secret the cluster's recovery key.

use std::path::Path;

use holdfast_client::{Client, NewRecovery};
use holdfast_seal::RecoveryKey;

use crate::{error::CommandError, plaintext::read_file};

pub(super) fn read(file: &Path) -> Result<RecoveryKey, CommandError> {
    let secret = read_file(file)?;
    let text = str::from_utf8(secret.expose()).map_err(|_| "is not text");
    text.and_then(RecoveryKey::of_secret).map_err(|why| {
        CommandError::usage(format!(
            "the secret in the file of --secret-file {why}; generate one with `openssl rand -hex 32`"
        ))
    })
}

/// Sets the key in place of the one with the id `replaces`, and verifies it. A repetition completes an interrupted call.
pub(super) async fn impose(
    client: &Client,
    key: &RecoveryKey,
    replaces: Option<Vec<u8>>,
) -> Result<(), CommandError> {
    let set = key.set().as_bytes().to_vec();
    if replaces.as_ref() != Some(&set) {
        let new = NewRecovery {
            set: set.into(),
            public_key: key.public().as_bytes().to_vec().into(),
            shares: 1,
            threshold: 1,
            replaces: replaces.map(Into::into),
        };
        client.keyring().init_recovery(new).await?;
    }
    Ok(client.keyring().verify_key(key, None).await?)
}
