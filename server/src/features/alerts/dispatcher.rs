//! Carries out the decisions of the ledgers: stores what is owed, sends it, and records the result.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use holdfast_client::{AlertReceiver, ReceiverKind, ReceiverName};
use holdfast_kernel::context::{NodeContext, findings::Finding};
use holdfast_proto::{NodeId, Revision, v1};
use holdfast_raft::PeerNode;

use super::{
    delivery,
    ledger::{Attempt, Check, Duty, Ledger, Silence, Waits},
    ledgers,
    notification::Notification,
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
    waits: Waits,
    /// The receiver at the last check, and the revision since which it has had its address. A ledger must not have even a
    /// digest of that address, because it may be a secret.
    receiver: Option<(AlertReceiver, u64)>,
    /// When it last tried to store an unrecorded ledger.
    tried_at: Option<Instant>,
}

/// One check of one receiver.
struct Round<'a> {
    context: &'a Arc<NodeContext>,
    name: &'a ReceiverName,
    duty: Duty,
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
        ledgers(context).save(context).await;
        let names = context.read(stored::names).into_iter();
        self.routes = names
            .map(|name| {
                self.routes
                    .remove_entry(&name)
                    .unwrap_or((name, Route::default()))
            })
            .collect();
        let duty = match sender::choose(status, findings) {
            Some(sender) if sender == context.id => Duty::Sender,
            _ if context.is_witness => Duty::None,
            _ => Duty::Substitute,
        };
        let peers = &peers_to_share_with(context, status);
        let routes = futures::stream::iter(&mut self.routes);
        let rounds = routes.for_each_concurrent(MAX_DELIVERIES, |(name, route)| async move {
            let round = Round {
                context,
                name,
                duty,
                findings,
                peers,
            };
            round.run(route).await;
        });
        rounds.await;
    }
}

impl Round<'_> {
    async fn run(&self, route: &mut Route) {
        let (known, read_at) = self.ledger();
        let mut next = known.clone();
        let attempt = self.decide(&mut next, route);
        let is_committed = next != known && self.commit(&known, read_at, &next).await;
        let attempt = attempt.filter(|_| is_committed);
        if let Some(attempt) = &attempt {
            self.send(attempt, next).await;
        }
        let may_retry = route
            .tried_at
            .is_none_or(|at| at.elapsed() >= STORE_INTERVAL);
        if attempt.is_some() || (may_retry && ledgers(self.context).contains(self.name)) {
            // Peers first, since the write may hang.
            self.share().await;
            let (ledger, read_at) = self.ledger();
            let outcome = stored::replace_ledger(self.context, self.name, read_at, &ledger).await;
            if outcome != Outcome::Written {
                ledgers(self.context).save(self.context).await;
            }
            route.tried_at = Some(Instant::now());
        }
    }

    fn decide(&self, ledger: &mut Ledger, route: &mut Route) -> Option<Attempt> {
        let Self { context, name, .. } = *self;
        let (state, now_ms) = (context.replica.store().view(), context.replica.now_ms());
        let revision = state
            .get(name.receiver_key().as_bytes())?
            .meta
            .revision
            .get();
        route.follow(stored::receiver(&context.keys, &state, name).ok(), revision);
        let receiver = route.receiver.as_ref();
        let kind = receiver.map(|(receiver, _)| receiver.kind);
        let check = Check {
            node: context.id,
            duty: self.duty,
            now_ms,
            findings: self.findings,
            rule: &stored::rule(&state, name).unwrap_or_default(),
            silence: match stored::silenced_until_ms(&state, name, now_ms) {
                None => Silence::None,
                Some(_) if kind == Some(ReceiverKind::Alertmanager) => Silence::ExceptReminders,
                Some(_) => Silence::Total,
            },
            recipients: match receiver {
                Some((receiver, _)) if !receiver.to.is_empty() => &receiver.to,
                _ => &[String::new()],
            },
            address: receiver.map_or(revision, |(_, since)| *since)..=revision,
        };
        ledger.decide(&check, &mut route.waits, CLAIM)
    }

    /// Puts a changed ledger into the store, or else into the folder and to the peers. `false` if another node has changed it.
    async fn commit(&self, known: &Ledger, read_at: Option<Revision>, next: &Ledger) -> bool {
        self.share().await;
        if self.ledger().0 != *known {
            return false;
        }
        match stored::replace_ledger(self.context, self.name, read_at, next).await {
            Outcome::Written => true,
            Outcome::Failed if [known, next].contains(&&self.ledger().0) => {
                ledgers(self.context).add(self.name, next.clone());
                ledgers(self.context).save(self.context).await;
                self.share().await;
                true
            }
            Outcome::Failed | Outcome::Conflict => false,
        }
    }

    async fn send(&self, attempt: &Attempt, mut ledger: Ledger) {
        let Self { context, name, .. } = *self;
        let rule = context.read(|state| stored::rule(state, name));
        let repeat = rule.unwrap_or_default().repeat;
        let notification = Notification::new(context, attempt.alerts.clone(), repeat);
        let mut result =
            delivery::send(context, name, &notification, Some(&attempt.recipients)).await;
        match &mut result {
            Ok(()) => tracing::info!(receiver = %name, "a notification was delivered"),
            Err(error) => {
                tracing::warn!(receiver = %name, why = error.why, "could not deliver a notification");
                error.why = format!("the delivery from {} failed: {}", context.name, error.why);
            }
        }
        // The sender may have noted more meanwhile.
        ledger.merge(self.ledger().0);
        ledger.record(attempt, result, context.replica.now_ms());
        ledgers(context).add(name, ledger);
    }

    async fn share(&self) {
        unrecorded::share(self.context, self.name, self.peers).await;
    }

    fn ledger(&self) -> (Ledger, Option<Revision>) {
        self.context
            .read(|state| ledgers(self.context).merged(state, self.name))
    }
}

impl Route {
    /// `None`: this node cannot read the receiver.
    fn follow(&mut self, receiver: Option<AlertReceiver>, revision: u64) {
        let earlier = self.receiver.take();
        self.receiver = receiver.map(|now| {
            let same = earlier.filter(|(then, _)| {
                (then.kind, &then.target, &then.to) == (now.kind, &now.target, &now.to)
            });
            (now, same.map_or(revision, |(_, since)| since))
        });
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
/// Covers a delivery, and the writes before and after it.
const CLAIM: Duration =
    delivery::TIMEOUT.saturating_add(stored::PROPOSAL_TIMEOUT.saturating_mul(2));
