//! What the commands and the console check before they write one value.

use holdfast_client::{Capability, Client, Key, KeyRange, ReadError, Value, ValueKind};
use holdfast_model::layer::split_name;

use crate::error::CommandError;

/// A key that is about to get a plain value.
pub(crate) struct PlainWrite {
    /// The key that it overrides, and the value of that key.
    overridden: Option<(Key, Value)>,
}

impl PlainWrite {
    /// Fails for a new key with a stray `@`, because every reader of its prefix would then reject all changes.
    pub(crate) async fn check(client: &Client, key: &Key) -> Result<Self, CommandError> {
        let overridden = match overridden_key(key) {
            Ok(Some(base)) => stored(client, &base).await?.map(|value| (base, value)),
            Ok(None) => None,
            Err(_) if stored(client, key).await?.is_some() => None,
            Err(why) => {
                return Err(CommandError::usage(format!(
                    "services would reject all settings beside {key}, so nothing was written: {why}"
                )));
            }
        };
        Ok(Self { overridden })
    }

    /// The key that it overrides, with the type that services expect because of it. `null` tells no type.
    pub(crate) fn inherited_kind(&self) -> Option<(&Key, ValueKind)> {
        match self.overridden.as_ref()? {
            (_, Value::Sealed(_)) => None,
            (_, Value::Json(text)) if text == "null" => None,
            (base, value) => Some((base, value.kind())),
        }
    }

    pub(crate) fn overrides_secret(&self) -> bool {
        matches!(self.overridden, Some((_, Value::Sealed(_))))
    }
}

/// Fails unless a secret can have this key.
pub(crate) async fn check_key_of_secret(client: &Client, key: &Key) -> Result<(), CommandError> {
    PlainWrite::check(client, key).await?;
    if key.as_bytes().ends_with(b"/") && stored(client, key).await?.is_none() {
        return Err(CommandError::usage(format!(
            "{key} is a folder; nothing was written, add the name of the secret"
        )));
    }
    Ok(())
}

/// The value of a key, if the caller may read it.
pub(crate) async fn stored(client: &Client, key: &Key) -> Result<Option<Value>, CommandError> {
    // Writing does not require the right to read, and a refusal would be in the audit log.
    let (access, range) = (client.access(), KeyRange::single(key));
    match access.can("", Capability::Read, Some(range)).await {
        Ok(decision) if !decision.allowed => Ok(None),
        Err(error @ ReadError::Unreachable { .. }) => Err(error.into()),
        _ => match client.get(key.clone()).await {
            Err(ReadError::Denied { .. }) => Ok(None),
            found => Ok(found?.and_then(|found| found.entry.value)),
        },
    }
}

/// The key before the `@`, or why no layer follows it.
fn overridden_key(key: &Key) -> Result<Option<Key>, &'static str> {
    let text = String::from_utf8_lossy(key.as_bytes());
    let Some((base, _)) = text.split_once('@') else {
        return Ok(None);
    };
    // The folders may be a part of the reader's prefix, where they can be empty, as in `/app/`.
    split_name(&text[base.rfind('/').map_or(0, |slash| slash + 1)..])?;
    Ok(Key::try_from(base).ok())
}
