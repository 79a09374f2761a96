//! `transit/keys`: describes named keys. Only `kvctl transit` and the SDK change them.

use std::collections::BTreeSet;

use holdfast_client::transit::{KeyVersions, TransitError, TransitKey};
use serde_json::{Map, Value as Json, json};

use super::{Api, Failure, Reply, Token, failed, warnings};

/// The nearest of Vault's types. Typed clients refuse other names.
pub(super) const KEY_TYPE: &str = "chacha20-poly1305";

/// The keys of a token that exist.
pub(super) async fn list(api: &Api, token: &Token) -> Result<Reply, Failure> {
    let mut names = BTreeSet::new();
    for name in &token.transit {
        names.extend(
            find(&api.keys.get(name).await?)
                .await?
                .map(|_| name.as_str()),
        );
    }
    if names.is_empty() {
        Err(Failure::not_found())
    } else {
        Ok(Reply::data(json!({ "keys": names })))
    }
}

pub(super) async fn read(key: &TransitKey) -> Result<Reply, Failure> {
    Ok(describe(&find(key).await?.ok_or_else(Failure::not_found)?))
}

/// Many applications create their key at each start. As in Vault, that leaves an existing key alone.
pub(super) async fn create(key: &TransitKey, body: &Map<String, Json>) -> Result<Reply, Failure> {
    let key = key.versions().await.map_err(failed)?;
    let reply = describe(&key).warn(format!("key {} already existed", key.name));
    Ok(if warnings::has(body, "derived") && !key.is_derived {
        reply.warn("derived has no effect: the key was not created with --derived")
    } else {
        reply
    })
}

async fn find(key: &TransitKey) -> Result<Option<KeyVersions>, Failure> {
    match key.versions().await {
        Err(TransitError::Missing(_)) => Ok(None),
        found => found.map(Some).map_err(failed),
    }
}

/// Clients rewrap until their data has `latest_version`, so a version that does not encrypt yet is left out.
fn describe(key: &KeyVersions) -> Reply {
    let versions = key.versions.range(..=key.active);
    let created =
        versions.map(|(version, (_, at))| (version.to_string(), json!(at.as_millis() / 1_000)));
    Reply::data(json!({
        "name": key.name.as_str(), "type": KEY_TYPE, "derived": key.is_derived, "keys": Map::from_iter(created),
        "latest_version": key.active, "min_encryption_version": key.active, "min_available_version": 0,
        "min_decryption_version": key.versions.keys().next().unwrap_or(&key.active),
        "supports_encryption": true, "supports_decryption": true, "supports_derivation": true, "supports_signing": false,
        "convergent_encryption": false, "deletion_allowed": false, "exportable": false, "allow_plaintext_backup": false,
        "imported_key": false, "auto_rotate_period": 0,
    }))
}
