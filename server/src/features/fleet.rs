//! The fleet: what services and agents report about the revisions that they use, and the findings that follow from it.

mod api;
mod apps;
mod due;
mod findings;
mod listing;
mod problems;
pub(crate) mod readers;
mod refused;
mod revisions;
mod undo;
mod waiting;

use std::sync::Arc;

use holdfast_core::State;
use holdfast_kernel::{
    context::{NodeContext, findings::Finding},
    derived::Derivations,
    feature::Feature,
    health::Survey,
};
use holdfast_proto::v1::{self, fleet_server::FleetServer};
use tonic::service::RoutesBuilder;

use self::api::FleetService;
pub(crate) use self::api::forgetting;

/// The reports of services and agents.
pub(crate) struct Fleet;

impl Feature for Fleet {
    fn serve(&self, context: &Arc<NodeContext>, routes: &mut RoutesBuilder) {
        routes.add_service(FleetServer::new(FleetService::new(context.clone())));
    }

    fn derive(&self, derivations: &mut Derivations) {
        derivations.add::<due::Followers>();
        derivations.add::<due::Prefixes>();
        derivations.add::<problems::Reports>();
        derivations.add::<problems::Unreported>();
        derivations.add::<findings::Prefixes>();
        derivations.add::<waiting::Machines>();
    }

    fn findings(&self, survey: &Survey<'_>) -> Vec<Finding> {
        let reverted = findings::reverted(survey.status).into_iter();
        reverted.chain(waiting::finding(survey.facts)).collect()
    }
}

/// The clients that any node has refused in the last minutes.
fn refused_clients(context: &NodeContext, state: &State, now_ms: u64) -> Vec<v1::RefusedClient> {
    let mut all = context.observed.refused.own(state, now_ms);
    all.extend(context.derived.surroundings().refused.values().cloned());
    all
}
