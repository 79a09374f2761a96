//! The leader renews the certificates of services: those of the service CA, and those that an issuer's command obtains.
//!
//! Each step is in the log before the next one begins, and applies only if the certificate has not changed since it was
//! planned. A new leader therefore continues with the same signing request, and no certificate is replaced twice. The
//! steps of different certificates run independently. The leader also destroys the [copies] of destroyed keys.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use holdfast_core::{State, TimeJump};
use holdfast_kernel::{admission::Actor, context::NodeContext, dir::commands::Commands};
use holdfast_model::certificate::{CertificateName, CertificatePart as Part, service_ca};
use holdfast_proto::{Backoff, Key, KeyRange, Value, time::is_unset};
use tonic::Status;

use crate::features::certificates::{
    activation, approval,
    change::{Change, Origin},
    copies, plan,
    renewal::{self, Renewal},
    stored,
};
use crate::features::lost_keys::superseded;

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>, issuers: Commands) {
    let both = async { tokio::join!(renew(&context, &issuers), destroy_copies(&context)) };
    context.closing.run_until_cancelled(both).await;
}

async fn renew(context: &Arc<NodeContext>, issuers: &Commands) {
    let (mut renewals, mut running) = (Renewals::default(), FuturesUnordered::new());
    let mut ticks = holdfast_kernel::tasks::ticks(POLL_INTERVAL);
    loop {
        tokio::select! {
            _ = ticks.tick() => if context.leadership().is_self_ready {
                let steps = renewals.begin(&context.replica.store().view(), context.now(), context.settled_time());
                running.extend(steps.into_iter().map(|(name, step)| attempt(context, issuers, name, step)));
            },
            Some((name, has_succeeded)) = running.next() => renewals.end(&name, has_succeeded),
        }
    }
}

async fn destroy_copies(context: &Arc<NodeContext>) {
    let (all, mut searched) = (KeyRange::prefix(CertificateName::PREFIX), 0);
    let mut ticks = holdfast_kernel::tasks::ticks(COPIES_INTERVAL);
    loop {
        ticks.tick().await;
        if !context.leadership().is_self_ready {
            searched = 0;
            continue;
        }
        let changed = context.replica.store().view().last_change(&all);
        if changed != searched {
            match copies::destroy(context, all.clone(), Instant::now() + TIMEOUT).await {
                Ok(()) => searched = changed,
                Err(status) => tracing::warn!(
                    why = status.message(),
                    "could not destroy the copies of destroyed keys yet"
                ),
            }
        }
    }
}

/// The next step for a certificate.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Issue the next certificate, or create the next signing request.
    Renew,
    /// Let an issuer answer the signing request.
    Sign,
    /// Use the next version.
    Activate,
    /// Give the cluster's own CA dates that include the present.
    Redate,
}

#[derive(Default)]
struct Renewals(HashMap<CertificateName, Progress>);

#[derive(Default)]
struct Progress {
    /// The newest revision of the keys that decide about the renewal. The other fields begin anew when it changes.
    revision: u64,
    /// The unsettled jumps of cluster time, which have the same effect.
    jumps: Vec<TimeJump>,
    renewal: Option<Renewal>,
    /// After failures: when to try again.
    retry_at: Option<Instant>,
    failures: u32,
    is_running: bool,
}

impl Renewals {
    /// The steps that are due and not running.
    fn begin(
        &mut self,
        state: &State,
        now: SystemTime,
        settled: SystemTime,
    ) -> Vec<(CertificateName, Step)> {
        let names = stored::names(state);
        self.0
            .retain(|name, progress| progress.is_running || names.contains(name));
        let ca = stored::chain(state, &service_ca());
        let is_misdated = ca.is_some_and(|ca| renewal::is_misdated(&ca, now));
        // The others wait for the CA, or their failures would be reported.
        let names = if is_misdated {
            vec![service_ca()]
        } else {
            Vec::from_iter(names)
        };
        let begin = |name: CertificateName| {
            let progress = self.0.entry(name.clone()).or_default();
            let step = if name != service_ca() {
                progress.step(state, &name, now)?
            } else if is_misdated {
                progress.is_free().then_some(Step::Redate)?
            } else {
                // The replacement of a CA cannot be undone.
                progress.step(state, &name, settled)?
            };
            progress.is_running = true;
            Some((name, step))
        };
        names.into_iter().filter_map(begin).collect()
    }

    fn end(&mut self, name: &CertificateName, has_succeeded: bool) {
        if let Some(progress) = self.0.get_mut(name) {
            progress.is_running = false;
            if !has_succeeded {
                progress.retry_at = Some(Instant::now() + BACKOFF.pause(progress.failures));
                progress.failures += 1;
            }
        }
    }
}

