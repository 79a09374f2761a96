//! The time for which this node holds a service: runs it, restarts it, and decides when it leaves.

use std::{convert::Infallible, future::pending, time::Duration};

use holdfast_client::services::ServiceError;
use holdfast_guard::{Cause, Guarded};
use holdfast_model::service::{Event, Release, Service, Step};
use holdfast_proto::Backoff;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    Activity,
    candidate::{Candidate, Complaint, RENEWAL_INTERVAL, RETRY_DELAY, Session},
    guard::Plan,
    health::{Failure, Health},
};
use crate::{
    error::chain,
    monitor::Remedy,
    reconcile::hook::{self, HookContext},
};

/// This node as the holder.
pub(super) struct Tenure<'a> {
    session: &'a Session<'a>,
    candidate: &'a Candidate,
    plan: Plan,
    context: HookContext,
    since: Instant,
    /// Written in order, whenever the cluster accepts them.
    events: mpsc::UnboundedSender<Event>,
    /// Failures since the service was last stable.
    failures: watch::Sender<u32>,
    /// Whether it has been healthy in this tenure.
    has_arrived: watch::Sender<bool>,
}

/// Why a guard is stopped.
enum Outcome {
    Failed(String),
    /// A pause has ended, in which the service was stopped.
    Resumed,
    Leave(Release),
    /// The cluster no longer knows this node as the holder.
    Lost,
}

impl<'a> Tenure<'a> {
    /// Returns when the service has ended here, and the cluster knows it or the lease has ended.
    pub(super) async fn hold(
        session: &'a Session<'a>,
        token: u64,
        adopted: Option<(Guarded, Plan)>,
    ) {
        let (candidate, (events, unwritten)) = (session.candidate, mpsc::unbounded_channel());
        let plan = Plan::new(session, token);
        let tenure = Self {
            session,
            candidate,
            context: HookContext {
                variables: plan.program.variables.clone(),
                folder: None,
            },
            plan,
            since: Instant::now(),
            events,
            failures: watch::Sender::default(),
            has_arrived: watch::Sender::default(),
        };
        candidate.note_fence(Some(token));
        let running = async move {
            let release = tokio::select! {
                release = Box::pin(tenure.run(adopted)) => release,
                never = tenure.run_hook() => match never {},
            };
            tracing::info!(?release, "the service has ended on this node");
            candidate.activity.send_replace(Activity::default());
            if !matches!(release, Release::Deadline) {
                candidate.publish_last_changes().await;
            }
            candidate.note_fence(None);
            tenure.report(Step::Released(release));
        };
        let writing = async {
            tokio::select! {
                () = Box::pin(write(candidate, unwritten)) => {}
                () = session.ended() => {}
            }
        };
        tokio::join!(running, writing);
    }

