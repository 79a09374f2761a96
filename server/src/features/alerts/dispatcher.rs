//! Sends what is due, and records it.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use holdfast_client::{AlertRule, ReceiverKind, ReceiverName};
use holdfast_kernel::context::{NodeContext, findings::Finding};
use holdfast_proto::{NodeId, Revision, v1};
use holdfast_raft::PeerNode;

use super::{
    delivery,
    ledger::{Absences, Ledger},
    ledgers,
    notification::{Alert, Change, Notification},
    sender,
    stored::{self, Outcome},
    unrecorded,
};

/// Sends the alerts that are this node's to send.
#[derive(Default)]
pub(crate) struct Dispatcher {
    routes: BTreeMap<ReceiverName, Route>,
}

/// What this node remembers about one receiver.
#[derive(Default)]
struct Route {
    absences: Absences,
    /// When it last tried to store an unrecorded ledger.
    tried_at: Option<Instant>,
}

/// One check of one receiver.
struct Round<'a> {
    context: &'a Arc<NodeContext>,
    name: &'a ReceiverName,
    rule: AlertRule,
    findings: &'a [Finding],
    peers: &'a [PeerNode],
}

impl Dispatcher {
    /// Sends what is due to all receivers, and waits for the results.
    pub(crate) async fn notify(
        &mut self,
        context: &Arc<NodeContext>,
        status: &v1::StatusResponse,
        findings: &[Finding],
    ) {
        if context.fence.reason().is_some() {
            return;
        }
        context.read(|state| ledgers(context).forget_recorded(state));
        let names = context.read(stored::names).into_iter();
        self.routes = names
            .map(|name| {
                self.routes
                    .remove_entry(&name)
                    .unwrap_or((name, Route::default()))
            })
            .collect();
        let is_sender = sender::choose(status, findings) == Some(context.id);
        let peers = &peers_to_share_with(context, status);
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
                peers,
            };
            round.run(route, is_sender).await;
        });
        rounds.await;
    }
}

impl Round<'_> {
    async fn run(&self, route: &mut Route, is_sender: bool) {
        if !is_sender {
            route.absences.clear();
        }
        let has_sent = is_sender && self.send_due(&mut route.absences).await;
        let may_retry = route
            .tried_at
            .is_none_or(|at| at.elapsed() >= STORE_INTERVAL);
        if has_sent || (may_retry && ledgers(self.context).contains(self.name)) {
            // Peers first, since the write may hang.
            self.share().await;
            let (ledger, read_at) = self.ledger();
            stored::replace_ledger(self.context, self.name, read_at, &ledger).await;
            route.tried_at = Some(Instant::now());
        }
    }

    /// Returns whether it made an attempt.
    async fn send_due(&self, absences: &mut Absences) -> bool {
        let Self { context, name, .. } = *self;
        let (ledger, read_at) = self.ledger();
        let alerts = self.due(&ledger, absences);
        if alerts.is_empty() {
            return false;
        }
        let Some(mut ledger) = self.claim(ledger, read_at).await else {
            return false;
        };
        let notification = Notification::new(context, alerts, self.rule.repeat);
        let mut result = delivery::send(context, name, &notification).await;
        match &mut result {
            Ok(()) => tracing::info!(receiver = %name, "a notification was delivered"),
            Err(error) => {
                tracing::warn!(receiver = %name, why = error.why, "could not deliver a notification");
                error.why = format!("the delivery from {} failed: {}", context.name, error.why);
            }
        }
        ledger.record(&notification.alerts, result, context.id, self.now_ms());
        ledgers(context).add(name, ledger);
        true
    }

    fn due(&self, ledger: &Ledger, absences: &mut Absences) -> Vec<Alert> {
        let Self { context, name, .. } = *self;
        let (state, now_ms) = (context.replica.store().view(), self.now_ms());
        let mut alerts = ledger.due(&self.rule, self.findings, context.id, absences, now_ms);
        if stored::silenced_until_ms(&state, name, now_ms).is_some() {
            // Alertmanager would announce the end of alerts that are not repeated.
            let needs_reminders = stored::receiver(&context.keys, &state, name)
                .is_ok_and(|receiver| receiver.kind == ReceiverKind::Alertmanager);
            alerts.retain(|alert| needs_reminders && alert.change == Change::Continues);
        }
        alerts
    }

    /// Claims a ledger in the store, or else at the peers. `None` if another node has changed it.
    async fn claim(&self, known: Ledger, read_at: Option<Revision>) -> Option<Ledger> {
        self.share().await;
        if self.ledger().0 != known {
            return None;
        }
        let mut claimed = known.clone();
        claimed.claim(
            delivery::TIMEOUT + 2 * stored::PROPOSAL_TIMEOUT,
            self.now_ms(),
        );
        match stored::replace_ledger(self.context, self.name, read_at, &claimed).await {
            Outcome::Written => Some(claimed),
            Outcome::Failed if [&known, &claimed].contains(&&self.ledger().0) => {
                ledgers(self.context).add(self.name, claimed.clone());
                self.share().await;
                Some(claimed)
            }
            Outcome::Failed | Outcome::Conflict => None,
        }
    }

    async fn share(&self) {
        unrecorded::share(self.context, self.name, self.peers).await;
    }

    fn ledger(&self) -> (Ledger, Option<Revision>) {
        self.context
            .read(|state| ledgers(self.context).merged(state, self.name))
    }

    fn now_ms(&self) -> u64 {
        self.context.replica.now_ms()
    }
}

/// Without a quorum also those that seem down: one that is only slow has chosen itself as the sender.
fn peers_to_share_with(context: &NodeContext, status: &v1::StatusResponse) -> Vec<PeerNode> {
    let has_quorum = *context.quorum.borrow();
    let rows = status
        .members
        .iter()
        .filter(|row| row.reachable || !has_quorum);
    let nodes = rows.filter_map(|row| context.peer(NodeId(row.member.as_ref()?.id)));
    nodes.filter(|node| node.id != context.id).collect()
}

/// At the same time.
const MAX_DELIVERIES: usize = 16;
const STORE_INTERVAL: Duration = Duration::from_secs(15);
