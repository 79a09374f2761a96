//! This node as a candidate for a service: keeps a lease, says whether it is ready, and takes over when it is its turn.

use std::{convert::Infallible, time::Duration};

use futures::FutureExt as _;
use holdfast_client::{
    Client, LeaseId, Transaction, WatchItem, WatchOptions, WriteError, services::ServiceError,
};
use holdfast_guard::{BootTime, Deadline, Guarded};
use holdfast_model::{
    cluster_version,
    service::{Event, Release, Service, Step},
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    Activity, StopSignal, guard::Plan, launcher::Launcher, memory::Memory, readiness,
    tenure::Tenure, unit,
};
use crate::{
    error::chain,
    monitor::Statuses,
    settings::{ServiceSettings, WithoutQuorum},
};

/// A service in the settings of this agent.
pub(super) struct Candidate {
    pub(super) client: Client,
    pub(super) node: String,
    pub(super) settings: ServiceSettings,
    pub(super) launcher: Launcher,
    pub(super) memory: Memory,
    pub(super) statuses: Statuses,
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
    /// Why this node could not take over.
    pub(super) problem: watch::Sender<Option<String>>,
    /// Whether this node holds the service.
    pub(super) is_active: watch::Sender<bool>,
}

/// The service, as a linearizable read has returned it.
#[derive(Clone)]
pub(super) struct View {
    pub(super) service: Service,
    pub(super) asked_at: Instant,
    revision: u64,
}

