//! A set of files: which files it installs, how the service gets them, and what happens to local changes.
//!
//! | part | decides |
//! |---|---|
//! | `versions`, with `newest`, `shelf` and `fallback` | which files belong on the disk |
//! | `uptake`, with `loading`, `trial` and `monitor` | how the service gets them, and whether they work |
//! | `edits` | what is captured, reported or set aside |
//! | `agenda` and `outcome` | which task is next, and what its result means |
//! | `recovery` | what follows a failure |
//! | `report` and `fitness` | what people, other nodes and the service learn |

mod agenda;
mod edits;
mod fallback;
mod files;
mod fitness;
mod loading;
mod memory;
mod monitor;
mod newest;
mod outcome;
pub(crate) mod recovery;
mod report;
mod rules;
mod shelf;
mod task;
mod trial;
mod turns;
mod uptake;
mod usage;
mod versions;

use self::{
    agenda::{Agenda, Job},
    edits::{Edits, Role},
    fallback::{Fallback, Step},
    loading::{Circumstances, Loading},
    monitor::Monitor,
    newest::Newest,
    shelf::Shelf,
    trial::Trial,
    uptake::{Subject, Uptake},
    versions::{Versions, Wanted},
};
pub use self::{
    edits::{Edit, EditMemory, Inspection, Packages, Publication, Unpublished},
    fallback::Rejection,
    files::{Digest, Files},
    memory::{Doubt, Load, Memory},
    monitor::{Health, Observation, Unit},
    newest::{Built, Offer},
    report::{Progress, Report, StepBack},
    rules::{Hook, Kind, Rules, UnitKind},
    shelf::{Slot, Stored},
    task::{Effect, Event, Opened, Origin, Outcome, Purpose, Source, Task, Written},
    trial::Evidence,
    turns::{Peer, Turns},
    usage::Shared,
};
pub(crate) use self::{
    fallback::Failure,
    fitness::{FileState, Findings, Fitness},
    usage::{Activity, Usage},
};
use crate::{Time, time::Clock};

/// One set on one node.
pub(crate) struct Set {
    rules: Rules,
    usage: Usage,
    /// Why the executor cannot work on it. Empty until it says.
    closed: Option<String>,
    versions: Versions,
    uptake: Uptake,
    edits: Edits,
    agenda: Agenda,
    saved: Memory,
    /// How often other files have replaced some that had failed.
    corrections: u64,
    logs: Vec<&'static str>,
}

impl Set {
    pub(crate) fn new(rules: Rules) -> Self {
        Self {
            closed: Some(String::new()),
            ..Self::open(rules, Usage::default(), Opened::default())
        }
    }

    pub(crate) fn handle(&mut self, now: Time, event: Event) {
        match event {
            Event::Opened(opened) => {
                *self = Self::open(self.rules.clone(), self.usage.clone(), opened)
            }
            Event::Closed(why) => (self.closed, self.agenda) = (Some(why), Agenda::default()),
            Event::Changed => self.versions.newest.note_change(now),
            Event::Touched => self.edits.touch(now),
            Event::Shelved(slots) => self.versions.shelved(slots),
            Event::Shared(shared) => self.usage.shared = shared,
            Event::Observed(observation) => self.observed(now, observation),
            Event::Done(outcome) => outcome::apply(self, now, outcome),
        }
    }

    pub(crate) fn inform(&mut self, mut usage: Usage) {
        if usage.activity.is_none() {
            usage.shared = self.usage.shared;
        }
        self.usage = usage;
    }

