//! A proposal shows its plain values to everyone who may read it, also after its end. It must have none for a secret.

use std::{collections::BTreeSet, sync::Arc, time::Instant};

use bytes::Bytes;
use holdfast_core::{State, ValueLocation, VersionId, secrecy::Secrecy};
use holdfast_kernel::{
    admission::{Actor, Failure, Write, refuse_plaintext, review::Review},
    api::history,
    context::NodeContext,
};
use holdfast_model::{
    proposal::ProposedChange,
    transaction::{Operation, Transaction},
};
use holdfast_proto::{Key, KeyRange, Value, overrides};
use tonic::Status;

use crate::features::changes::text;

/// Refuses a new proposal with plaintext for a key that takes none.
pub(super) fn refuse_in_new(review: &mut Review<'_>, key: &Key) -> Result<(), Failure> {
    let (state, name) = (review.before, key.as_bytes());
    let new = review.after.get(name).filter(|_| state.get(name).is_none());
    let Some(change) = new.and_then(|entry| ProposedChange::from_json(text(entry)).ok()) else {
        return Ok(());
    };
    let secrets = change.keys.iter();
    let secrets = secrets.filter(|it| matches!(it.value, Some(Value::Sealed(_))));
    let secrets = BTreeSet::from_iter(secrets.map(|it| it.key.as_bytes()));
    for key in plain_keys(&change) {
        let setting = overrides::setting_of(key);
        let proposed = setting
            .filter(|it| secrets.contains(it))
            .map(|secret| Secrecy {
                secret,
                is_destroyed: false,
            });
        if let Some(secrecy) = state.secrecy(key).or(proposed) {
            return Err(refuse_plaintext(key, secrecy).into());
        }
        if let Ok(setting) = Key::new(setting.unwrap_or(key)) {
            review.rely_on(KeyRange::single(&setting));
        }
    }
    Ok(())
}

/// The proposals, also deleted ones, that have plaintext for a key or one of its overrides.
pub(crate) async fn showing(
    context: &Arc<NodeContext>,
    secret: &Key,
) -> Result<Vec<(Key, ProposedChange)>, Status> {
    let (context, secret) = (context.clone(), secret.to_bytes());
    history::on_blocking_thread(move || {
        let state = context.replica.store().view();
        let is_of_secret =
            |key: &[u8]| key == secret || overrides::setting_of(key) == Some(&secret);
        let mut found = Vec::new();
        for key in candidates(&state, &secret) {
            let change = newest_version(&context, &state, &key)?;
            let change = change.filter(|change| plain_keys(change).any(is_of_secret));
            found.extend(change.map(|change| (key, change)));
        }
        Ok(found)
    })
    .await
}

/// Deletes a proposal with its secrets, whatever its state is.
pub(crate) async fn remove(
    context: &Arc<NodeContext>,
    author: &str,
    (key, change): &(Key, ProposedChange),
    deadline: Instant,
) -> Result<(), Failure> {
    let secrets = change.secret_keys(key).unwrap_or_default();
    let deletions = secrets.iter().chain([key]).map(Operation::delete);
    let transaction = deletions.fold(Transaction::new(), Transaction::then);
    let write = Write {
        note: "it had the plaintext of a secret".to_owned(),
        ..Write::new(Actor::Node(author.to_owned()), transaction)
    };
    context.write(write, deadline).await.map(drop)
}

/// Whether a write is one of [`remove`].
pub(super) fn is_removal(review: &Review<'_>) -> bool {
    let is_deleted = |key: &Key| review.after.get(key.as_bytes()).is_none();
    matches!(review.actor, Actor::Node(_)) && review.changed.iter().all(is_deleted)
}

fn plain_keys(change: &ProposedChange) -> impl Iterator<Item = &[u8]> {
    let keys = change.keys.iter();
    let plain = keys.filter(|it| !matches!(it.value, None | Some(Value::Sealed(_))));
    plain.map(|it| it.key.as_bytes())
}

/// The keys at which a proposal for this key can be. The folder of a proposal is a prefix of each of its keys.
fn candidates(state: &State, secret: &[u8]) -> BTreeSet<Key> {
    let root = ProposedChange::PREFIX.as_bytes();
    let folders = (1..=secret.len()).map(|length| [root, &secret[..length], b"/"].concat());
    let folders = folders.chain([root.to_vec()]);
    let mut keys = BTreeSet::from_iter(folders.flat_map(|folder| directly_in(state, &folder)));
    let of_overrides = overrides::range_of(&[root, secret].concat());
    keys.extend(state.known_keys(&of_overrides).cloned());
    keys
}

/// The known keys of a folder, without visiting those of the folders in it.
fn directly_in(state: &State, folder: &[u8]) -> Vec<Key> {
    let mut found = Vec::new();
    let mut rest = KeyRange::between(Bytes::copy_from_slice(folder), None);
    while let Some(key) = state.known_keys(&rest).next()
        && let Some(name) = key.as_bytes().strip_prefix(folder)
    {
        let next = match name.iter().position(|byte| *byte == b'/') {
            // `0` follows `/`.
            Some(slash) => [folder, &name[..slash], b"0"].concat(),
            None => {
                found.push(key.clone());
                [key.as_bytes(), &[0]].concat()
            }
        };
        rest = KeyRange::between(Bytes::from(next), None);
    }
    found
}

/// All versions of a proposal have the same values. May read the disk.
fn newest_version(
    context: &NodeContext,
    state: &State,
    key: &Key,
) -> Result<Option<ProposedChange>, Status> {
    let versions = state.history(key.as_bytes());
    let Some(meta) = versions.iter().find(|meta| !meta.is_deletion()) else {
        return Ok(None);
    };
    let id = VersionId {
        key: key.clone(),
        revision: meta.revision,
    };
    let value = match state.locate(&id) {
        Some(ValueLocation::Memory(entry)) => entry.value.clone(),
        Some(ValueLocation::Disk(id)) => history::value(context.replica.store(), &id)?,
        None => return Ok(None),
    };
    let json = value.as_str().unwrap_or_default();
    Ok(ProposedChange::stored_at(key, json).ok())
}
