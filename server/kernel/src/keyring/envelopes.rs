//! Encrypts and decrypts versions of secrets with this node's keyring.
//!
//! Ciphertext is bound to the next version and the newest epoch of a state. If either has changed when
//! the command is applied, it is refused and the caller encrypts again.

use std::time::Duration;

use holdfast_core::{Refusal, SecretMeta, State, ValueLocation, VersionId};
use holdfast_disk::Store;
use holdfast_proto::{Key, Value, v1};
use holdfast_seal::{Context, Keyring, Kind, OsRandom, SecretBytes, envelope};
use tonic::Status;

use super::Keys;
use crate::status::{self, Reason, invalid};

/// How long a node may need to open a new epoch. Later it sends its callers to other nodes.
pub const OPENS_SOON: Duration = Duration::from_secs(2);

/// Creates the put that stores `plaintext` as the next version of a key.
pub fn seal(
    keys: &Keys,
    state: &State,
    key: &Key,
    plaintext: &SecretBytes,
) -> Result<v1::PutOperation, Status> {
    state
        .check_keyring()
        .map_err(|refusal: Refusal| status::refused(&refusal))?;
    let keyring = keys.opened(state)?;
    let version = state
        .get(key.as_bytes())
        .map_or(1, |entry| entry.meta.version + 1);
    let newest = keyring.newest();
    let sealed = envelope::seal_typed(
        &mut OsRandom,
        newest,
        &context(key, version),
        plaintext.expose(),
        plaintext.secret_type(),
    )
    .map_err(invalid)?;
    Ok(v1::PutOperation {
        key: key.to_bytes(),
        value: Some(Value::Sealed(sealed.payload.into()).into()),
        seal: Some(v1::Seal {
            version,
            epoch: newest.epoch().number(),
            wrap: sealed.wrap.into(),
            meta: None,
        }),
        ..v1::PutOperation::default()
    })
}

/// Adds what is known about its value to a put of [`seal`], unless a member could not store that yet.
pub fn with_meta(state: &State, mut put: v1::PutOperation, meta: SecretMeta) -> v1::PutOperation {
    if let Some(seal) = put.seal.as_mut().filter(|_| state.keeps_secret_meta()) {
        seal.meta = meta.to_wire();
    }
    put
}

/// Decrypts one version.
pub fn open(
    keys: &Keys,
    state: &State,
    id: &VersionId,
    version: u64,
    payload: &[u8],
) -> Result<SecretBytes, Status> {
    open_with(&*keys.opened(state)?, state, id, version, payload)
}

/// Decrypts the current version of a key. `None` if it is absent or no secret.
pub fn open_current(keys: &Keys, state: &State, key: &Key) -> Result<Option<SecretBytes>, Status> {
    let Some(entry) = state.get(key.as_bytes()) else {
        return Ok(None);
    };
    let Value::Sealed(payload) = &entry.value else {
        return Ok(None);
    };
    let id = VersionId {
        key: key.clone(),
        revision: entry.meta.revision,
    };
    open(keys, state, &id, entry.meta.version, payload).map(Some)
}

/// Decrypts any version that the history has. May read the disk. `None` if it is no secret.
pub fn open_stored(
    keys: &Keys,
    store: &Store,
    state: &State,
    id: &VersionId,
) -> Result<Option<SecretBytes>, Status> {
    let value = match state.locate(id) {
        Some(ValueLocation::Memory(entry)) => entry.value.clone(),
        Some(ValueLocation::Disk(id)) => {
            store.value(&id).map_err(|error| status::no_past(&error))?
        }
        None => return Ok(None),
    };
    match (state.sealed_version(id.key.as_bytes(), id.revision), value) {
        (Some(sealed), Value::Sealed(payload)) => {
            open(keys, state, id, sealed.version, &payload).map(Some)
        }
        _ => Ok(None),
    }
}

/// Like [`open`], for a state that may be older than the keyring.
pub fn open_with(
    keyring: &Keyring,
    state: &State,
    id: &VersionId,
    version: u64,
    payload: &[u8],
) -> Result<SecretBytes, Status> {
    let wrap = state.wrap(id.key.as_bytes(), id.revision).ok_or_else(|| {
        Reason::Destroyed.status(format!(
            "version {} of {} was destroyed and cannot be recovered",
            id.revision, id.key
        ))
    })?;
    envelope::open(keyring, &context(&id.key, version), payload, &wrap.wrap).map_err(|error| {
        tracing::error!(version = %id, %error, "cannot decrypt a secret");
        Reason::SecretDamaged.status(format!(
            "cannot decrypt version {} of {}: {error}",
            id.revision, id.key
        ))
    })
}

fn context(key: &Key, version: u64) -> Context<'_> {
    Context {
        key: key.as_bytes(),
        version,
        kind: Kind::Secret,
    }
}
