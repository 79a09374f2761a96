//! The plaintext versions of a key that became a secret.
//!
//! Removing them takes the history of the whole key: for a moment it keeps none, and the secret is written again, which prunes what is too
//! old. Retention is set by prefix, so the key's overrides keep all their versions for that moment.

use std::time::Duration;

use holdfast_client::{
    Client, Expected, HistoryOptions, Key, KeyRange, RangeOptions, Retention, Revision, Secret,
    SecretPutOptions, Version,
};

use crate::error::CommandError;

/// Removes the versions before the secret that was stored at `revision`, if one of them is plaintext. Returns whether it did.
pub(super) async fn forget(
    client: &Client,
    key: &Key,
    secret: Secret,
    revision: Revision,
) -> Result<bool, CommandError> {
    if number(client, key).await? == 0 {
        return Ok(false);
    }
    let overrides = [key.as_bytes(), b"@"].concat();
    check_no_longer_name(client, key, &overrides).await?;
    let options = SecretPutOptions {
        expected: Some(Expected::At(revision)),
        ..SecretPutOptions::default()
    };
    client.set_retention(overrides.clone(), Some(ALL)).await?;
    let written = async {
        client.set_retention(key.to_bytes(), Some(NONE)).await?;
        let secrets = client.secrets();
        secrets.put_with(key.clone(), secret, options).await
    };
    let written = written.await;
    // Also if the write has failed.
    for prefix in [key.as_bytes(), &overrides] {
        client.set_retention(prefix, None).await.map_err(|error| {
            CommandError::from(error).context(format_args!(
                "the retention of {key} and {key}@ stays changed until the SDK's `set_retention` resets it"
            ))
        })?;
    }
    written?;
    Ok(true)
}

/// The number of plaintext versions in the history of a key.
pub(super) async fn number(client: &Client, key: &Key) -> Result<usize, CommandError> {
    // The cluster serves such a version as a secret without a digest.
    let is_plain = |version: &&Version| {
        !version.deleted && (version.digest.is_empty() || !version.entry.is_secret())
    };
    let options = HistoryOptions::default();
    let history = client.key_history(key.clone(), options).await?;
    Ok(history.versions.iter().filter(is_plain).count())
}

/// Fails if a key that is no override begins with the same name.
async fn check_no_longer_name(
    client: &Client,
    key: &Key,
    overrides: &[u8],
) -> Result<(), CommandError> {
    let options = RangeOptions {
        keys_only: true,
        ..RangeOptions::default()
    };
    let mut pages = client.pages(KeyRange::prefix(key.as_bytes()), options);
    while let Some(page) = pages.next().await? {
        let mut keys = page.entries.iter().map(|entry| &entry.key);
        if let Some(other) = keys.find(|it| *it != key && !it.as_bytes().starts_with(overrides)) {
            return Err(CommandError::failed(format!(
                "{other} begins with the same name and would lose its history, too"
            )));
        }
    }
    Ok(())
}

const NONE: Retention = Retention {
    versions: 0,
    age: Duration::ZERO,
    bytes: 0,
};
const ALL: Retention = Retention {
    versions: u64::MAX,
    age: Duration::ZERO,
    bytes: u64::MAX,
};
