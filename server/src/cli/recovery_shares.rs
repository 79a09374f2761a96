//! Recovery shares in one file. A cluster accepts secrets only after its recovery shares have been verified, so `kvd dev`,
//! `kvd demo` and `kvd init --start` create shares, store them, and verify them.
//!
//! Whoever has that file and a backup can read every secret.

use std::{error::Error, path::Path};

use holdfast_client::{Client, NewRecovery};
use holdfast_kernel::dir::files::{self, Mode};
use holdfast_seal::{OsRandom, RecoveryKey, SecretBytes, Split};

use crate::features::recovery::restore::Holder;

/// Creates and verifies recovery shares, unless the cluster accepts secrets already. Never replaces the file.
pub(super) async fn enable_secrets(
    client: &Client,
    file: &Path,
    heading: &str,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let keyring = client.keyring();
    let status = keyring.status().await?;
    if status.accepts_secrets() {
        return Ok(());
    }
    let split = Split::new(3, 2)?;
    if status.recovery.is_none() && !file.exists() {
        let mut text = heading.as_bytes().to_vec();
        for share in RecoveryKey::split_new(&mut OsRandom, split).1 {
            text.extend_from_slice(share.to_text().expose());
            text.push(b'\n');
        }
        files::write_atomically(file, SecretBytes::new(text).expose(), Mode::Private)?;
    }
    // The file is read as `kvd restore` reads it, so the proof is about what was written.
    let Holder::Recovery(key) = Holder::of_shares_file(file)? else {
        return Err("the file has no recovery shares".into());
    };
    if status.recovery.is_none() {
        let new = NewRecovery {
            set: key.set().as_bytes().to_vec().into(),
            public_key: key.public().as_bytes().to_vec().into(),
            shares: split.shares().into(),
            threshold: split.threshold().into(),
            replaces: None,
        };
        keyring.init_recovery(new).await?;
    }
    Ok(keyring.verify_key(&key, None).await?)
}
