//! Runs a service on one node of several, and moves it when it or its node fails.
//!
//! Each service has a task: a [`Candidate`] with one lease. It publishes whether this node is ready, and its `holder`
//! carries out what the [planner](holdfast_plan::service) decides. The processes belong to a [guard](holdfast_guard), which also keeps the
//! address. The rules are in [`holdfast_model::service`].
//!
//! Invariants:
//!
//! 1. **The service runs only under a guard**, whose deadline comes from a renewal of the lease. The exceptions are a
//!    `maintenance` and [`WithoutQuorum::Continue`](crate::settings::WithoutQuorum).
//! 2. **The service is released only after its guard is done.** If that is in doubt, the lease expires.
//! 3. **Stopping the service never waits for the cluster**, and renewals never wait for the service.
//! 4. **An agent that ends leaves the guard alone**, so that the next one can adopt it.
//!
//! The large futures are boxed. Otherwise each level copies them, which overflows the stack in debug builds.

mod address;
mod candidate;
mod census;
mod exclusion;
mod guard;
mod holder;
mod launcher;
mod maintenance;
mod memory;
mod ports;
mod readiness;
mod standing;
mod systemctl;
mod unit;
mod units;

use std::{collections::BTreeMap, fs::File, sync::Arc, time::Duration};

use holdfast_client::LeaseId;
use holdfast_guard::BootTime;
use holdfast_plan::service::Event;
use tokio::{sync::watch, task::JoinSet};
use tracing::Instrument as _;

pub use self::guard::run_if_guard;
pub(crate) use self::{
    address::FloatingAddress,
    census::UnitCensus,
    readiness::check,
    systemctl::{Properties, systemctl},
};
use self::{candidate::Candidate, launcher::Launcher, memory::Memory};
use crate::{agent::Agent, error::CommandError, reconcile::ServiceLink, settings::Settings};

/// The tasks of all services.
pub(crate) struct Services {
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
    activities: BTreeMap<String, watch::Receiver<Activity>>,
    _locks: Vec<Option<File>>,
}

/// What the services do on this node.
#[derive(Clone)]
pub(crate) struct Activities(Arc<BTreeMap<String, watch::Receiver<Activity>>>);

/// What a service does on this node.
#[derive(Clone, Debug, Default)]
struct Activity {
    is_healthy: bool,
    /// When its guard stops it, unless the lease is renewed.
    stop_at: BootTime,
    hook_failure: Option<String>,
}

impl Services {
    /// Takes the services out of the settings, and adopts those that run.
    pub(crate) async fn start(
        agent: &Agent,
        settings: &mut Settings,
        links: Vec<ServiceLink>,
    ) -> Result<Self, CommandError> {
        let locks = settings
            .services
            .iter()
            .map(|service| exclusion::lock(&settings.state, &service.name));
        let mut this = Self {
            tasks: JoinSet::new(),
            stop: watch::Sender::new(false),
            activities: BTreeMap::new(),
            _locks: locks.collect::<Result<_, _>>()?,
        };
        for (service, link) in std::mem::take(&mut settings.services)
            .into_iter()
            .zip(links)
        {
            let (name, launcher) = (
                service.name.to_string(),
                Launcher::new(&service, &settings.state),
            );
            let memory = Memory::load(&settings.state, &service.name);
            if let Some(time) = memory.notes().start_time {
                link.tell(Event::LastStart(time));
            }
            let adopted = launcher.adopt(&service.name).await;
            if let Some((_, plan)) = &adopted {
                tracing::info!(
                    service = name,
                    is_adopted = true,
                    "found the guard of an earlier agent"
                );
                link.tell(Event::Lease(LeaseId::new(plan.lease)));
                link.tell(Event::Adopted { token: plan.token });
            }
            let candidate = Candidate {
                client: agent.client.clone(),
                node: settings.node.clone(),
                memory,
                census: UnitCensus::new(service.health.as_ref()),
                settings: service,
                launcher,
                link,
                activity: watch::Sender::default(),
                stop: StopSignal(this.stop.subscribe()),
            };
            let span = tracing::info_span!("service", %name);
            this.activities.insert(name, candidate.activity.subscribe());
            this.tasks.spawn(candidate.run(adopted).instrument(span));
        }
        Ok(this)
    }

    pub(crate) fn activities(&self) -> Activities {
        Activities(Arc::new(self.activities.clone()))
    }

    /// Withdraws this node as a candidate. Services that run here continue, unless the machine shuts down.
    pub(crate) async fn stop(mut self) {
        self.stop.send_replace(true);
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        // Guards and leases end by themselves.
        let _ = tokio::time::timeout(STOP_TIMEOUT, ended).await;
    }
}

impl Activities {
    /// Whether clients should use this node; `None` for an unknown service.
    pub(crate) fn is_serving(&self, name: &str) -> Option<bool> {
        let activity = self.0.get(name)?.borrow();
        Some(activity.is_healthy && !activity.stop_at.has_passed())
    }
}

/// Tells that the agent ends.
struct StopSignal(watch::Receiver<bool>);

impl StopSignal {
    async fn given(&self) {
        // Without a sender, the agent ends, too.
        let _ = self.0.clone().wait_for(|stop| *stop).await;
    }
}

/// How long a machine that shuts down waits for its services. The unit allows for it.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(40);
