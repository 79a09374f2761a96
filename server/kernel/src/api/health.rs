//! gRPC health: whether this node accepts requests.

use std::sync::Arc;

use tonic_health::{ServingStatus, server::HealthReporter};

use crate::context::NodeContext;

/// Updates the health service: serving while there is a leader with a majority of the voters, and never again after the
/// node is fenced.
pub async fn report(
    context: Arc<NodeContext>,
    health: HealthReporter,
    services: &'static [&'static str],
) {
    set_all(&health, services, ServingStatus::NotServing).await;
    let mut leaderships = context.replica.leadership();
    let mut quorum = context.quorum.subscribe();
    let mut list_status = context.list_status.subscribe();
    loop {
        let awaits_majority = list_status.borrow_and_update().awaits_majority;
        let has_quorum = *quorum.borrow_and_update();
        let serves = leaderships.borrow_and_update().leader.is_some() && has_quorum;
        let status = if serves && !awaits_majority {
            ServingStatus::Serving
        } else {
            ServingStatus::NotServing
        };
        set_all(&health, services, status).await;
        tokio::select! {
            changed = leaderships.changed() => if changed.is_err() { break },
            changed = quorum.changed() => if changed.is_err() { break },
            changed = list_status.changed() => if changed.is_err() { break },
            _ = context.fence.raised() => break,
            () = context.closing.cancelled() => break,
        }
    }
    set_all(&health, services, ServingStatus::NotServing).await;
}

pub async fn set_all(health: &HealthReporter, services: &[&'static str], status: ServingStatus) {
    for service in services {
        health.set_service_status(*service, status).await;
    }
}
