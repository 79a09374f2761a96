//! The leader renews the certificates of services: those of the service CA, and those that an issuer's command obtains.
//!
//! Each step is in the log before the next one begins, and applies only if the certificate has not changed since it was
//! planned. A new leader therefore continues with the same signing request, and no certificate is replaced twice.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use futures::future::join_all;
use holdfast_core::State;
use holdfast_model::certificate::{
    CertificateName, CertificatePart as Part, CertificatePurpose, CertificateSource,
};
use holdfast_proto::{Backoff, Value};
use tonic::Status;

use crate::{
    admission::Actor,
    certificates::{
        activation, approval,
        change::{Change, Origin},
        plan, renewal, stored,
    },
    context::NodeContext,
    dir::commands::Commands,
};

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>, issuers: Commands) {
    let mut renewals = Renewals::default();
    let mut ticks = super::ticks(POLL_INTERVAL);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = context.closing.cancelled() => return,
        }
        if !context.leadership().is_self_ready {
            continue;
        }
        tokio::select! {
            () = renewals.advance(&context, &issuers) => {}
            () = context.closing.cancelled() => return,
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
    /// Use the next version of an encryption certificate.
    Activate,
}

#[derive(Default)]
struct Renewals {
    /// When each certificate is due, by the revision of the certificate.
    due: HashMap<CertificateName, (u64, Option<SystemTime>)>,
    /// After failures: when to try again, and their number.
    retries: HashMap<CertificateName, (Instant, u32)>,
}

impl Renewals {
    async fn advance(&mut self, context: &Arc<NodeContext>, issuers: &Commands) {
        let now = context.now();
        let steps: Vec<(CertificateName, Step)> = {
            let state = context.replica.store().view();
            let names = stored::names(&state);
            self.due.retain(|name, _| names.contains(name));
            self.retries.retain(|name, _| names.contains(name));
            let step = |name: CertificateName| Some((name.clone(), self.step(&state, &name, now)?));
            names.into_iter().filter_map(step).collect()
        };
        let steps = steps.into_iter().map(async |(name, step)| {
            let outcome = take(context, issuers, &name, &step).await;
            (name, step, outcome)
        });
        for (name, step, outcome) in join_all(steps).await {
            match outcome {
                Ok(()) => {
                    tracing::info!(certificate = %name, ?step, "took a step of a renewal");
                    self.retries.remove(&name);
                }
                Err(why) => {
                    let earlier = self.retries.get(&name).map_or(0, |(_, failures)| *failures);
                    let delay = BACKOFF.pause(earlier);
                    tracing::warn!(certificate = %name, %why, ?delay, "could not renew a certificate");
                    report(context, &name, why).await;
                    self.retries
                        .insert(name, (Instant::now() + delay, earlier + 1));
                }
            }
        }
    }

    fn step(&mut self, state: &State, name: &CertificateName, now: SystemTime) -> Option<Step> {
        if self
            .retries
            .get(name)
            .is_some_and(|(at, _)| Instant::now() < *at)
        {
            return None;
        }
        if state.get(name.next(Part::Key).as_bytes()).is_some() {
            return activation::is_due(state, name, now).then_some(Step::Activate);
        }
        let settings = stored::settings(state, name)?;
        let request = name.key(Part::Request);
        if settings.issuer.is_some() && state.get(request.as_bytes()).is_some() {
            return Some(Step::Sign);
        }
        let key = name.key(Part::Certificate);
        let revision = state
            .get(key.as_bytes())
            .map_or(0, |entry| entry.meta.revision.get());
        let known = self.due.get(name).filter(|(of, _)| *of == revision);
        let due = match known {
            Some((_, due)) => *due,
            None => {
                let due = due_at(state, name);
                self.due.insert(name.clone(), (revision, due));
                due
            }
        };
        due.is_some_and(|due| now >= due).then_some(Step::Renew)
    }
}

/// When the cluster itself renews a certificate.
fn due_at(state: &State, name: &CertificateName) -> Option<SystemTime> {
    let settings = stored::settings(state, name)?;
    let is_renewed_here = match settings.source {
        CertificateSource::Issue => settings.purpose != CertificatePurpose::Ca,
        _ => settings.issuer.is_some(),
    };
    let chain = stored::chain(state, name).filter(|_| is_renewed_here)?;
    Some(renewal::due_at(name, chain.info(), settings.valid_seconds))
}

async fn take(
    context: &Arc<NodeContext>,
    issuers: &Commands,
    name: &CertificateName,
    step: &Step,
) -> Result<(), String> {
    let answer = match step {
        Step::Renew | Step::Activate => None,
        Step::Sign => {
            let pending = context.read(|state| approval::pending_request(state, name));
            match pending.map_err(said)? {
                Some((issuer, request)) => {
                    let variable = ("HOLDFAST_CERTIFICATE", name.as_str());
                    Some(issuers.run(&issuer, variable, &request).await?)
                }
                None => return Ok(()),
            }
        }
    };
    let (certificate, step) = (name.clone(), *step);
    let change = plan::plan(context, move |planner| match (step, answer) {
        (Step::Activate, _) => planner.activate(&certificate),
        (_, Some(answer)) => planner.import(&certificate, None, &answer, None).map(Some),
        (_, None) => planner.renew(&certificate).map(Some),
    });
    match change.await.map_err(said)? {
        Some(change) => commit(context, &change, "renewed").await.map_err(said),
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
const TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::from_millis(5_000, 3_600_000);
