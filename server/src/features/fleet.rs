//! The fleet: what services and agents report about the revisions that they use, and the findings that follow from it.

mod api;
mod findings;
mod refused;
mod undo;

use std::sync::Arc;

use holdfast_kernel::{
    context::{NodeContext, findings::Finding},
    feature::Feature,
    health::Survey,
};
use holdfast_proto::v1::fleet_server::FleetServer;
use tonic::service::RoutesBuilder;

use self::api::FleetService;

/// The reports of services and agents.
pub(crate) struct Fleet;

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
        context.refused.observe(status);
        let (refused, has_quorum) = (
            context.refused.all(state, now.as_millis()),
            *context.quorum.borrow(),
        );
        let mut all = Vec::from_iter(findings::reverted(status));
        all.extend(findings::findings(state, refused, now, has_quorum));
        all
    }
}
