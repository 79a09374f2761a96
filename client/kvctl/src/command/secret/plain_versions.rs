//! Plaintext versions of a key that became a secret.
//!
//! They stay in the key's history until retention drops them. Removing them now takes the history of the whole key: for
//! a moment it keeps none, and the secret is written again, which prunes what is too old.

use std::time::Duration;

use holdfast_client::{
    Capability, Client, Expected, HistoryOptions, Key, KeyRange, RangeOptions, Retention, Revision,
    Secret, SecretPutOptions, Version,
};

use crate::{convert::text::count, error::CommandError, prompt::Prompt, session::Session};

/// Reports plaintext versions after a secret was stored at `revision`, and removes them if the caller wants that.
pub(super) async fn check(
    session: &Session,
    client: &Client,
    key: &Key,
    (secret, revision): (Secret, Revision),
    is_unwanted: bool,
) -> Result<(), CommandError> {
    let number = number(client, key).await;
    if number == 0 {
        return Ok(());
    }
    session.output.warn(format_args!(
        "{} of {key} before this one can be read in its history and in backups; if they were secret, change \
         the secret where it is used",
        count(number as u64, "plaintext version"),
    ));
    let question = "Remove the older versions of this key from its history?";
    match (is_unwanted, Prompt::detect()) {
        (true, _) => {}
        (false, Some(prompt)) if prompt.confirm(question)? => {}
        _ => {
            session
                .output
                .info("--forget-history removes them from the history");
            return Ok(());
        }
    }
    forget(client, key, secret, revision).await?;
    session
        .output
        .info("the older versions were removed; backups made earlier still contain them");
    Ok(())
}

/// The number of plaintext versions in the history of a key. 0 if it cannot be read: the secret is stored, and this is only
/// for a remark.
pub(crate) async fn number(client: &Client, key: &Key) -> usize {
    // A refusal would be in the audit log.
    let access = client.access();
    let may_read = access.can("", Capability::Read, Some(KeyRange::single(key)));
    if may_read.await.is_ok_and(|decision| !decision.allowed) {
        return 0;
    }
    // A value shows whether it was a secret.
    let options = HistoryOptions {
        values: true,
        ..HistoryOptions::default()
    };
    let is_plain = |version: &&Version| !version.deleted && !version.entry.is_secret();
    match client.key_history(key.clone(), options).await {
        Ok(history) => history.versions.iter().filter(is_plain).count(),
        Err(_) => 0,
    }
}

async fn forget(
    client: &Client,
    key: &Key,
    secret: Secret,
    revision: Revision,
) -> Result<(), CommandError> {
    // Retention is set by prefix.
    let options = RangeOptions {
        keys_only: true,
        limit: 2,
        ..RangeOptions::default()
    };
    let same_prefix = client
        .range(KeyRange::prefix(key.to_bytes()), options)
        .await?;
    if let Some(other) = same_prefix.entries.iter().find(|entry| entry.key != *key) {
        return Err(CommandError::failed(format!(
            "the secret is stored, but the older versions of {key} stay in its history: {} begins with the same \
             name and would lose its history, too",
            other.key
        )));
    }
    let none = Retention {
        versions: 0,
        age: Duration::ZERO,
        bytes: 0,
    };
    client.set_retention(key.to_bytes(), Some(none)).await?;
    let options = SecretPutOptions {
        expected: Some(Expected::At(revision)),
        ..SecretPutOptions::default()
    };
    let written = client
        .secrets()
        .put_with(key.clone(), secret, options)
        .await;
    // Also if the write has failed.
    let reset = client.set_retention(key.to_bytes(), None).await;
    reset.map_err(|error| {
        CommandError::from(error).context(format_args!(
            "the secret is stored, but {key} keeps no history until the SDK's `set_retention` resets its retention"
        ))
    })?;
    written?;
    Ok(())
}
