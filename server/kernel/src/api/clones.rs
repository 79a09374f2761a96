//! Tells a member whether another process runs with its identity.
//!
//! A process that starts gives way to any that runs. Of two that run, the one at the address in the member list stays.

use std::time::Instant;

use futures::{StreamExt as _, stream::FuturesUnordered};
use holdfast_core::Member;
use holdfast_os::net;
use holdfast_proto::{
    peer::v1::{CheckInstanceRequest, CheckInstanceResponse, node_client::NodeClient},
    v1,
};
use tonic::Status;

use crate::{
    access::Caller,
    api::certificates,
    context::{NodeContext, instance::Instance},
};

pub async fn check(
    context: &NodeContext,
    caller: &Caller,
    request: &CheckInstanceRequest,
) -> Result<CheckInstanceResponse, Status> {
    let member = certificates::member_of(context, caller.identity())?;
    let Some(other) = find_other(context, &member, request).await else {
        return Ok(CheckInstanceResponse::default());
    };
    let refused = request.starting || is_still_listed(context, &member).await;
    let from = caller.address().map(|from| format!("from {}, ", from.ip()));
    let location = format!(
        "{}listening on {}",
        from.unwrap_or_default(),
        request.listen
    );
    if refused
        && context
            .observed
            .clones
            .add(member.name.as_str(), &location, Instant::now())
    {
        tracing::warn!(node = %member.name, location, "refused a second instance of a member");
    }
    Ok(CheckInstanceResponse { other, refused })
}

/// The address at which a process other than the caller responds as `member`.
async fn find_other(
    context: &NodeContext,
    member: &Member,
    request: &CheckInstanceRequest,
) -> Option<String> {
    if member.id == context.id {
        return (request.instance != context.instance.id).then(|| member.address.to_string());
    }
    let addresses = if request.starting {
        context
            .peers
            .addresses()
            .of(member.name.as_str(), &member.address)
    } else {
        vec![member.address.clone()]
    };
    let mut probes = FuturesUnordered::new();
    for address in addresses {
        probes.push(async move { (instance_at(context, member, &address).await, address) });
    }
    while let Some((instance, address)) = probes.next().await {
        if instance.is_some_and(|instance| instance != request.instance) {
            return Some(address.to_string());
        }
    }
    None
}

async fn instance_at(context: &NodeContext, member: &Member, address: &str) -> Option<u64> {
    let mut client = NodeClient::new(context.instance.connect(member.name.as_str(), address)?);
    let asking = client.status(v1::StatusRequest { local: true });
    let status = net::timeout_after_look_up(address, Instance::PROBE_TIMEOUT, asking).await;
    let row = status.ok()?.ok()?.into_inner().members.pop()?;
    let report = row.report.unwrap_or_default();
    // A fenced process only reports why it has stopped.
    let works = row.problem == report.clock_problem;
    (works && row.member?.id == member.id.0).then_some(report.instance)
}

/// Confirms the address with a quorum. Nodes with different member lists would stop both processes.
async fn is_still_listed(context: &NodeContext, member: &Member) -> bool {
    let deadline = Instant::now() + Instance::PROBE_TIMEOUT;
    context.barrier(deadline).await.is_ok()
        && context.read(|state| {
            state
                .member(member.id)
                .is_some_and(|now| now.address == member.address)
        })
}