impl Progress {
    /// Whether no step runs, and no failed one has to wait.
    fn is_free(&self) -> bool {
        !self.is_running && self.retry_at.is_none_or(|at| Instant::now() >= at)
    }

    fn step(&mut self, state: &State, name: &CertificateName, now: SystemTime) -> Option<Step> {
        if self.is_running {
            return None;
        }
        let has = |key: Key| stored::revision(state, &key) != 0;
        let deciding = [
            name.key(Part::Certificate),
            name.key(Part::Settings),
            service_ca().key(Part::Certificate),
        ];
        let revision = deciding
            .iter()
            .map(|key| stored::revision(state, key))
            .max()?;
        if revision != self.revision || state.unsettled_jumps() != self.jumps {
            *self = Self {
                revision,
                jumps: state.unsettled_jumps().to_vec(),
                renewal: renewal::of(state, name),
                ..Self::default()
            };
        }
        if !self.is_free() {
            return None;
        }
        if has(name.next(Part::Key)) {
            return activation::is_due(state, name, now).then_some(Step::Activate);
        }
        if stored::settings(state, name)?.issuer.is_some() && has(name.key(Part::Request)) {
            return Some(Step::Sign);
        }
        let Renewal::Planned { due, .. } = self.renewal? else {
            return None;
        };
        let is_due = now >= due && !is_unset(now);
        (is_due || superseded::of_certificate(state, name).is_some()).then_some(Step::Renew)
    }
}

/// Takes a step, and returns whether it succeeded.
async fn attempt(
    context: &Arc<NodeContext>,
    issuers: &Commands,
    name: CertificateName,
    step: Step,
) -> (CertificateName, bool) {
    let Err(why) = take(context, issuers, &name, &step).await else {
        tracing::info!(certificate = %name, ?step, "took a step of a renewal");
        return (name, true);
    };
    tracing::warn!(certificate = %name, %why, "could not renew a certificate");
    report(context, &name, why).await;
    (name, false)
}

async fn take(
    context: &Arc<NodeContext>,
    issuers: &Commands,
    name: &CertificateName,
    step: &Step,
) -> Result<(), String> {
    let answer = match step {
        Step::Renew | Step::Activate | Step::Redate => None,
        Step::Sign => {
            let pending = context.read(|state| approval::pending_request(state, name));
            match pending.map_err(said)? {
                Some((issuer, request)) => {
                    let variable = ("HOLDFAST_CERTIFICATE", name.as_str());
                    let answer = issuers.run(&issuer, variable, &request).await;
                    Some(answer.map_err(|error| error.to_string())?)
                }
                None => return Ok(()),
            }
        }
    };
    let (certificate, step) = (name.clone(), *step);
    let change = plan::plan(context, move |planner| match (step, answer) {
        (Step::Activate, _) => planner.activate(&certificate),
        (Step::Redate, _) => planner.sign_ca_again(),
        (_, Some(answer)) => planner.import_answer(&certificate, &answer).map(Some),
        (_, None) => planner.renew_in_time(&certificate).map(Some),
    });
    match change.await.map_err(said)? {
        Some(change) => {
            for warning in &change.warnings {
                tracing::warn!(certificate = %name, warning, "a renewed certificate differs from the previous one");
            }
            commit(context, &change, "renewed").await.map_err(said)
        }
        None => Ok(()),
    }
}

/// Stores why a renewal failed, for `kvctl status` and `kvctl certificate show`.
async fn report(context: &Arc<NodeContext>, name: &CertificateName, why: String) {
    let key = name.key(Part::Problem);
    let change = {
        let state = context.replica.store().view();
        let is_deleted = state.get(name.key(Part::Settings).as_bytes()).is_none();
        if is_deleted || stored::text(&state, &key).as_ref() == Some(&why) {
            return;
        }
        let mut change = Change::new(&state, name);
        change.put(key, Value::Text(why));
        change
    };
    if let Err(status) = commit(context, &change, "could not be renewed").await {
        tracing::debug!(%status, "could not store why a renewal failed");
    }
}

/// If someone else has changed the certificate, nothing is written and nothing is left to do.
async fn commit(context: &Arc<NodeContext>, change: &Change, note: &str) -> Result<(), Status> {
    let origin = Origin {
        request: None,
        actor: Actor::Node(context.author()),
        note: note.to_owned(),
    };
    change
        .commit(context, &origin, Instant::now() + TIMEOUT)
        .await
        .map(drop)
}

fn said(status: Status) -> String {
    status.message().to_owned()
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const COPIES_INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::from_millis(5_000, 3_600_000);
