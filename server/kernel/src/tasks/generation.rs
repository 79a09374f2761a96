//! Stops the nodes of earlier generations: the leader tells them, and a node that is told stays down and tells its peers.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use holdfast_proto::{
    generation::SignedGeneration,
    peer::v1::{ClockRequest, node_client::NodeClient},
    v1,
};

use crate::{
    context::{NodeContext, instance::Instance},
    dir::{NodeDir, generation::why_superseded},
    identity::generation,
};

/// Runs until the node stops or is superseded.
pub(crate) async fn run(context: Arc<NodeContext>, dir: Arc<NodeDir>) {
    let mut later = context.generation.later.subscribe();
    tokio::select! {
        biased;
        _ = later.changed() => {}
        () = context.closing.cancelled() => {}
        () = tell_replaced_nodes(&context), if context.generation.revision() != 0 => {}
    }
    let later = context.generation.later.borrow().clone();
    if let Some(later) = later {
        tracing::error!("{}", why_superseded(&later.content));
        if let Err(error) = dir.mark_superseded(&later) {
            tracing::error!(%error, "could not store that this node has stopped; do not start it again");
        }
        let telling = context
            .closing
            .run_until_cancelled(tell_peers(&context, &later));
        tokio::join!(context.replica.shutdown(), telling);
    }
}

/// The recovered cluster does not know the members that joined after its state.
async fn tell_peers(context: &NodeContext, later: &SignedGeneration) {
    let peers = context.read(|state| {
        let others = state
            .members()
            .filter(|one| !one.removed && one.id != context.id);
        Vec::from_iter(others.map(|member| member.to_wire()))
    });
    let mut ticks = super::ticks(INTERVAL);
    loop {
        ticks.tick().await;
        join_all(peers.iter().map(|peer| tell(context, later, peer))).await;
        context.fence.settled.cancel();
    }
}

/// Never ends, because a machine may return after years, or from a snapshot.
async fn tell_replaced_nodes(context: &NodeContext) {
    let mut ticks = super::ticks(INTERVAL);
    loop {
        ticks.tick().await;
        if context.leadership().is_self_ready {
            let members = context.replica.status().nodes;
            let mut replaced = Vec::from_iter(&context.generation.own.content.replaced);
            replaced.retain(|old| members.iter().all(|member| member.address != old.address));
            join_all(
                replaced
                    .into_iter()
                    .map(|old| tell(context, &context.generation.own, old)),
            )
            .await;
        }
    }
}

/// Any request carries the news. The node refuses it.
async fn tell(context: &NodeContext, news: &SignedGeneration, old: &v1::Member) {
    let Some(channel) = context.instance.connect(&old.name, &old.address) else {
        return;
    };
    let mut request = tonic::Request::new(ClockRequest {});
    generation::attach(news, request.metadata_mut());
    let mut client = NodeClient::new(channel);
    drop(tokio::time::timeout(Instance::CHECK_TIMEOUT, client.clock(request)).await);
}

const INTERVAL: Duration = Duration::from_secs(2);
