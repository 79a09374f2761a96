//! What the commands and the console check before they write one value.

use holdfast_client::{Capability, Client, Key, KeyRange, ReadError, Value, ValueKind};
use holdfast_model::layer::{Layer, split_layer};

use crate::error::CommandError;

/// A key that is about to get a plain value.
pub(crate) struct PlainWrite {
    /// The key that it overrides, and the value of that key.
    overridden: Option<(Key, Value)>,
}

impl PlainWrite {
    /// Fails for a new name with a stray `@`, because services would ignore what was probably meant as an override.
    pub(crate) async fn check(client: &Client, key: &Key) -> Result<Self, CommandError> {
        let overridden = match overridden_key(key) {
            Some(base) => stored(client, &base).await?.map(|value| (base, value)),
            None => None,
        };
        if let Some(why) = misspelling(key)
            && overridden.is_none()
            && stored(client, key).await?.is_none()
        {
            return Err(CommandError::usage(format!(
                "{key} would override no setting, so nothing was written: {why}"
            )));
        }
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

/// The key that this one overrides.
fn overridden_key(key: &Key) -> Option<Key> {
    let (base, layer) = split_layer(key.as_str()?);
    Key::try_from(base).ok().filter(|_| layer != Layer::Cluster)
}

/// Why a key with an `@` is probably not the override that was meant.
fn misspelling(key: &Key) -> Option<&'static str> {
    let text = String::from_utf8_lossy(key.as_bytes());
    match split_layer(&text) {
        (name, _) if name.contains('@') => {
            Some("an override ends in @role:NAME or @node:NAME; write %40 for an @ in a name")
        }
        (_, Layer::Cluster) => None,
        (name, _) if name.is_empty() || name.ends_with('/') => {
            Some("write the name of the setting before the @")
        }
        _ => None,
    }
}
