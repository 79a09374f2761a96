//! Decides which node sends what, and records it.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use holdfast_client::{AlertRule, ReceiverName};
use holdfast_proto::v1;

use super::{
    delivery,
    ledger::{Absences, Ledger},
    notification::{Alert, Notification},
    stored,
};
use crate::context::{NodeContext, findings::Finding};

/// Sends the alerts that are this node's to send.
#[derive(Default)]
pub(crate) struct Dispatcher {
    routes: BTreeMap<ReceiverName, Route>,
}

/// What this node remembers about one receiver.
#[derive(Default)]
struct Route {
    /// For the replicated ledger.
    absences: Absences,
    /// For findings that stop writes.
    outages: Ledger,
    outage_absences: Absences,
}

/// One check of one receiver.
struct Round<'a> {
    context: &'a NodeContext,
    name: &'a ReceiverName,
    rule: AlertRule,
    findings: &'a [Finding],
}

impl Dispatcher {
    /// Sends what is due to all receivers, and waits for the results.
    pub(crate) async fn notify(
        &mut self,
        context: &NodeContext,
        status: &v1::StatusResponse,
        findings: &[Finding],
    ) {
        if context.fence.reason().is_some() {
            return;
        }
        let names = context.read(stored::names).into_iter();
        self.routes = names
            .map(|name| {
                self.routes
                    .remove_entry(&name)
                    .unwrap_or((name, Route::default()))
            })
            .collect();
        let is_first = first_reachable(status) == Some(context.id.0);
        let routes = futures::stream::iter(&mut self.routes);
        let rounds = routes.for_each_concurrent(MAX_DELIVERIES, |(name, route)| async move {
            let rule = context
                .read(|state| stored::rule(state, name))
                .unwrap_or_default();
            let round = Round {
                context,
                name,
                rule,
                findings,
            };
            round.report_outages(route, is_first).await;
            round.report_as_leader(&mut route.absences).await;
        });
        rounds.await;
    }
}

impl Round<'_> {
    async fn report_outages(&self, route: &mut Route, is_first: bool) {
        let is_own = |finding: &Finding| match finding.id {
            "disk-full" => finding.subject == self.context.name.as_str(),
            _ => is_first && stops_writes(finding),
        };
        let alerts = route.outages.due(
            &self.rule,
            self.findings,
            is_own,
            &mut route.outage_absences,
            self.now_ms(),
        );
        if !alerts.is_empty() {
            self.send(alerts, &mut route.outages).await;
        }
    }

    async fn report_as_leader(&self, absences: &mut Absences) {
        let Self { context, name, .. } = *self;
        // A witness leads only until another node has caught up.
        if !context.leadership().is_self_ready || !*context.quorum.borrow() || context.is_witness {
            return absences.clear();
        }
        let (mut ledger, read_at) = context.read(|state| stored::ledger(state, name));
        let is_own = |finding: &Finding| !stops_writes(finding);
        let alerts = ledger.due(&self.rule, self.findings, is_own, absences, self.now_ms());
        if alerts.is_empty() {
            return;
        }
        let claim = delivery::TIMEOUT + 2 * stored::PROPOSAL_TIMEOUT;
        ledger.claimed_until_ms = self.now_ms() + claim.as_millis() as u64;
        let claimed_at = stored::replace_ledger(context, name, read_at, &ledger).await;
        if claimed_at.is_some() {
            self.send(alerts, &mut ledger).await;
            stored::replace_ledger(context, name, claimed_at, &ledger).await;
        }
    }

    async fn send(&self, alerts: Vec<Alert>, ledger: &mut Ledger) {
        let notification = Notification::new(self.context, alerts, self.rule.repeat);
        let result = delivery::send(self.context, self.name, &notification).await;
        match &result {
            Ok(()) => tracing::info!(receiver = %self.name, "a notification was delivered"),
            Err(why) => {
                tracing::warn!(receiver = %self.name, why, "could not deliver a notification")
            }
        }
        let result =
            result.map_err(|why| format!("the delivery from {} failed: {why}", self.context.name));
        ledger.record(&notification.alerts, result, self.now_ms());
    }

    fn now_ms(&self) -> u64 {
        self.context.replica.now_ms()
    }
}

fn stops_writes(finding: &Finding) -> bool {
    matches!(finding.id, "no-quorum" | "no-leader" | "disk-full")
}

/// The node that reports a lost quorum. One with a problem of its own may be fenced, and a witness cannot read credentials.
fn first_reachable(status: &v1::StatusResponse) -> Option<u64> {
    let able = status.members.iter().filter(|row| row.report.is_some());
    let ranks = able.filter_map(|row| {
        let member = row.member.as_ref()?;
        Some((
            member.role() == v1::Role::Witness,
            !row.problem.is_empty(),
            member.id,
        ))
    });
    ranks.min().map(|(.., id)| id)
}

/// At the same time.
const MAX_DELIVERIES: usize = 16;