impl Candidate {
    /// Runs until the agent stops.
    pub(super) async fn run(self, adopted: Option<(Guarded, Plan)>) {
        tokio::select! {
            () = Box::pin(self.run_sessions(adopted)) => {}
            never = self.memory.persist() => match never {},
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
                problem: watch::Sender::new(Some("its agent is starting".to_owned())),
                is_active: watch::Sender::new(adopted.is_some()),
            };
            let background = futures::future::select_all([
                session.renew().boxed(),
                session.observe().boxed(),
                session.inspect().boxed(),
                session.publish().boxed(),
                session.track_maintenance().boxed(),
                session.share_revisions().boxed(),
            ]);
            let is_stopping = tokio::select! {
                (never, ..) = background => match never {},
                is_stopping = Box::pin(session.serve(adopted.take())) => is_stopping,
            };
            if is_stopping {
                return;
            }
            tracing::warn!("the lease of this node has ended");
        }
    }

    /// Whether the machine shuts down, as far as systemd tells.
    pub(super) async fn is_shutting_down(&self) -> bool {
        self.launcher.unit().is_some()
            && timeout(RETRY_DELAY, unit::is_shutting_down()).await == Ok(true)
    }

    async fn grant(&self) -> LeaseId {
        let mut complaint = Complaint::default();
        loop {
            let granting = async {
                // An identity without a role learns nothing, and is refused below.
                let info = self
                    .client
                    .cluster()
                    .info()
                    .await
                    .map_err(|error| chain(&error))?;
                if !info.name.is_empty() && info.version < cluster_version::SERVICES {
                    return Err(
                        "older nodes cannot protect a service; update every node first".to_owned(),
                    );
                }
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

    /// The last view, however old.
    pub(super) fn last_known(&self) -> Option<Service> {
        self.view.borrow().as_ref().map(|view| view.service.clone())
    }

    /// Takes over and holds the service until the lease ends. Returns `true` if the agent stops instead.
    async fn serve(&self, mut adopted: Option<(Guarded, Plan)>) -> bool {
        let (candidate, mut token) = (self.candidate, 0);
        loop {
            token = match &adopted {
                Some((_, plan)) => plan.token,
                None => tokio::select! {
                    biased;
                    () = candidate.stop.given() => break,
                    () = self.ended() => return false,
                    token = Box::pin(self.take_over(token)) => token,
                },
            };
            tracing::info!(
                token,
                is_adopted = adopted.is_some(),
                "this node holds the service"
            );
            self.set_active(true);
            candidate
                .memory
                .update(|notes| (notes.token, notes.guard) = (token, candidate.launcher.socket()));
            let agent_ends = async {
                candidate.stop.given().await;
                if candidate.is_shutting_down().await {
                    // The tenure notices it, too, and hands the service over.
                    std::future::pending().await
                }
            };
            tokio::select! {
                () = Box::pin(Tenure::hold(self, token, adopted.take())) => self.set_active(false),
                () = agent_ends => return true,
            }
            if candidate.is_shutting_down().await {
                candidate.stop.given().await;
            }
        }
        // If this fails, the lease expires.
        let _ = timeout(RETRY_DELAY, candidate.client.revoke_lease(self.lease)).await;
        true
    }

    fn set_active(&self, is_active: bool) {
        let settings = &self.candidate.settings;
        self.is_active.send_replace(is_active);
        self.candidate
            .statuses
            .publish_use(settings.name.as_str(), &settings.needs, is_active);
    }

    /// Returns the fencing token when this node has become the holder.
    async fn take_over(&self, last_token: u64) -> u64 {
        let (settings, node) = (&self.candidate.settings, &self.candidate.node);
        let (mut since, mut vacancy, mut complaint) = (Instant::now(), None, Complaint::default());
        loop {
            let view = self.until(since, |view| {
                let service = &view.service;
                if let Some(holder) = &service.holder {
                    vacancy = None;
                    // An attempt whose answer was lost.
                    return (holder.lease == self.lease).then(|| view.clone());
                }
                vacancy.take_if(|(_, _, serial)| *serial != service.state.serial);
                let (noticed_at, ..) =
                    vacancy.get_or_insert((Instant::now(), view.revision, service.state.serial));
                let rank = service
                    .successors()
                    .iter()
                    .position(|other| other == node)?;
                // Each of the nodes before has this long, even if it is slow.
                let is_due = noticed_at.elapsed() >= settings.lease.get() / 2 * rank as u32;
                (is_due && !service.state.is_paused && self.problem.borrow().is_none())
                    .then(|| view.clone())
            });
            let service = view.await.service;
            if let Some(holder) = &service.holder {
                if holder.token > last_token {
                    return holder.token;
                }
                // A recovery has brought back a tenure that has ended. Others may have had greater tokens since.
                let release = Event::Holder(holder.token, Step::Released(Release::Deadline));
                self.record(&service, &release, &mut complaint).await;
                since = Instant::now();
                continue;
            }
            match self
                .try_take_over(
                    &service,
                    vacancy.map_or(u64::MAX, |(_, revision, _)| revision),
                )
                .await
            {
                Ok(Some(token)) => return token,
                Ok(None) => {}
                Err(error) => complaint.log("could not take over", chain(&error)),
            }
            sleep(TAKEOVER_DELAY).await;
            since = Instant::now();
        }
    }

    async fn try_take_over(
        &self,
        service: &Service,
        revision: u64,
    ) -> Result<Option<u64>, ServiceError> {
        let Candidate {
            client,
            settings,
            statuses,
            node,
            ..
        } = self.candidate;
        let may_start = self.is_renewed() && self.lost_maintenance(service).is_none();
        let event = Event::TakeOver {
            node: node.clone(),
            lease: self.lease,
        };
        let (true, Some(change)) = (may_start, service.change(&event)?) else {
            return Ok(None);
        };
        let Some(conditions) = readiness::currency(
            client,
            settings,
            statuses,
            revision,
            &self.allowance(Some(service)),
        )
        .await?
        else {
            return Ok(None);
        };
        let transaction = conditions
            .into_iter()
            .fold(change.transaction, Transaction::when);
        let done = client.transact(transaction, change.note).await?;
        Ok(done.succeeded.then_some(done.revision))
    }

    async fn renew(&self) -> Infallible {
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
    async fn observe(&self) -> Infallible {
        let Candidate {
            client, settings, ..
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
                    Ok((service, revision)) => drop(self.view.send_replace(Some(View {
                        service,
                        asked_at,
                        revision,
                    }))),
                    Err(error) => complaint.log("could not read the service", chain(&error)),
                }
                let _ = timeout(POLL_INTERVAL, self.refresh.notified()).await;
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
const TAKEOVER_DELAY: Duration = Duration::from_millis(100);
const COMPLAINT_INTERVAL: Duration = Duration::from_secs(60);