    pub(crate) fn advance(&mut self, clock: &Clock) -> Vec<Effect> {
        if self.closed.is_some() {
            return Vec::new();
        }
        self.review(clock);
        let step = agenda::advance(self, clock);
        let mut effects = Vec::from_iter(self.logs.drain(..).map(Effect::Log));
        let memory = self.memory();
        if memory != self.saved {
            self.saved = memory.clone();
            effects.push(Effect::Save(memory));
        }
        effects.extend(step);
        if self.is_observable() && self.uptake.monitor.poll(clock) {
            effects.push(Effect::Observe);
        }
        effects
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    pub(crate) fn digest(&self) -> Option<Digest> {
        self.versions.digest()
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.closed.is_none()
            && (self.agenda.job().is_some() || self.uptake.loading.is_restarting())
    }

    /// Whether its hook may be about to restart the service.
    pub(crate) fn is_loading(&self) -> bool {
        self.digest().is_some() && self.uptake.loading.is_hook_due()
    }

    /// Whether it needs this service stopped, for a restart.
    pub(crate) fn wants_stop_of(&self, service: usize) -> bool {
        self.rules.service == Some(service) && self.uptake.loading.wants_stop()
    }

    /// Whether a failed start would make it go back from a change.
    pub(crate) fn is_on_trial(&self) -> bool {
        self.uptake.doubt() == Doubt::OnTrial
            && self.versions.next_step(&self.usage.shared, false).is_some()
    }

    /// Whether its hook keeps failing. After one failure, it goes back if it can.
    pub(crate) fn is_refused(&self) -> bool {
        let loading = &self.uptake.loading;
        loading.has_given_up()
            || loading
                .failures()
                .is_some_and(|(attempts, _)| *attempts > 1)
    }

    pub(crate) fn corrections(&self) -> u64 {
        self.corrections
    }

    /// Another set of the service was corrected, so the change of this one may have been innocent.
    pub(crate) fn retry_rejected(&mut self) {
        self.versions.fallback.forget();
    }

    /// Whether the last build is installed or rejected.
    pub(crate) fn is_current(&self, clock: &Clock) -> bool {
        let is_installing = matches!(self.agenda.job(), Some(Job::Vet(_) | Job::Install(..)));
        !self.versions.newest.is_unknown() && !is_installing && self.wanted(clock).is_none()
    }

    /// Whether a stopped service may start now, or its last changes be published.
    pub(crate) fn is_prepared(&self, clock: &Clock) -> bool {
        self.closed.is_some() || agenda::is_settled(self, clock)
    }

    /// A service with failover reads the installed files now.
    pub(crate) fn note_start(&mut self, now: Time, service: usize) {
        let Some(subject) = self.subject() else {
            return;
        };
        self.edits.memory.are_made_on_spare = false;
        if !self.usage.has_earlier_start {
            self.uptake.note_start(now, &self.rules, subject);
            self.uptake.loading.note_start();
        } else {
            self.uptake
                .note_start_of_one(now, &self.rules, subject, service);
        }
    }

    /// A service with failover has stopped, and may have written its files.
    pub(crate) fn note_stop(&mut self, now: Time) {
        if self.rules.is_app() {
            self.edits.outdate(now);
        }
    }

    /// A spare takes over although it has edits.
    pub(crate) fn set_edits_aside(&mut self) {
        self.edits.set_aside();
    }

    /// The service has stopped for a move.
    pub(crate) fn publish_last_changes(&mut self, now: Time) {
        if self.rules.captures() {
            self.edits.publish_last(now);
        }
    }

    fn open(rules: Rules, usage: Usage, opened: Opened) -> Self {
        let memory = opened.memory.clone();
        Self {
            rules,
            usage,
            closed: None,
            versions: Versions::resume(opened.installed, memory.previous, memory.rejection),
            uptake: Uptake::resume(memory.load, memory.doubt, opened.asks_restart),
            edits: Edits::new(memory.edits),
            agenda: Agenda::default(),
            saved: opened.memory,
            corrections: 0,
            logs: Vec::new(),
        }
    }

    fn memory(&self) -> Memory {
        Memory {
            load: self.uptake.loading.load(),
            doubt: self.uptake.doubt(),
            previous: self.versions.shelf.previous,
            rejection: self.versions.rejection().cloned(),
            edits: self.edits.memory.clone(),
        }
    }

    /// Draws the conclusions that need no task.
    fn review(&mut self, clock: &Clock) {
        self.uptake.review(clock, &self.rules, &self.usage);
        let Some(installed) = self.digest() else {
            return;
        };
        let rounds = self.versions.fallback.rounds(installed);
        let moves_edits = self.edits.has_order() || self.agenda.moves_edits();
        let is_judged = !self.uptake.loading.is_pending() && !moves_edits && self.is_observable();
        if let Some(failure) = self
            .uptake
            .monitor
            .failure(clock, &self.rules, rounds)
            .filter(|_| is_judged)
        {
            recovery::react(self, clock, &failure);
        }
        if self.is_spare() {
            self.uptake.end_trial();
            self.edits.leave_aside();
        }
        self.versions.review_rejection(&self.usage.shared);
        if self.uptake.works(&self.rules, &self.usage) && !self.versions.is_stepping() {
            match self.versions.rejection().map(|it| it.digest) {
                Some(rejected) => self.versions.fallback.confirm(rejected),
                None => self.versions.fallback.forget(),
            }
            if self.versions.rejection().is_none() && self.agenda.is_free() {
                self.uptake.note_lasting(installed);
            }
            self.edits.note_success();
            if self.uptake.is_over() {
                self.edits.leave_aside();
            }
        }
        // Only a service that works with the installed files can tell whether others do.
        let can_tell = self.uptake.loading.evidence().is_some() || self.rules.is_certificate();
        let is_idle = !self.uptake.loading.is_pending() && !self.versions.is_stepping();
        if can_tell
            && is_idle
            && !self.is_spare()
            && self
                .versions
                .fallback
                .is_attempt_due(clock, self.rules.attempts)
        {
            self.versions.fallback.rejection = None;
        }
        let proven = self.versions.shelf.proven().map(|files| files.digest);
        let is_settled =
            self.proven(clock) == proven || (proven == Some(installed) && self.uptake.is_over());
        if proven.is_some()
            && is_settled
            && self.agenda.is_free()
            && self.uptake.note_proof(installed)
        {
            self.versions.shelf.drop_step_before_proof();
            self.edits.memory.packaged_before.clear();
        }
    }

    fn observed(&mut self, now: Time, observation: Observation) {
        let is_on_trial = !self.uptake.is_over();
        let has_started = self
            .uptake
            .monitor
            .observe(now, &self.rules, is_on_trial, observation);
        // The service has read the files without a hook, as after a reboot.
        let is_news =
            has_started && self.agenda.has_inspected() && !self.uptake.loading.is_pending();
        if let Some(subject) = self.subject().filter(|_| is_news) {
            self.uptake.note_foreign_start(now, subject);
        }
    }

    fn is_observable(&self) -> bool {
        let runs = !matches!(
            self.usage.activity,
            Some(Activity::Spare | Activity::Stopped | Activity::Changing)
        );
        let is_clustered = self.rules.unit == Some(UnitKind::Clustered);
        let is_loaded =
            !self.uptake.loading.is_pending() || (is_clustered && self.agenda.job().is_none());
        uptake::is_monitored(&self.rules)
            && runs
            && self.agenda.has_inspected()
            && self.digest().is_some()
            && is_loaded
    }

    fn is_spare(&self) -> bool {
        self.uptake.is_spare(&self.rules, &self.usage)
    }

    fn wanted(&self, clock: &Clock) -> Option<Wanted> {
        self.versions
            .wanted(clock, &self.usage.shared, self.awaited_node().is_some())
    }

    /// Without a success of its own, a node has nothing to protect.
    fn awaited_node(&self) -> Option<&str> {
        let is_new = self.versions.newest.digest() != self.digest();
        let waits = is_new
            && self.uptake.loading.evidence().is_some()
            && self.versions.rejection().is_none();
        self.versions
            .newest
            .awaited_node(self.is_spare())
            .filter(|_| waits)
    }

    fn proven(&self, clock: &Clock) -> Option<Digest> {
        self.uptake
            .proven(clock, &self.rules, &self.usage, self.digest()?)
    }

    fn subject(&self) -> Option<Subject> {
        let shelf = &self.versions.shelf;
        let shared = &self.usage.shared;
        let has_worked = match self.usage.activity {
            Some(_) => shared.proven > 0 || shared.running > 0,
            None => shelf.proven().is_some() || shelf.previous.is_some(),
        };
        Some(Subject {
            digest: self.digest()?,
            has_edits: self.edits.exist(),
            is_first: !has_worked && shelf.proven().is_none(),
        })
    }
}
