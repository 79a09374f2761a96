//! Carries out the planner's effects for a service: takes it over, runs it under a guard, checks it, and records what happens.

use std::{future::pending, sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use holdfast_client::{Transaction, internal::services::ServiceError};
use holdfast_guard::{Cause, Guarded, Report};
use holdfast_model::service::{self as record, Service, Step};
use holdfast_plan::service::{Effect, Event, Observation, Process, Stop};
use holdfast_proto::Backoff;
use tokio::{
    sync::{mpsc, watch},
    time::{sleep, timeout},
};

use super::{
    Activity,
    candidate::{Candidate, Complaint, RENEWAL_INTERVAL, RETRY_DELAY, Session},
    guard::Plan,
    ports, readiness,
};
use crate::{
    error::chain,
    reconcile::{
        ServiceOrder,
        hook::{self, HookContext},
        packages::PackageManager,
        service_health,
    },
    values::Extent,
};

/// The effects of one lease.
pub(super) struct Holder<'a> {
    session: &'a Session<'a>,
    candidate: &'a Candidate,
    /// Set when the planner has asked the present guard to stop.
    stop: watch::Sender<Option<Stop>>,
    /// Written in order, whenever the cluster accepts them.
    events: mpsc::UnboundedSender<record::Event>,
}

/// The effects that have not ended.
#[derive(Default)]
struct Running<'a> {
    guard: FuturesUnordered<BoxFuture<'a, ()>>,
    others: FuturesUnordered<BoxFuture<'a, ()>>,
}

impl<'a> Holder<'a> {
    /// Runs until the lease has ended, and with it any tenure. Returns `true` if the agent stops instead.
    pub(super) async fn serve(session: &'a Session<'a>, adopted: Option<(Guarded, Plan)>) -> bool {
        let (events, unwritten) = mpsc::unbounded_channel();
        let this = Self {
            session,
            candidate: session.candidate,
            stop: watch::Sender::default(),
            events,
        };
        tokio::select! {
            is_stopping = Box::pin(this.execute_all(adopted)) => is_stopping,
            never = Box::pin(write(session.candidate, unwritten)) => never,
        }
    }

    async fn execute_all(&self, adopted: Option<(Guarded, Plan)>) -> bool {
        let candidate = self.candidate;
        let mut running = Running::default();
        if let Some((guard, plan)) = adopted {
            running
                .guard
                .push(async move { self.supervise(guard, &plan).await }.boxed());
        }
        let mut orders = candidate.link.orders.lock().await;
        let mut reports = candidate.link.report.clone();
        let mut has_lease = true;
        let mut is_stopping = false;
        loop {
            let token = reports.borrow_and_update().token;
            let is_holder = token.is_some() || !running.guard.is_empty();
            if is_stopping && !is_holder {
                // If this fails, the lease expires.
                let _ = timeout(
                    RETRY_DELAY,
                    candidate.client.revoke_lease(self.session.lease),
                )
                .await;
                return true;
            }
            if !has_lease && !is_holder {
                return false;
            }
            let is_between_guards = token.is_some() && running.guard.is_empty();
            tokio::select! {
                biased;
                Some(order) = orders.recv() => self.execute(order, &mut running),
                Some(()) = running.guard.next() => if self.stop.borrow().is_some() {
                    candidate.link.tell(Event::Stopped);
                },
                Some(()) = running.others.next() => {}
                Ok(()) = reports.changed() => {}
                () = self.session.ended(), if has_lease => {
                    has_lease = false;
                    candidate.link.tell(Event::Lease(None));
                }
                () = candidate.stop.given(), if !is_stopping => {
                    // The next agent adopts the guard.
                    if is_holder && !candidate.is_shutting_down().await {
                        return true;
                    }
                    is_stopping = true;
                    candidate.link.tell(Event::Shutdown);
                }
                never = Box::pin(self.session.obey_maintenance(token.unwrap_or(0), None)), if is_between_guards => never,
            }
        }
    }

