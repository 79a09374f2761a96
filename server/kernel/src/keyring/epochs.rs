//! New epochs of the keyring, wrapped for the members that hold keys.

use bytes::Bytes;
use holdfast_core::State;
use holdfast_proto::log::v1 as log;
use holdfast_seal::{Epoch, EpochKey, OsRandom, PublicKey, Recipient};
use tonic::Status;

use super::{Keys, lineage};
use crate::status::{Reason, invalid};

/// Creates the epoch after the newest one of `state`.
pub(crate) fn new_epoch(
    keys: &Keys,
    state: &State,
    recovery: &PublicKey,
    set: &Bytes,
    reason: &str,
) -> Result<log::EpochBegin, Status> {
    let lineage = lineage(state).ok_or_else(|| invalid("the cluster is not formed yet"))?;
    let random = &mut OsRandom;
    let (key, sealed_previous) = match state.newest_epoch() {
        None => (
            EpochKey::generate(random, &lineage, Epoch::FIRST),
            Vec::new(),
        ),
        Some(_) => {
            let keyring = keys.opened(state)?;
            let newest = keyring.newest();
            let next = newest.successor(random);
            let sealed = next.seal_previous(random, newest);
            (next, sealed)
        }
    };
    let epoch = key.epoch().number();
    let mut wraps = Vec::new();
    for (member, node_key) in state.key_holders() {
        let public = PublicKey::from_bytes(&node_key.public_key).map_err(invalid)?;
        wraps.push(log::EpochWrap {
            epoch,
            member: member.0,
            public_key: node_key.public_key.clone(),
            wrap: key
                .wrap_for(random, Recipient::Member(member.0), &public)
                .into(),
        });
    }
    if wraps.is_empty() {
        return Err(
            Reason::KeyringClosed.status("no node has published its key yet; retry in a moment")
        );
    }
    Ok(log::EpochBegin {
        epoch,
        check: Bytes::copy_from_slice(key.check().as_bytes()),
        wraps,
        recovery_wrap: key.wrap_for(random, Recipient::Recovery, recovery).into(),
        recovery_set: set.clone(),
        sealed_previous: sealed_previous.into(),
        reason: reason.to_owned(),
    })
}