    async fn run(&self, mut adopted: Option<(Guarded, Plan)>) -> Release {
        let settings = &self.candidate.settings;
        loop {
            let earlier_failures = *self.failures.borrow();
            let outcome = match adopted.take() {
                Some((guard, plan)) => self.supervise(guard, &plan, true).await,
                None => self.launch().await,
            };
            self.candidate.note_end();
            let why = match outcome {
                Outcome::Leave(release) => return release,
                Outcome::Lost => return Release::Deadline,
                Outcome::Resumed => continue,
                Outcome::Failed(_) if self.candidate.is_shutting_down().await => {
                    return Release::Shutdown;
                }
                Outcome::Failed(why) if self.falls_back(&why).await => {
                    self.failures
                        .send_modify(|failures| *failures = earlier_failures.min(*failures));
                    continue;
                }
                Outcome::Failed(why) => why,
            };
            self.failures
                .send_modify(|failures| *failures = failures.saturating_add(1));
            let failures = *self.failures.borrow();
            tracing::warn!(why, failures, "the service has failed");
            // The target of a move gets one attempt.
            let has_origin = |service: &Service| {
                let origin = service
                    .state
                    .moving
                    .as_ref()
                    .and_then(|moving| moving.from.as_deref());
                origin.is_some() && origin == service.heir() && !*self.has_arrived.borrow()
            };
            let gives_up = failures > settings.restarts;
            let leaves = |service: &Service| {
                !service.state.is_paused
                    && service.heir().is_some()
                    && (gives_up || has_origin(service))
            };
            if self
                .current()
                .await
                .is_some_and(|(service, is_fresh)| is_fresh && leaves(&service))
            {
                return Release::Failure(why);
            }
            self.report(if gives_up {
                Step::GivingUp(why.clone())
            } else {
                Step::Failing(why.clone())
            });
            let waiting = async {
                sleep(if failures == 1 {
                    Duration::ZERO
                } else {
                    BACKOFF.pause(failures.saturating_sub(settings.restarts))
                })
                .await;
                if self
                    .session
                    .last_known()
                    .is_some_and(|service| service.state.is_paused)
                {
                    self.unpaused().await;
                }
            };
            tokio::select! {
                biased;
                outcome = self.departure() => return match outcome {
                    Outcome::Leave(release) => release,
                    _ => Release::Deadline,
                },
                () = self.session.until(Instant::now(), |view| leaves(&view.service).then_some(())) => {
                    return Release::Failure(why);
                }
                () = waiting => {}
                never = Box::pin(self.session.obey_maintenance(self.plan.token, None)) => match never {},
            }
            if gives_up {
                self.candidate.request(Remedy::Newest).await;
            }
        }
    }

    /// Returns whether the service starts again with the last good files. That attempt does not count as a restart.
    async fn falls_back(&self, why: &str) -> bool {
        let is_paused = self
            .session
            .last_known()
            .is_some_and(|service| service.state.is_paused);
        !is_paused
            && self
                .candidate
                .request(Remedy::LastGood(why.to_owned()))
                .await
    }

    async fn launch(&self) -> Outcome {
        self.candidate.note_start();
        let deadline = || self.session.permitted().unwrap_or_default();
        if deadline().stop_at.has_passed() {
            return Outcome::Leave(Release::Deadline);
        }
        match self.candidate.launcher.launch(&self.plan, deadline).await {
            Ok(guard) => self.supervise(guard, &self.plan, false).await,
            Err(error) => Outcome::Failed(error.to_string()),
        }
    }

