//! Admits embedded replicas that derive their join tokens from a shared secret and a list of addresses.
//!
//! Each address joins once, and once more after each ordinary removal of its member. A compromised member knows the secret, so
//! the secret admits nobody after the cluster CA was replaced.

use std::{sync::atomic::Ordering, time::Instant};

use bytes::Bytes;
use holdfast_core::{State, TokenDigest};
use holdfast_proto::{NodeId, log::v1 as log, v1};
use tonic::Status;

use crate::{
    admission::Body,
    context::NodeContext,
    identity::PublicKey,
    status::{Reason, invalid},
};

/// Registers the token of a listed replica that joins for the first time, or says why it cannot join. Ignores other tokens.
pub(super) async fn prepare_join(
    context: &NodeContext,
    digest: TokenDigest,
    address: &str,
    key: &PublicKey,
    deadline: Instant,
) -> Result<(), Status> {
    let mut listed = context.listed_replicas.get().into_iter().flatten();
    let Some((listed_address, _)) = listed.find(|(_, known)| **known == digest) else {
        return Ok(());
    };
    if listed_address != address {
        return Err(invalid("the token is for another address"));
    }
    // Even without a majority, a replica learns that it has lost its folder.
    if !context.lacks_quorum.load(Ordering::Relaxed) {
        context.barrier(deadline).await?;
    }
    let state = context.replica.store().view();
    if has_replaced_ca(&state) {
        return Err(Reason::NotPossible.status(
            "the cluster CA was replaced, so the bootstrap secret admits no replica; join with a token of `kvctl member token`",
        ));
    }
    let members = state.members().filter(|it| *it.address == *address);
    let Some(member) = members.max_by_key(|it| (!it.removed, it.id)) else {
        return register(context, digest, FIRST_JOIN_MS, deadline).await;
    };
    let name = &member.name;
    match member.removed {
        // A repeated request.
        false if member.public_key == *key.der() => Ok(()),
        false => Err(Reason::NameTaken.status(format!(
            "{address} is already the member {name}, so this replica has lost its folder, or was started with another one. If the \
             folder is lost, run `kvctl member remove {name}` and start the program again"
        ))),
        true if is_registered(context, digest) => Ok(()),
        true => Err(Reason::NotPossible.status(format!(
            "{address} was the member {name}, which was removed. To admit it again, repeat `kvctl member remove {name}`, and \
             start the program within a day"
        ))),
    }
}

/// Precedes the ordinary removal of a member. If its address is listed, a replica with a new folder can then take its place.
pub(super) async fn allow_return(
    context: &NodeContext,
    id: NodeId,
    deadline: Instant,
) -> Result<(), Status> {
    let digest = context.read(|state| {
        let member = state.member(id).filter(|_| !has_replaced_ca(state))?;
        context
            .listed_replicas
            .get()?
            .get(&*member.address)
            .copied()
    });
    match digest {
        Some(digest) => register(context, digest, RETURN_MS, deadline).await,
        None => Ok(()),
    }
}

async fn register(
    context: &NodeContext,
    digest: TokenDigest,
    valid_ms: u64,
    deadline: Instant,
) -> Result<(), Status> {
    // The replica tries again until the cluster is formed.
    if is_registered(context, digest) || context.read(|state| state.cluster().is_none()) {
        return Ok(());
    }
    let body = Body::TokenCreate(log::TokenCreate {
        digest: Bytes::copy_from_slice(digest.as_bytes()),
        role: v1::Role::Voter.into(),
        expires_at_ms: context.replica.now_ms() + valid_ms,
        name: String::new(),
    });
    let registered = context.propose_own(context.author(), String::new(), body, deadline);
    match registered.await {
        // Another node was faster.
        Err(status) if Reason::TokenInvalid.is_of(&status) => Ok(()),
        registered => registered.map(drop),
    }
}

fn is_registered(context: &NodeContext, digest: TokenDigest) -> bool {
    let now_ms = context.replica.now_ms();
    context.read(|state| {
        state
            .token(digest)
            .is_some_and(|it| it.expires.as_millis() > now_ms)
    })
}

fn has_replaced_ca(state: &State) -> bool {
    state.authorities().next().is_some()
}

const FIRST_JOIN_MS: u64 = 60 * 60 * 1_000;
const RETURN_MS: u64 = 24 * 60 * 60 * 1_000;
