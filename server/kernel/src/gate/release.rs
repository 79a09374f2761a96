//! Refuses the consensus messages of a node that is [too old](crate::identity::tls::release).

use holdfast_proto::v1;
use http::HeaderMap;
use tonic::Status;

use super::POLICY_TIMEOUT;
use crate::{
    access::Caller,
    context::{NodeContext, peers::request_within},
    identity::{Identity, tls::dial},
};

/// The name of the calling node, unless it is known to be new enough.
pub(super) fn unchecked<'a>(
    context: &NodeContext,
    caller: &'a Caller,
    headers: &HeaderMap,
) -> Option<&'a str> {
    let Some(Identity::Node { name, .. }) = caller.identity() else {
        return None;
    };
    let is_known =
        dial::names_release(headers) || context.peers.releases().is_accepted(name.as_str());
    (!is_known).then_some(name.as_str())
}

/// Connects to a node, which makes the dialer ask for its release.
pub(super) async fn check(context: &NodeContext, name: &str) -> Result<(), Status> {
    let mut nodes = context.replica.status().nodes.into_iter();
    // This node learns of a new member only from the entries that it would refuse.
    let Some(peer) = nodes.find(|node| node.name == name) else {
        return Ok(());
    };
    let request = request_within(v1::StatusRequest { local: true }, POLICY_TIMEOUT);
    drop(context.peers.client(&peer)?.status(request).await);
    let releases = context.peers.releases();
    if releases.is_accepted(name) {
        return Ok(());
    }
    Err(Status::unavailable(match releases.refused(name) {
        Some(release) => format!("{name} {}; upgrade it", release.objection()),
        None => format!("the release of {name} is unknown, because it does not answer"),
    }))
}
