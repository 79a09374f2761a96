//! Executes keyring commands.

use holdfast_proto::{Key, NodeId, Revision};

use super::{NodeKey, Recovery, RecoverySet};
use crate::{
    State,
    apply::Effects,
    command::Body,
    commit::{Staged, Stamp, commit},
    reply::{Cause, DeleteResult, Refusal, ReplyBody},
    version,
};

/// Executes a keyring command, or refuses it without any change.
pub(crate) fn perform(
    state: &mut State,
    stamp: &Stamp,
    body: Body,
    effects: &mut Effects,
) -> Result<ReplyBody, Refusal> {
    match body {
        Body::NodeKeySet { member, key } => set_node_key(state, member, key)?,
        Body::RecoverySet(set) => set_recovery(state, stamp, *set)?,
        Body::RecoveryVerified(set) => state.keyring.verify(&set, stamp.at)?,
        Body::EpochBegin(begin) => {
            let Some(set) = state.recovery().map(|recovery| recovery.set.clone()) else {
                return Err(Cause::NoKeyringForEpoch.into());
            };
            state.check_epoch(&begin, &set)?;
            let author = stamp.author.clone();
            state.keyring.begin_epoch(*begin, stamp.at, author);
        }
        Body::EpochWrap(wrap) => {
            state.check_epoch_wrap(&wrap)?;
            state.keyring.wrap_for(wrap);
        }
        Body::Rewrap { epoch, wraps } => {
            state.rewrap(epoch, wraps)?;
        }
        Body::SecretDestroy { key, revision } => {
            return destroy(state, stamp, &key, revision, effects);
        }
        _ => {
            return Err(Cause::UnknownCommand.into());
        }
    }
    Ok(ReplyBody::Done)
}

fn set_node_key(state: &mut State, member: NodeId, key: NodeKey) -> Result<(), Refusal> {
    if !state.members.find(member)?.role.holds_keys() {
        return Err(Cause::KeyForWitness(member).into());
    }
    state.keyring.set_node_key(member, key);
    Ok(())
}

fn set_recovery(state: &mut State, stamp: &Stamp, wanted: RecoverySet) -> Result<(), Refusal> {
    state.keyring.check_replaces(&wanted)?;
    state.check_epoch(&wanted.epoch, &wanted.set)?;
    let author = &stamp.author;
    state
        .keyring
        .begin_epoch(wanted.epoch, stamp.at, author.clone());
    state.keyring.insert_recovery(Recovery {
        set: wanted.set,
        public_key: wanted.public_key,
        shares: wanted.shares,
        threshold: wanted.threshold,
        at: stamp.at,
        verified_at: None,
        author: author.clone(),
    });
    Ok(())
}

/// Destroys data keys. If the current value is among them, also deletes the key, so that mirrors drop its plaintext.
fn destroy(
    state: &mut State,
    stamp: &Stamp,
    key: &Key,
    revision: Option<Revision>,
    effects: &mut Effects,
) -> Result<ReplyBody, Refusal> {
    let current = state.get(key.as_bytes()).map(|entry| entry.meta.revision);
    let sealed = current.filter(|&now| state.sealed_version(key.as_bytes(), now).is_some());
    let deleted = state.destroy_wraps(key, revision);
    let is_current = revision == sealed && version::destruction_deletes_key(state.version);
    let deletes_key = sealed.is_some() && (revision.is_none() || is_current);
    if deleted == 0 && !deletes_key {
        return Err(match revision {
            Some(revision) => Cause::NoSecretAt(key, revision).into(),
            None => Cause::NoSecret(key).into(),
        });
    }
    if deletes_key {
        let staged = Staged {
            writes: [(key.clone(), None)].into(),
            ..Staged::default()
        };
        commit(state, stamp, staged, effects);
    }
    Ok(ReplyBody::Delete(DeleteResult {
        deleted,
        previous: Vec::new(),
    }))
}
