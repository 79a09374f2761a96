//! Authentication by the certificate of the connection.
//!
//! Joining, health and reflection need no certificate. Peer methods are only for nodes. Removed nodes are
//! refused, and so is root on them. What clients may do is decided by the policy ([`crate::access`]).

use tonic::Status;

use super::{ca_rotation, method::Method, native::is_consensus};
use crate::{
    access::{Caller, Required},
    context::{NodeContext, refused},
    identity::Identity,
    status::Reason,
};

/// Checks that the certificate of a caller is good for the method at `path`.
pub fn admit(
    context: &NodeContext,
    method: &Method,
    path: &str,
    caller: &Caller,
) -> Result<(), Status> {
    if method.required == Required::Open {
        return Ok(());
    }
    let is_removed =
        |key: &[u8]| context.is_removed(key) && !(is_consensus(path) && context.is_voter(key));
    let identity = admit_identity(caller, &context.cluster, is_removed)?;
    if matches!(identity, Identity::Client { .. }) && method.required == Required::Node {
        return Err(Reason::NotAllowed
            .status("only nodes of the cluster may call this method; use the public API"));
    }
    let has_left = |id| context.read(|state| state.member(id).is_some_and(|it| it.removed));
    if caller.root_of().is_some_and(has_left) {
        return Err(Reason::Unauthenticated.status(format!(
            "{identity} has ended, because its node was removed from the cluster; run kvctl on a voter, or \
             use a context"
        )));
    }
    ca_rotation::refusal(context, method, caller).map_or(Ok(()), Err)
}

/// Checks that a caller has a certificate of `cluster` and is not a removed member.
fn admit_identity<'a>(
    caller: &'a Caller,
    cluster: &str,
    is_removed: impl FnOnce(&[u8]) -> bool,
) -> Result<&'a Identity, Status> {
    let Some(identity) = caller.identity() else {
        if let Some(certificate) = caller.certificate() {
            let what = format!("the certificate of {}", certificate.identity);
            let why = if certificate.was_early {
                format!("{what} is not valid yet, because a clock is or was wrong")
            } else {
                refused::expiry(&what, certificate.expires)
            };
            // Without a reason, clients take it like a failed handshake, and try again later.
            return Err(Status::unauthenticated(format!(
                "{why}; if it is not renewed by itself, ask an administrator for a new one (`kvctl identity issue`)"
            )));
        }
        return Err(Reason::Unauthenticated
            .status("a certificate of the cluster is required; use the files of a context"));
    };
    if identity.cluster() != cluster {
        return Err(Reason::Unauthenticated.status(format!(
            "the certificate is of cluster {}, this node belongs to {cluster}; \
             use a certificate of this cluster",
            identity.cluster()
        )));
    }
    // Unknown nodes are accepted: this node may lag, and the cluster CA has signed their certificate.
    if let Identity::Node { public_key, .. } = identity
        && is_removed(public_key)
    {
        return Err(Reason::Removed.status(
            "this node was removed from the cluster; to add it again, empty its folder and join it with \
             a new token",
        ));
    }
    Ok(identity)
}