    /// Returns when the guard is done.
    async fn supervise(&self, guard: Guarded, plan: &Plan, is_adopted: bool) -> Outcome {
        let Candidate {
            settings,
            launcher,
            activity,
            ..
        } = self.candidate;
        activity.send_modify(|activity| {
            activity.has_old_guard = is_adopted && !guard.report().can_disarm
        });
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
            let outcome = tokio::select! {
                biased;
                report = guard.until(|report| report.cause.is_some() || report.is_done) => match report.cause {
                    Some(Cause::Deadline) => Outcome::Leave(Release::Deadline),
                    // The agent before this one has ordered it.
                    Some(Cause::Ordered) => Outcome::Leave(Release::Move),
                    _ => Outcome::Failed(report.ending.map_or_else(|| "its guard was ended or hung".to_owned(), |it| it.to_string())),
                },
                outcome = self.departure() => outcome,
                outcome = Box::pin(self.monitor(&guard, is_adopted)) => outcome,
                never = Box::pin(self.session.obey_maintenance(plan.token, Some(&guard))) => match never {},
            };
            activity.send_modify(|activity| activity.is_healthy = false);
            let grace = match outcome {
                Outcome::Lost => settings.stop_timeout.get(),
                _ => settings.grace(matches!(outcome, Outcome::Failed(_))),
            };
            guard.stop(grace).await;
            launcher.settle(plan).await;
            outcome
        };
        tokio::select! {
            outcome = running => outcome,
            never = extending => never,
            never = remembering => match never {},
        }
    }

    /// Returns when the service has failed, unless it is paused.
    async fn monitor(&self, guard: &Guarded, is_adopted: bool) -> Outcome {
        let health = Health {
            candidate: self.candidate,
            guard,
            context: &self.context,
        };
        let launched_at = Instant::now();
        let mut started = health.start(is_adopted, self.overdue(is_adopted)).await;
        if started.is_ok() && !is_adopted {
            let time = Some(launched_at.elapsed());
            self.candidate
                .memory
                .update(|notes| notes.start_time = time);
        }
        loop {
            let Failure { why, is_timeout } = match started {
                Err(failure) => failure,
                Ok(()) => {
                    tracing::info!("the service is healthy");
                    self.candidate
                        .activity
                        .send_modify(|activity| activity.is_healthy = true);
                    self.has_arrived.send_replace(true);
                    self.report(Step::Running(self.candidate.memory.notes().start_time));
                    tokio::select! {
                        why = health.failure() => why.into(),
                        never = self.tend() => match never {},
                    }
                }
            };
            self.candidate
                .activity
                .send_modify(|activity| activity.is_healthy = false);
            // An agent that starts during maintenance may not reach the cluster.
            let is_paused = match self.current().await {
                Some((service, _)) => service.state.is_paused,
                None => guard.report().disarmed.is_some(),
            };
            if !is_paused {
                // Further attempts would take as long, so this uses up the restarts.
                if is_timeout {
                    let restarts = self.candidate.settings.restarts;
                    self.failures
                        .send_modify(|failures| *failures = restarts.max(*failures));
                }
                return Outcome::Failed(why);
            }
            self.report(Step::Failing(why));
            // An operator may start a unit again.
            let recovered = async {
                while health.start(false, pending()).await.is_err() {
                    sleep(RETRY_DELAY).await;
                }
            };
            started = tokio::select! {
                () = recovered => Ok(()),
                () = self.unpaused() => match guard.report().is_running {
                    true => health.start(false, pending()).await,
                    false => return Outcome::Resumed,
                },
            };
        }
    }

    /// Waits until the service takes unusually long to become healthy, and other files or another node could do better.
    async fn overdue(&self, is_adopted: bool) {
        let is_first_try =
            !is_adopted && *self.failures.borrow() == 0 && self.candidate.has_untried_files();
        if !is_first_try && !is_adopted && !*self.has_arrived.borrow() {
            return pending().await;
        }
        sleep(self.candidate.restart_timeout()).await;
        if !is_first_try {
            self.session
                .until(Instant::now(), |view| view.service.heir().map(drop))
                .await;
        }
    }

    /// While the service is healthy: forgets failures, and moves it back to a preferred node.
    async fn tend(&self) -> Infallible {
        let Candidate { settings, node, .. } = self.candidate;
        let forgetting = async {
            sleep(STABLE_TIME).await;
            self.failures.send_replace(0);
            // A preferred node that keeps failing would otherwise get the service again and again.
            if settings.move_back.is_none() {
                self.report(Step::Stable);
            }
            pending().await
        };
        let returning = async {
            let Some(delay) = settings.move_back else {
                return pending().await;
            };
            loop {
                let mut waiting: Option<(String, Instant)> = None;
                let target = self.session.until(Instant::now(), |view| {
                    let service = &view.service;
                    let is_better =
                        |heir: &&str| service.preference(heir) < service.preference(node);
                    let better = service
                        .heir()
                        .filter(|_| service.condition() == "running")
                        .filter(is_better);
                    waiting.take_if(|(known, _)| Some(known.as_str()) != better);
                    let (target, since) =
                        waiting.get_or_insert((better?.to_owned(), Instant::now()));
                    (since.elapsed() >= delay.get()).then(|| target.clone())
                });
                let (to, reason) = (Some(target.await), "back to a preferred node".to_owned());
                self.send(Event::Move { to, reason });
                sleep(RETRY_DELAY).await;
            }
        };
        tokio::select! {
            never = forgetting => never,
            never = returning => never,
        }
    }

    /// Waits until the service must leave this node.
    async fn departure(&self) -> Outcome {
        let mut refused = None;
        let asked = self.session.until(self.since, |view| {
            let service = &view.service;
            if service
                .holder
                .as_ref()
                .is_none_or(|holder| holder.token != self.plan.token)
            {
                return Some(Outcome::Lost);
            }
            if service.state.is_stopped {
                return Some(Outcome::Leave(Release::Stop));
            }
            let moving = service
                .state
                .moving
                .as_ref()
                .filter(|moving| moving.to != self.candidate.node)?;
            if service.obstacle(&moving.to).is_none() {
                return Some(Outcome::Leave(Release::Move));
            }
            if refused.replace(service.state.serial) != Some(service.state.serial) {
                self.report(Step::Staying);
            }
            None
        });
        let shutdown = async {
            self.candidate.stop.given().await;
            if !self.candidate.is_shutting_down().await {
                pending().await
            }
        };
        tokio::select! {
            outcome = asked => outcome,
            () = self.session.ended() => Outcome::Lost,
            () = shutdown => Outcome::Leave(Release::Shutdown),
        }
    }

    /// Runs the hook until it succeeds, once the service is healthy.
    async fn run_hook(&self) -> Infallible {
        let Some(settings) = &self.candidate.settings.hook else {
            return pending().await;
        };
        // The sender lives as long as `self`.
        let _ = self
            .has_arrived
            .subscribe()
            .wait_for(|has_arrived| *has_arrived)
            .await;
        let backoff = Backoff::new(settings.backoff.get(), settings.longest_backoff.get());
        for attempt in 0..settings.attempts.unwrap_or(u32::MAX) {
            let failure = hook::run(settings, &self.context)
                .await
                .err()
                .map(|error| chain(&error));
            self.candidate
                .activity
                .send_modify(|activity| activity.hook_failure.clone_from(&failure));
            let Some(why) = failure else { break };
            tracing::warn!(why, "the hook of the service has failed");
            sleep(backoff.pause(attempt)).await;
        }
        pending().await
    }

    /// The service as it is now, or else as it was last seen, and which of the two.
    async fn current(&self) -> Option<(Service, bool)> {
        let fresh = self
            .session
            .until(Instant::now(), |view| Some((view.service.clone(), true)));
        let fresh = timeout(self.candidate.settings.lease.get() / 2, fresh).await;
        fresh
            .ok()
            .or_else(|| Some((self.session.last_known()?, false)))
    }

    async fn unpaused(&self) {
        self.session
            .until(self.since, |view| {
                (!view.service.state.is_paused).then_some(())
            })
            .await;
    }

    fn report(&self, step: Step) {
        self.send(Event::Holder(self.plan.token, step));
    }

    fn send(&self, event: Event) {
        // Fails only when the lease has ended.
        let _ = self.events.send(event);
    }
}

/// Writes events until the tenure has ended. Those that no longer fit are dropped.
async fn write(candidate: &Candidate, mut events: mpsc::UnboundedReceiver<Event>) {
    let (services, mut complaint) = (candidate.client.services(), Complaint::default());
    while let Some(event) = events.recv().await {
        while let Err(error @ (ServiceError::Read(_) | ServiceError::Write(_))) =
            services.change(&candidate.settings.name, &event).await
        {
            complaint.log("could not record an event of the service", chain(&error));
            sleep(RENEWAL_INTERVAL).await;
        }
    }
}

/// After this time without a failure, earlier ones no longer count.
const STABLE_TIME: Duration = Duration::from_secs(10 * 60);
/// Between restarts. It grows when no other node can take over.
const BACKOFF: Backoff = Backoff::from_millis(1_000, 60_000);
