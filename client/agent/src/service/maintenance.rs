//! The agents' part of a [`Maintenance`].
//!
//! Invariant: an event is written only onto the state for which it was decided. Otherwise a late confirmation that the guard is
//! armed could end a later maintenance.

use holdfast_guard::{Deadline, Guarded};
use holdfast_model::{
    lease::certain_time,
    service::{Event, Maintenance, Service, Stage, Step},
};
use tokio::time::{Instant, sleep, timeout};

use super::candidate::{Complaint, POLL_INTERVAL, RETRY_DELAY, Session};
use crate::error::chain;

impl Session<'_> {
    /// As the holder with this token: disarms and arms the guard, if there is one, and confirms it.
    pub(super) async fn obey_maintenance(&self, token: u64, guard: Option<&Guarded>) -> ! {
        let mut complaint = Complaint::default();
        let disarmed = || guard.filter(|guard| guard.report().disarmed.is_some());
        let armed = || guard.filter(|guard| guard.report().disarmed.is_none());
        loop {
            let service = self.until(Instant::now(), |view| {
                let is_due = match view.service.stage() {
                    None => disarmed().is_some(),
                    Some(Stage::Beginning) => true,
                    Some(Stage::Disarmed) => armed().is_some(),
                    // With an old deadline, the guard would stop the service.
                    Some(Stage::Ending) => self.is_renewed(),
                };
                let holder = view.service.holder.as_ref()?;
                (is_due && holder.token == token).then(|| view.service.clone())
            });
            let service = service.await;
            let step = if matches!(service.stage(), None | Some(Stage::Ending)) {
                if let Some(guard) = disarmed() {
                    guard.arm(self.next_deadline().await).await;
                    tracing::info!("the guard is armed");
                }
                Step::Armed
            } else {
                if let Some(guard) = armed() {
                    guard
                        .disarm(certain_time(self.candidate.settings.lease.get()))
                        .await;
                    tracing::info!("the guard is disarmed for maintenance");
                }
                Step::Disarmed
            };
            self.record(&service, &Event::Holder(token, step), &mut complaint)
                .await;
        }
    }

    /// On every node: remembers a maintenance and writes it back after a restore. Ends one whose service has ended here.
    pub(super) async fn track_maintenance(&self) -> ! {
        let mut complaint = Complaint::default();
        loop {
            let found = self.until(Instant::now(), |view| {
                let service = &view.service;
                let (lost, current) = (self.lost_maintenance(service), &service.state.maintenance);
                if lost.is_none() {
                    self.candidate
                        .memory
                        .update(|notes| notes.maintenance.clone_from(current));
                }
                let event = match current {
                    Some(current) => self.has_left(current).then_some(Event::Vacate),
                    None => lost.map(Event::Recall),
                };
                Some((event?, service.clone()))
            });
            let (event, service) = found.await;
            let (launcher, settings) = (&self.candidate.launcher, &self.candidate.settings);
            if !matches!(event, Event::Vacate) || launcher.is_vacant(settings).await {
                self.record(&service, &event, &mut complaint).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A maintenance that this agent remembers and the cluster does not. The service may still run there.
    pub(super) fn lost_maintenance(&self, service: &Service) -> Option<Maintenance> {
        let remembered = self.candidate.memory.notes().maintenance;
        remembered.filter(|maintenance| service.has_lost(maintenance))
    }

    /// Writes an event, unless the service has changed since it was read.
    async fn record(&self, service: &Service, event: &Event, complaint: &mut Complaint) {
        if let Ok(Some(change)) = service.change(event)
            && let Err(error) = self
                .candidate
                .client
                .transact(change.transaction, change.note)
                .await
        {
            complaint.log("could not record an event of the service", chain(&error));
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether this agent was the holder, and no longer is. The node's name is no proof: another machine may use it by mistake.
    fn has_left(&self, maintenance: &Maintenance) -> bool {
        let notes = self.candidate.memory.notes();
        !self.candidate.is_active()
            && maintenance.node == self.candidate.node
            && notes.token >= maintenance.token
            && notes.guard == self.candidate.launcher.socket()
    }

    /// An agent that has just started waits a moment for its first renewal.
    async fn next_deadline(&self) -> Deadline {
        if !self.is_renewed() {
            let _ = timeout(RETRY_DELAY, self.deadline.subscribe().changed()).await;
        }
        self.permitted().unwrap_or_default()
    }
}
