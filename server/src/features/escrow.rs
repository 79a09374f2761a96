//! The server's part of [escrow](holdfast_model::escrow): it stores what machines say about their secrets, decides the
//! state of each, marks the revealed ones, and names the machines in doubt.

mod api;
mod machines;
mod reveals;
mod rules;

use std::{sync::Arc, time::Instant};

use holdfast_disk::Store;
use holdfast_kernel::{
    admission::{Failure, Step, review::Review},
    context::{
        NodeContext,
        findings::{Finding, Visibility},
    },
    feature::Feature,
    health::Survey,
};
use holdfast_model::{
    escrow::{FOLDER, Machine},
    finding::Severity,
};
use holdfast_proto::v1::escrow_server::EscrowServer;
use parking_lot::Mutex;
use tokio_util::task::TaskTracker;
use tonic::service::RoutesBuilder;

use self::machines::Machines;

/// Escrow of the keys of machines.
#[derive(Default)]
pub(crate) struct Escrow {
    /// The last finding, and until when it is used. With thousands of machines, computing it at every check would be costly.
    latest: Mutex<Option<(Instant, Option<Finding>)>>,
}

impl Feature for Escrow {
    fn serve(&self, context: &Arc<NodeContext>, routes: &mut RoutesBuilder) {
        routes.add_service(EscrowServer::new(api::EscrowService(context.clone())));
    }

    fn start(&self, context: &Arc<NodeContext>, tasks: &TaskTracker) {
        tasks.spawn(reveals::run(context.clone()));
    }

    fn needs_review(&self, _: &Store, steps: &[Step<'_>]) -> bool {
        steps.iter().any(rules::applies_to)
    }

    fn review(&self, review: &mut Review<'_>) -> Result<(), Failure> {
        rules::review(review)
    }

    fn findings(&self, survey: &Survey<'_>) -> Vec<Finding> {
        let (mut latest, start) = (self.latest.lock(), Instant::now());
        if let Some((_, finding)) = latest.as_ref().filter(|(until, _)| start < *until) {
            return Vec::from_iter(finding.clone());
        }
        let machines = Machines::new(survey.context, survey.state).with_reports(FOLDER.as_bytes());
        let names = machines.names().into_iter();
        let present = names.filter(|name| !machines.is_revoked(name));
        let in_doubt = present.filter_map(|name| describe(&machines.get(&name)));
        let finding = finding(&in_doubt.collect::<Vec<_>>());
        *latest = Some((start + start.elapsed() * REUSE_FACTOR, finding.clone()));
        Vec::from_iter(finding)
    }
}

/// The name and the kinds of problems, if there are any.
fn describe(machine: &Machine) -> Option<String> {
    let kinds = Vec::from_iter(machine.alarms().iter().map(|kind| kind.as_str()));
    (!kinds.is_empty()).then(|| format!("{} ({})", machine.name, kinds.join(", ")))
}

fn finding(machines: &[String]) -> Option<Finding> {
    let (named, more) = machines.split_at(machines.len().min(MAX_NAMED));
    let mut description = format!("keys in escrow are in doubt: {}", named.join(", "));
    if !more.is_empty() {
        description += &format!(", and {} more", more.len());
    }
    let solution = "kvctl escrow report # says what to do for each machine";
    let finding = Finding::new(
        "escrow-in-doubt",
        Severity::Warning,
        FOLDER,
        description,
        solution,
    );
    (!named.is_empty()).then(|| finding.visible_to(Visibility::Prefix(FOLDER.into())))
}

const MAX_NAMED: usize = 20;
/// The finding takes at most a hundredth of one core.
const REUSE_FACTOR: u32 = 100;
