//! This node as a candidate for a service: keeps a lease, and follows the record of the service.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use holdfast_client::{Client, LeaseId, WatchItem, WatchOptions, WriteError};
use holdfast_guard::{BootTime, Deadline, Guarded};
use holdfast_model::service::Service;
use holdfast_plan::service::{self, Event};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    Activity, StopSignal, UnitCensus, guard::Plan, holder::Holder, launcher::Launcher,
    memory::Memory, systemctl,
};
use crate::{
    error::chain,
    reconcile::ServiceLink,
    settings::{ServiceSettings, WithoutQuorum},
};

/// A service in the settings of this agent.
pub(super) struct Candidate {
    pub(super) client: Client,
    pub(super) node: String,
    pub(super) settings: ServiceSettings,
    pub(super) census: UnitCensus,
    pub(super) launcher: Launcher,
    pub(super) memory: Memory,
    pub(super) link: ServiceLink,
    pub(super) activity: watch::Sender<Activity>,
    pub(super) stop: StopSignal,
}

/// A candidate during the life of one lease.
pub(super) struct Session<'a> {
    pub(super) candidate: &'a Candidate,
    pub(super) lease: LeaseId,
    /// From the last renewal; `None` when the lease has ended.
    pub(super) deadline: watch::Sender<Option<Deadline>>,
    view: watch::Sender<Option<View>>,
    /// Asks for a new view.
    pub(super) refresh: Notify,
    pub(super) takeover_complaint: Mutex<Complaint>,
}

/// The service, as a linearizable read has returned it.
#[derive(Clone)]
pub(super) struct View {
    pub(super) service: Arc<Service>,
    asked_at: Instant,
}

impl Candidate {
    /// Runs until the agent stops.
    pub(super) async fn run(self, adopted: Option<(Guarded, Plan)>) {
        tokio::select! {
            () = Box::pin(self.run_sessions(adopted)) => {}
            never = self.memory.persist() => never,
            never = self.follow_reports() => never,
        }
    }

    async fn run_sessions(&self, mut adopted: Option<(Guarded, Plan)>) {
        loop {
            let lease = match adopted
                .as_ref()
                .and_then(|(_, plan)| LeaseId::new(plan.lease))
            {
                Some(lease) => lease,
                None => tokio::select! {
                    lease = Box::pin(self.grant()) => lease,
                    () = self.stop.given() => return,
                },
            };
            let session = Session {
                candidate: self,
                lease,
                deadline: watch::Sender::new(Some(Deadline::default())),
                view: watch::Sender::new(None),
                refresh: Notify::new(),
                takeover_complaint: Mutex::default(),
            };
            self.link.tell(Event::Lease(Some(lease)));
            let background = futures::future::select_all([
                session.renew().boxed(),
                session.observe().boxed(),
                session.inspect().boxed(),
                session.watch_ports().boxed(),
                session.publish().boxed(),
                session.track_maintenance().boxed(),
            ]);
            let is_stopping = tokio::select! {
                (never, ..) = background => never,
                is_stopping = Box::pin(Holder::serve(&session, adopted.take())) => is_stopping,
            };
            if is_stopping {
                return;
            }
            tracing::warn!("the lease of this node has ended");
        }
    }

    /// Whether this node holds the service.
    pub(super) fn is_active(&self) -> bool {
        self.link.report.borrow().token.is_some()
    }

    /// Logs and remembers what the planner reports.
    async fn follow_reports(&self) -> ! {
        let (mut reports, mut before) = (self.link.report.clone(), service::Report::default());
        loop {
            let report = reports.borrow_and_update().clone();
            if report.obstacle != before.obstacle {
                let problem = report.obstacle.as_ref().map(|it| it.why.as_str());
                tracing::info!(
                    problem,
                    is_ready = problem.is_none(),
                    "the readiness of this node has changed"
                );
            }
            if let Some(token) = report.token.filter(|_| report.token != before.token) {
                tracing::info!(token, "this node holds the service");
                self.memory
                    .update(|notes| (notes.token, notes.guard) = (token, self.launcher.socket()));
            }
            if report.is_healthy && !before.is_healthy {
                tracing::info!("the service is healthy");
            }
            self.memory
                .update(|notes| notes.start_time = report.start_time.or(notes.start_time));
            self.activity.send_modify(|activity| match report.token {
                Some(_) => activity.is_healthy = report.is_healthy,
                None if before.token.is_some() => *activity = Activity::default(),
                None => {}
            });
            before = report;
            if reports.changed().await.is_err() {
                std::future::pending::<!>().await;
            }
        }
    }

    /// Whether the machine shuts down, as far as systemd tells.
    pub(super) async fn is_shutting_down(&self) -> bool {
        self.launcher.unit().is_some()
            && timeout(RETRY_DELAY, systemctl::is_shutting_down()).await == Ok(true)
    }