    fn execute<'b>(&'b self, order: ServiceOrder, running: &mut Running<'b>) {
        let link = &self.candidate.link;
        match order.effect {
            Effect::Refresh => self.session.refresh.notify_one(),
            Effect::TakeOver {
                service, revision, ..
            } => {
                running
                    .others
                    .push(self.take_over(service, order.extents, revision).boxed());
            }
            Effect::Start { lease, token } if lease == self.session.lease => {
                self.stop.send_replace(None);
                running.guard.push(self.launch(token).boxed());
            }
            Effect::Start { .. } => link.tell(Event::Process(Process::Expired)),
            Effect::Stop(_) if running.guard.is_empty() => link.tell(Event::Stopped),
            Effect::Stop(stop) => drop(self.stop.send_replace(Some(stop))),
            Effect::Check(number) => running.others.push(self.check(number).boxed()),
            // The receiver lives as long as `self`.
            Effect::Record(event) => drop(self.events.send(event)),
            Effect::RunHook => running.others.push(self.run_hook().boxed()),
            Effect::Log(why) => tracing::warn!(why, "the service has failed"),
        }
    }

    async fn take_over(&self, service: Arc<Service>, extents: Vec<Extent>, revision: u64) {
        let token = self.try_take_over(&service, extents, revision).await;
        let token = token.unwrap_or_else(|error| {
            self.session
                .takeover_complaint
                .lock()
                .log("could not take over", chain(&error));
            None
        });
        self.candidate.link.tell(Event::TookOver(token));
    }

    async fn try_take_over(
        &self,
        service: &Service,
        extents: Vec<Extent>,
        revision: u64,
    ) -> Result<Option<u64>, ServiceError> {
        let session = self.session;
        let client = &self.candidate.client;
        let may_start = session.is_renewed() && session.lost_maintenance(service).is_none();
        let event = record::Event::TakeOver {
            node: self.candidate.node.clone(),
            lease: session.lease,
        };
        let (true, Some(change)) = (may_start, service.change(&event)?) else {
            return Ok(None);
        };
        let Some(conditions) = readiness::currency(client, extents, revision).await? else {
            return Ok(None);
        };
        let transaction = conditions
            .into_iter()
            .fold(change.transaction, Transaction::when);
        let done = client.transact(transaction, change.note).await?;
        Ok(done.succeeded.then_some(done.revision))
    }

    async fn launch(&self, token: u64) {
        let deadline = || self.session.permitted().unwrap_or_default();
        if deadline().stop_at.has_passed() {
            return self.candidate.link.tell(Event::Process(Process::Expired));
        }
        let plan = Plan::new(self.session, token);
        match self.candidate.launcher.launch(&plan, deadline).await {
            Ok(guard) => self.supervise(guard, &plan).await,
            Err(error) => self
                .candidate
                .link
                .tell(Event::Process(Process::Unguarded(error.to_string()))),
        }
    }

    /// Returns when the guard is done. A guard that fails or stops by itself is followed up without the planner.
    async fn supervise(&self, guard: Guarded, plan: &Plan) {
        let Candidate {
            settings,
            launcher,
            activity,
            link,
            ..
        } = self.candidate;
        let extending = async {
            let mut renewals = self.session.deadline.subscribe();
            while let Some(deadline) = self.session.permitted() {
                guard.extend(deadline);
                let stop_at = deadline
                    .stop_at
                    .max(guard.report().effective_deadline().stop_at);
                activity.send_modify(|activity| activity.stop_at = stop_at);
                let _ = timeout(RENEWAL_INTERVAL * 2, renewals.changed()).await;
            }
            pending().await
        };
        let remembering = async {
            guard.until(|report| report.is_running).await;
            launcher.remember(&guard).await
        };
        let running = async {
            let mut orders = self.stop.subscribe();
            let stop = tokio::select! {
                biased;
                stop = self.follow(&guard) => stop,
                Ok(Some(stop)) = async { orders.wait_for(Option::is_some).await.map(|stop| *stop) } => stop,
                never = Box::pin(self.session.obey_maintenance(plan.token, Some(&guard))) => never,
            };
            let grace = match stop {
                Stop::Lost => settings.stop_timeout.get(),
                Stop::Planned | Stop::Failed => settings.grace(stop == Stop::Failed),
            };
            guard.stop(grace).await;
            launcher.settle(plan).await;
            // systemd may have ended the service before it tells the agent.
            if stop == Stop::Failed && self.candidate.is_shutting_down().await {
                link.tell(Event::Shutdown);
            }
        };
        tokio::select! {
            () = running => {}
            never = extending => never,
            never = remembering => never,
        }
    }

    /// Tells the planner what the guard reports, until that stops the service by itself.
    async fn follow(&self, guard: &Guarded) -> Stop {
        let mut is_running = false;
        let mut ending = None;
        loop {
            let is_over = |report: &Report| report.cause.is_some() || report.is_done;
            let is_news =
                |report: &Report| (report.is_running, &report.ending) != (is_running, &ending);
            let report = guard
                .until(|report| is_over(report) || is_news(report))
                .await;
            let why = report.ending.as_ref().map(ToString::to_string);
            let process = match (report.cause, why) {
                (Some(Cause::Deadline), _) => {
                    tracing::warn!(
                        "the guard stops the service, because the lease was not renewed in time"
                    );
                    Process::Expired
                }
                (Some(Cause::Ordered), _) => Process::Dismissed,
                (_, why) if is_over(&report) => Process::Unguarded(
                    why.unwrap_or_else(|| "its guard was ended or hung".to_owned()),
                ),
                (_, Some(why)) => self.ending(why),
                (_, None) => Process::Running,
            };
            let stop = if matches!(process, Process::Unguarded(_)) {
                Stop::Failed
            } else {
                Stop::Planned
            };
            self.candidate.link.tell(Event::Process(process));
            if is_over(&report) {
                return stop;
            }
            is_running = report.is_running;
            ending = report.ending;
        }
    }

    fn ending(&self, why: String) -> Process {
        // A package manager stops units, and no other programs.
        if self.candidate.settings.unit.is_some() && PackageManager::below("/".as_ref()).is_running
        {
            Process::Interrupted(why)
        } else {
            Process::Ended(why)
        }
    }

    async fn check(&self, number: u64) {
        let observation = self.observe().await;
        self.candidate
            .link
            .tell(Event::Checked(number, observation));
    }

    async fn observe(&self) -> Observation {
        let settings = &self.candidate.settings;
        if let Some(why) = readiness::address_problem(settings, true) {
            return Observation::Disconnected(why);
        }
        // The settings were validated when they were loaded.
        let health = settings.health.as_ref();
        let result = match health.and_then(|it| Some((it.check().ok()?, it.timeout))) {
            Some((check, limit)) => {
                let result = service_health::run(&check, &self.context(), limit.get()).await;
                Some(result.map_err(|error| error.to_string()))
            }
            None => None,
        };
        // The health check counts even if systemd does not answer.
        let inspection = timeout(
            INSPECTION_TIMEOUT,
            self.inspect_units(result == Some(Ok(()))),
        );
        match (inspection.await, result) {
            (Ok(ended @ Observation::Ended(_)), _) => ended,
            (_, Some(Err(why))) => Observation::Unhealthy(why),
            (inspected, _) => inspected.unwrap_or(Observation::Healthy(None)),
        }
    }

    async fn inspect_units(&self, is_healthy: bool) -> Observation {
        let Candidate {
            settings, census, ..
        } = self.candidate;
        match census.ending(&settings.units(), is_healthy).await {
            Some(why) => Observation::Ended(self.ending(why)),
            None => ports::observe(settings)
                .await
                .unwrap_or(Observation::Healthy(None)),
        }
    }

    /// Runs the hook until it succeeds, or the tenure ends.
    async fn run_hook(&self) {
        let Candidate {
            settings,
            activity,
            link,
            ..
        } = self.candidate;
        let Some(settings) = &settings.hook else {
            return;
        };
        let backoff = Backoff::new(settings.backoff.get(), settings.longest_backoff.get());
        let attempts = async {
            for attempt in 0..settings.attempts.unwrap_or(u32::MAX) {
                let failure = hook::run(settings, &self.context())
                    .await
                    .err()
                    .map(|error| chain(&error));
                activity.send_modify(|activity: &mut Activity| {
                    activity.hook_failure.clone_from(&failure)
                });
                let Some(why) = failure else { break };
                tracing::warn!(why, "the hook of the service has failed");
                sleep(backoff.pause(attempt)).await;
            }
        };
        let mut reports = link.report.clone();
        let token = reports.borrow().token;
        tokio::select! {
            () = attempts => {}
            () = async { drop(reports.wait_for(|report| report.token != token).await) } => {}
        }
    }

    fn context(&self) -> HookContext {
        let token = self.candidate.link.report.borrow().token.unwrap_or(0);
        HookContext {
            variables: Plan::new(self.session, token).program.variables,
            folder: None,
        }
    }
}

/// Writes events in their order. Those that no longer fit are dropped.
async fn write(candidate: &Candidate, mut events: mpsc::UnboundedReceiver<record::Event>) -> ! {
    let services = candidate.client.services();
    let mut complaint = Complaint::default();
    while let Some(event) = events.recv().await {
        while let Err(error @ (ServiceError::Read(_) | ServiceError::Write(_))) =
            services.change(&candidate.settings.name, &event).await
        {
            complaint.log("could not record an event of the service", chain(&error));
            sleep(RENEWAL_INTERVAL).await;
        }
        if let record::Event::Holder(_, Step::Released(release)) = event {
            tracing::info!(?release, "the service has ended on this node");
            candidate.link.tell(Event::Released);
        }
    }
    pending().await
}

const INSPECTION_TIMEOUT: Duration = Duration::from_secs(2);
