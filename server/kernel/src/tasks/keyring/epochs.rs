//! Starts new epochs of the keyring. The node must have the newest one.

use std::time::Instant;

use holdfast_core::State;
use holdfast_proto::{log::v1 as log, v1};
use holdfast_seal::{PublicKey, SetId};
use tonic::Status;

use crate::{
    admission::Body,
    context::{NodeContext, deadline::pause},
    keyring::epochs::new_epoch,
    status::{Reason, invalid},
};

/// Starts a new epoch and returns its number. Retries if the members change in the meantime.
pub(crate) async fn rotate(
    context: &NodeContext,
    request: Option<v1::RequestId>,
    author: String,
    reason: &str,
    deadline: Instant,
) -> Result<u64, Status> {
    context.barrier(deadline).await?;
    begin(context, request, author, deadline, |context, state| {
        let recovery = state.recovery().ok_or_else(no_keyring)?;
        let key = PublicKey::from_bytes(&recovery.public_key).map_err(invalid)?;
        new_epoch(&context.keys, state, &key, &recovery.set, reason).map(Body::EpochBegin)
    })
    .await
}

/// Sets the recovery key and starts an epoch that is wrapped for it.
pub(crate) async fn begin_with_recovery(
    context: &NodeContext,
    request: v1::InitRecoveryRequest,
    author: String,
    deadline: Instant,
) -> Result<u64, Status> {
    let key = PublicKey::from_bytes(&request.public_key).map_err(invalid)?;
    if SetId::of(&key).as_bytes()[..] != request.set[..] {
        return Err(invalid(
            "the set of shares is not that of the public key; nothing was changed",
        ));
    }
    context.barrier(deadline).await?;
    begin(
        context,
        request.request.clone(),
        author,
        deadline,
        |context, state| {
            let reason = match request.replaces {
                None => "the keyring begins",
                Some(_) => "the recovery key was replaced",
            };
            let epoch = new_epoch(&context.keys, state, &key, &request.set, reason)?;
            Ok(Body::RecoverySet(log::RecoverySet {
                recovery: Some(v1::Recovery {
                    set: request.set.clone(),
                    public_key: request.public_key.clone(),
                    shares: request.shares,
                    threshold: request.threshold,
                    ..v1::Recovery::default()
                }),
                replaces: request.replaces.clone(),
                epoch: Some(epoch),
            }))
        },
    )
    .await
}

async fn begin(
    context: &NodeContext,
    request: Option<v1::RequestId>,
    author: String,
    deadline: Instant,
    mut make: impl FnMut(&NodeContext, &State) -> Result<Body, Status>,
) -> Result<u64, Status> {
    loop {
        let state = context.replica.store().view();
        let body = match make(context, &state) {
            Ok(body) => body,
            // This node opens a new epoch shortly after it started.
            Err(status) if Reason::KeyringClosed.is_of(&status) => {
                pause(deadline, status).await?;
                continue;
            }
            Err(status) => return Err(status),
        };
        let proposed = context.propose(request.clone(), author.clone(), body, deadline);
        match proposed.await {
            Ok(_) => {
                // A follower applies the entry after the leader has answered.
                context.barrier(deadline).await?;
                return Ok(
                    context.read(|state| state.newest_epoch().map_or(0, |epoch| epoch.epoch))
                );
            }
            Err(status) if Reason::Reseal.is_of(&status) => pause(deadline, status).await?,
            Err(status) => return Err(status),
        }
    }
}

fn no_keyring() -> Status {
    Reason::NoKeyring.status(
        "there is no keyring yet; create it and its recovery shares with `kvctl keyring init-recovery`",
    )
}
