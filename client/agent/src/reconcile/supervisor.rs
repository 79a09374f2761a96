//! Runs one planner for each service with its sets, and one for each other set, so that their problems stay apart.

use std::{path::Path, sync::Arc, time::Duration};

use holdfast_client::Place;
use holdfast_plan::Event;
use tokio::{sync::watch, task::JoinSet};

use super::{
    Context, ReconcileError, ServiceLink,
    driver::{Driver, Mailbox},
    rules,
};
use crate::{
    install::Copies,
    monitor::Statuses,
    settings::{ServiceSettings, SetSettings},
    values::MirrorPool,
};

/// What all sets share.
pub(crate) struct Supervisor {
    pub(crate) state: Arc<Path>,
    pub(crate) place: Place,
    pub(crate) mirrors: Arc<MirrorPool>,
    pub(crate) statuses: Statuses,
}

/// The planners of an agent. They end when this is dropped.
pub(crate) struct Drivers {
    waiting: Vec<Driver>,
    running: JoinSet<()>,
    /// With whether the planner has ended its work.
    handles: Vec<(Mailbox, watch::Receiver<bool>)>,
}

impl Supervisor {
    /// Starts nothing yet. The links are in the order of the services.
    pub(crate) fn drivers(
        &self,
        sets: &[Arc<SetSettings>],
        services: &[ServiceSettings],
    ) -> (Drivers, Vec<ServiceLink>) {
        let mut waiting = Vec::new();
        let mut links = Vec::new();
        for group in rules::groups(sets, services) {
            let own = Vec::from_iter(group.services.iter().map(|service| &services[*service]));
            let contexts = group.sets.iter().map(|set| self.context(&sets[*set], &own));
            let (driver, of_group) = Driver::new(self, contexts.collect(), &own);
            links.extend(group.services.into_iter().zip(of_group));
            waiting.push(driver);
        }
        links.sort_by_key(|(position, _)| *position);
        let drivers = Drivers {
            handles: waiting.iter().map(Driver::handle).collect(),
            running: JoinSet::new(),
            waiting,
        };
        (drivers, links.into_iter().map(|(_, link)| link).collect())
    }

    /// Installs the current values of a set once, and runs its hook if that is pending.
    pub(crate) async fn run_once(&self, set: &Arc<SetSettings>) -> Result<(), ReconcileError> {
        let (driver, _) = Driver::new(self, vec![self.context(set, &[])], &[]);
        driver.run_once().await
    }

    /// `services` are those of its group.
    fn context(&self, set: &Arc<SetSettings>, services: &[&ServiceSettings]) -> Context {
        Context {
            has_failover: !services.is_empty(),
            has_addresses: services.iter().any(|it| !it.addresses.is_empty()),
            settings: Arc::clone(set),
            place: self.place.clone(),
            mirrors: Arc::clone(&self.mirrors),
            copies: Copies::of_set(self.mirrors.client(), &self.state, &set.name.to_file_name()),
        }
    }
}

impl Drivers {
    /// Runs the planners until `end`. If one panics, so does this: the next agent continues from the records.
    pub(crate) async fn run_until(&mut self, end: impl Future) {
        for driver in self.waiting.drain(..) {
            self.running.spawn(driver.run());
        }
        tokio::select! {
            _ = end => {}
            Some(Err(error)) = self.running.join_next() => std::panic::resume_unwind(error.into_panic()),
        }
    }

    /// Waits until the executors have saved what the planners last told them.
    pub(crate) async fn close(self) {
        for (mailbox, _) in &self.handles {
            mailbox.close();
        }
        // One that is still in a hook ends with the runtime.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.running.join_all()).await;
    }

    /// Lets the planners begin no further change, and waits until none is half done.
    pub(crate) async fn finish(&mut self) {
        for (mailbox, _) in &self.handles {
            mailbox.tell(Event::Ending);
        }
        for (_, has_ended) in &mut self.handles {
            // A driver that is gone has nothing left to do.
            let _ = has_ended.wait_for(|has_ended| *has_ended).await;
        }
    }
}

const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
