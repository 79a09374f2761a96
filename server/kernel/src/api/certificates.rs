//! Signs certificates for members, and sends the CA's key to voters and standbys.
//!
//! A member is identified by the certificate of its connection and the replicated member list, never by
//! what it claims.

use std::{sync::Arc, time::Instant};

use bytes::Bytes;
use holdfast_core::Member;
use holdfast_proto::peer::v1 as peer;
use tonic::Status;

use crate::{
    context::NodeContext,
    identity::{CertificateAuthority, Identity, PublicKey},
    status::{Reason, invalid},
};

/// Sends the CA's key to a voter or a standby, also to a learner that is becoming one.
pub async fn authority_key(
    context: &NodeContext,
    caller: Option<&Identity>,
    generation: u64,
    deadline: Instant,
) -> Result<peer::AuthorityKeyResponse, Status> {
    // Without this, a deposed leader could decide with an old member list.
    context.barrier(deadline).await?;
    let member = member_of(context, caller)?;
    if !member.role.holds_authority() {
        return Err(Reason::NotAllowed.status(format!(
            "{} is no voter or standby, so it does not receive the CA's key (a learner can be promoted, a \
             witness never)",
            member.name
        )));
    }
    let authority = held_by_generation(context, generation)?;
    tracing::info!(node = %member.name, "sent the CA's key to a promoted node");
    Ok(peer::AuthorityKeyResponse {
        ca_key: Bytes::copy_from_slice(&authority.key().to_der()),
    })
}

/// Signs a new certificate for a member, with its key and address from the member list.
pub async fn renewed_certificate(
    context: &NodeContext,
    caller: Option<&Identity>,
    generation: u64,
    deadline: Instant,
) -> Result<peer::RenewCertificateResponse, Status> {
    context.barrier(deadline).await?;
    let member = member_of(context, caller)?;
    let public_key = PublicKey::from_der(&member.public_key).map_err(invalid)?;
    let authority = held_by_generation(context, generation)?;
    let certificate = authority
        .sign_node(&member.name, &public_key, &member.address, context.now())
        .map_err(invalid)?;
    Ok(peer::RenewCertificateResponse {
        certificate: Bytes::copy_from_slice(&certificate),
        ca_certificate: Bytes::copy_from_slice(authority.certificate()),
    })
}

/// Returns the CA that issues new certificates, if this node has its key: during a rotation the next one.
pub fn held(context: &NodeContext) -> Result<Arc<CertificateAuthority>, Status> {
    held_by_generation(context, 0)
}

/// Like [`held`], for the CA of a generation.
pub fn held_by_generation(
    context: &NodeContext,
    generation: u64,
) -> Result<Arc<CertificateAuthority>, Status> {
    context.ca_of_generation(generation).ok_or_else(|| {
        Reason::NoAuthority.status(
            "this node does not have the key of the cluster CA; send the request to a voter, or if none has it, replace the CA with `kvctl ca replace`",
        )
    })
}

/// Returns the member that a connection's certificate belongs to.
pub fn member_of(context: &NodeContext, caller: Option<&Identity>) -> Result<Arc<Member>, Status> {
    let Some(Identity::Node {
        name, public_key, ..
    }) = caller
    else {
        return Err(Reason::NotAllowed.status("only nodes of the cluster may call this method"));
    };
    let is_caller = |member: &&Arc<Member>| {
        !member.removed && member.name == *name && member.public_key == *public_key
    };
    context
        .read(|state| state.members().find(is_caller).cloned())
        .ok_or_else(|| {
            Reason::NotAllowed.status(format!(
                "{name} is not a member of this cluster with that key"
            ))
        })
}
