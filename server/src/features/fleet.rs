//! The fleet: what services and agents report about the revisions that they use, and the findings that follow from it.

mod api;
mod apps;
mod findings;
mod listing;
pub(crate) mod readers;
mod refused;
mod undo;

use std::sync::Arc;

use holdfast_core::State;
use holdfast_kernel::{
    context::{NodeContext, findings::Finding},
    feature::Feature,
    health::Survey,
};
use holdfast_proto::v1::{self, fleet_server::FleetServer};
use parking_lot::Mutex;
use tonic::service::RoutesBuilder;

use self::api::FleetService;
pub(crate) use self::api::forgetting;

/// The reports of services and agents.
#[derive(Default)]
pub(crate) struct Fleet {
    /// The refused clients that the members reported at the last check.
    reported: Mutex<Vec<v1::RefusedClient>>,
}

impl Feature for Fleet {
    fn serve(&self, context: &Arc<NodeContext>, routes: &mut RoutesBuilder) {
        routes.add_service(FleetServer::new(FleetService::new(context.clone())));
    }

    fn findings(&self, survey: &Survey<'_>) -> Vec<Finding> {
        let Survey {
            context,
            state,
            status,
            now,
        } = *survey;
        let reports = status.members.iter().filter_map(|row| row.report.as_ref());
        *self.reported.lock() = reports.flat_map(|it| it.refused_clients.clone()).collect();
        let (refused, has_quorum) = (
            refused_clients(context, state, now.as_millis()),
            *context.quorum.borrow(),
        );
        let mut all = Vec::from_iter(findings::reverted(status));
        all.extend(findings::waiting(state));
        all.extend(findings::findings(state, refused, now, has_quorum));
        all
    }
}

/// The clients that any node has refused in the last minutes.
fn refused_clients(context: &NodeContext, state: &State, now_ms: u64) -> Vec<v1::RefusedClient> {
    let mut all = context.observed.refused.own(state, now_ms);
    all.extend_from_slice(&context.feature::<Fleet>().reported.lock());
    all
}