    async fn grant(&self) -> LeaseId {
        let mut complaint = Complaint::default();
        loop {
            let granting = async {
                self.client
                    .services()
                    .get(&self.settings.name)
                    .await
                    .map_err(|error| chain(&error))?;
                self.client
                    .grant_lease(self.settings.lease.get())
                    .await
                    .map_err(|error| chain(&error))
            };
            match granting.await {
                Ok(lease) => return lease.id(),
                Err(why) => complaint.log("this node cannot become a candidate", why),
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

impl Session<'_> {
    /// Until when the service may run; `None` when the lease has ended.
    pub(super) fn permitted(&self) -> Option<Deadline> {
        let (deadline, settings) = ((*self.deadline.borrow())?, &self.candidate.settings);
        let own = settings.deadline(BootTime::now(), settings.lease.get());
        Some(match settings.without_quorum {
            WithoutQuorum::Stop => deadline,
            WithoutQuorum::Continue => Deadline {
                is_confirmed: !deadline.stop_at.has_passed(),
                ..own
            },
        })
    }

    /// Whether the deadline leaves time for another renewal.
    pub(super) fn is_renewed(&self) -> bool {
        let deadline = *self.deadline.borrow();
        deadline.is_some_and(|deadline| !(deadline.stop_at - RENEWAL_INTERVAL).has_passed())
    }

    /// Waits until the lease has ended.
    pub(super) async fn ended(&self) {
        // The sender lives as long as `self`.
        let _ = self.deadline.subscribe().wait_for(Option::is_none).await;
    }

    /// Waits for a view that was asked for after `since`, and from which `find` returns something.
    pub(super) async fn until<T>(
        &self,
        since: Instant,
        mut find: impl FnMut(&View) -> Option<T>,
    ) -> T {
        let mut views = self.view.subscribe();
        self.refresh.notify_one();
        loop {
            let found = views
                .borrow_and_update()
                .as_ref()
                .filter(|view| view.asked_at >= since)
                .and_then(&mut find);
            if let Some(found) = found {
                return found;
            }
            // The sender lives as long as `self`.
            let _ = views.changed().await;
        }
    }

    async fn renew(&self) -> ! {
        let Candidate {
            client, settings, ..
        } = self.candidate;
        let mut complaint = Complaint::default();
        loop {
            let sent_at = BootTime::now();
            match client.renew_lease(self.lease, settings.lease.get()).await {
                Ok(Some(ttl)) => {
                    // An adopted lease may be shorter than the settings say now.
                    self.deadline
                        .send_replace(Some(settings.deadline(sent_at, ttl)));
                    complaint = Complaint::default();
                }
                Ok(None) | Err(WriteError::Denied { .. }) => break,
                Err(error) => complaint.log("could not renew the lease", chain(&error)),
            }
            (sent_at + RENEWAL_INTERVAL).reached().await;
        }
        self.deadline.send_replace(None);
        std::future::pending().await
    }

    /// Reads the service after each change, and regularly, since a watch is slow to notice that its server is gone.
    async fn observe(&self) -> ! {
        let Candidate {
            client,
            settings,
            link,
            ..
        } = self.candidate;
        let watching = async {
            loop {
                let mut watch = client.watch(settings.name.range(), WatchOptions::default());
                while let Ok(item) = watch.next().await {
                    if !matches!(item, WatchItem::Progress { .. }) {
                        self.refresh.notify_one();
                    }
                }
                sleep(RETRY_DELAY).await;
            }
        };
        let reading = async {
            let (services, mut complaint) = (client.services(), Complaint::default());
            loop {
                let asked_at = Instant::now();
                match services.get(&settings.name).await {
                    Ok((service, revision)) => {
                        let service = Arc::new(service);
                        link.tell(Event::Viewed(service::View {
                            service: Arc::clone(&service),
                            asked_at: link.time_of(asked_at),
                            revision,
                        }));
                        self.view.send_replace(Some(View { service, asked_at }));
                    }
                    Err(error) => complaint.log("could not read the service", chain(&error)),
                }
                let interval = if self.candidate.is_active() {
                    HOLDER_POLL_INTERVAL
                } else {
                    POLL_INTERVAL
                };
                let _ = timeout(interval, self.refresh.notified()).await;
            }
        };
        tokio::select! {
            never = watching => never,
            never = reading => never,
        }
    }
}

/// Logs a lasting problem once a minute.
#[derive(Default)]
pub(super) struct Complaint(Option<Instant>);

impl Complaint {
    pub(super) fn log(&mut self, what: &str, why: String) {
        if self.0.is_none_or(|at| at.elapsed() >= COMPLAINT_INTERVAL) {
            tracing::warn!(why, "{what}");
            self.0 = Some(Instant::now());
        }
    }
}

pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(1);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Only a spare must notice at once that a lease has ended. This is less than half of the shortest lease.
const HOLDER_POLL_INTERVAL: Duration = Duration::from_secs(2);
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(60);
