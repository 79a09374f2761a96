//! The leader renews the certificates of services: those of the service CA, and those that an issuer's command obtains.
//!
//! Each step is in the log before the next one begins, and applies only if the certificate has not changed since it was
//! planned. A new leader therefore continues with the same signing request, and no certificate is replaced twice. The
//! steps of different certificates run independently. The leader also destroys the [copies] of destroyed keys.

mod order;
mod writes;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    pin::pin,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use holdfast_core::{State, TimeJump};
use holdfast_kernel::{context::NodeContext, derived::Duties, dir::commands::Commands};
use holdfast_model::certificate::{CertificateName, service_ca};
use holdfast_proto::Backoff;
use tonic::Status;

use crate::features::certificates::{
    change::Change,
    copies::{self, Destruction},
    plan::{self, Planner},
    steps::{Due, Step},
};

/// Runs until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>, issuers: Commands) {
    let both = async { tokio::join!(renew(&context, &issuers), destroy_copies(&context)) };
    context.closing.run_until_cancelled(both).await;
}

async fn renew(context: &Arc<NodeContext>, issuers: &Commands) {
    let (mut renewals, mut running) = (Renewals::default(), FuturesUnordered::new());
    let mut duties = Duties::<Due>::new(context, POLL_INTERVAL);
    loop {
        // A step that ends meanwhile may not be in the result yet, so it counts as running until afterwards.
        let (mut next, mut ended) = (pin!(duties.next()), Vec::new());
        let (state, due) = loop {
            tokio::select! {
                next = &mut next => break next,
                Some(end) = running.next() => ended.push(end),
            }
        };
        let steps = renewals.begin(&state, due, context.settled_time());
        running.extend(
            steps
                .into_iter()
                .map(|due| attempt(context, issuers, due.name, due.step)),
        );
        for (name, has_succeeded) in ended {
            renewals.end(&name, has_succeeded);
        }
    }
}

async fn destroy_copies(context: &Arc<NodeContext>) {
    let mut duties = Duties::<Destruction>::new(context, COPIES_INTERVAL);
    let mut searched = BTreeSet::new();
    loop {
        let (_, all) = duties.next().await;
        let earlier = std::mem::take(&mut searched);
        for one in all {
            let deadline = Instant::now() + TIMEOUT;
            if !earlier.contains(&one)
                && let Err(status) = copies::destroy(context, one.name.range(), deadline).await
            {
                let why = status.message();
                tracing::warn!(why, "could not destroy the copies of destroyed keys yet");
            } else {
                searched.insert(one);
            }
        }
    }
}

#[derive(Default)]
struct Renewals(HashMap<CertificateName, Progress>);

#[derive(Default)]
struct Progress {
    /// [`Due::revision`]. The other fields begin anew when it changes.
    revision: u64,
    /// The unsettled jumps of cluster time, which have the same effect.
    jumps: Vec<TimeJump>,
    /// After failures: when to try again.
    retry_at: Option<Instant>,
    failures: u32,
    is_running: bool,
}

impl Renewals {
    /// The steps that are due and not running.
    fn begin(&mut self, state: &State, mut due: Vec<Due>, settled: SystemTime) -> Vec<Due> {
        let names = HashSet::<_>::from_iter(due.iter().map(|it| &it.name));
        self.0
            .retain(|name, progress| progress.is_running || names.contains(name));
        // The others wait for the CA, or their failures would be reported.
        if due.iter().any(|it| it.step == Step::Redate) {
            due.retain(|it| it.step == Step::Redate);
        }
        // The replacement of a CA cannot be undone.
        let ca = service_ca();
        due.retain(|it| it.name != ca || it.since <= settled);
        due.retain(|it| {
            let progress = self.0.entry(it.name.clone()).or_default();
            progress.begins(it.revision, state.unsettled_jumps())
        });
        due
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
    /// Whether a step begins now. It does not while one runs, or while a failed one has to wait.
    fn begins(&mut self, revision: u64, jumps: &[TimeJump]) -> bool {
        if self.is_running {
            return false;
        }
        if revision != self.revision || jumps != self.jumps {
            *self = Self {
                revision,
                jumps: jumps.to_vec(),
                ..Self::default()
            };
        }
        self.is_running = self.retry_at.is_none_or(|at| Instant::now() >= at);
        self.is_running
    }
}

/// Takes a step, and returns whether it succeeded.
async fn attempt(
    context: &Arc<NodeContext>,
    issuers: &Commands,
    name: CertificateName,
    step: Step,
) -> (CertificateName, bool) {
    let taken = match step {
        Step::Sign => order::sign(context, issuers, &name).await,
        Step::Renew => write(context, &name, |it, name| it.renew_in_time(name).map(Some)).await,
        Step::Activate => write(context, &name, |it, name| it.activate(name)).await,
        Step::Redate => write(context, &name, |it, _| it.sign_ca_again()).await,
    };
    let Err(why) = taken else {
        tracing::info!(certificate = %name, ?step, "took a step of a renewal");
        return (name, true);
    };
    writes::report(context, context.replica.store().view(), &name, why).await;
    (name, false)
}

/// If someone else has changed the certificate, nothing is written and nothing is left to do.
async fn write(
    context: &Arc<NodeContext>,
    name: &CertificateName,
    plan: fn(&Planner<'_>, &CertificateName) -> Result<Option<Change>, Status>,
) -> Result<(), String> {
    let certificate = name.clone();
    let change = plan::plan(context, move |planner| plan(planner, &certificate));
    if let Some(change) = change.await.map_err(said)? {
        let written = writes::commit(context, name, &change, writes::RENEWED).await;
        written.map_err(said)?;
    }
    Ok(())
}

fn said(status: Status) -> String {
    status.message().to_owned()
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const COPIES_INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(10);
/// For steps that have cost no certificate. After an answer of an issuer, a stored [wait](super::wait) applies instead.
const BACKOFF: Backoff = Backoff::from_millis(5_000, 3_600_000);
