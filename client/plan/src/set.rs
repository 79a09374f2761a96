//! A set of files: which files it installs, how the service gets them, and what happens to local changes.
//!
//! | part | decides |
//! |---|---|
//! | `versions`, with `newest`, `shelf`, `secrets` and `follower` | which files belong on the disk |
//! | `uptake`, with `loading`, `probation` and `monitor` | how the service gets them, and whether they work |
//! | `edits` | what is captured, reported or set aside |
//! | `agenda` and `outcome` | which task is next, and what its result means |
//! | `search`, with `recovery` and `unit` | what follows a failure |
//! | `report` and `fitness` | what people, other nodes and the service learn |

mod agenda;
mod edit_kind;
mod edits;
mod files;
mod fitness;
mod follower;
mod inspection;
mod loading;
mod memory;
mod monitor;
mod newest;
mod outcome;
mod probation;
mod recovery;
mod report;
mod rules;
mod search;
mod secrets;
mod shelf;
mod task;
mod turns;
pub(crate) mod unit;
mod uptake;
mod usage;
mod versions;

use self::{
    agenda::{Agenda, Job},
    edits::{Edits, Role},
    follower::Follower,
    loading::{Circumstances, Loading},
    monitor::Monitor,
    newest::Newest,
    probation::{Probation, Subject},
    secrets::Secrets,
    shelf::Shelf,
    uptake::Uptake,
    versions::{Versions, Wanted},
};
pub use self::{
    edit_kind::EditKind,
    edits::{EditMemory, Publication, Unpublished},
    files::{Digest, Files},
    inspection::{Edit, Inspection, Packages},
    memory::{Load, Memory},
    monitor::{Health, Observation, Unit},
    newest::{Built, Offer},
    probation::Evidence,
    report::{Progress, Report, StepBack},
    rules::{Hook, Kind, Rules, UnitKind},
    search::{Case, Search, Symptom},
    shelf::{Label, SLOTS, Slot, Stored},
    task::{Effect, Event, Opened, Origin, Outcome, Purpose, Source, Task, Written},
    turns::{Peer, Turns},
    usage::Shared,
};
pub(crate) use self::{
    fitness::{FileState, Findings, Fitness},
    recovery::{Failure, Suspects},
    usage::{Activity, Siblings, Takeover, Usage},
};
use crate::{Time, time::Clock};

/// One set on one node.
pub(crate) struct Set {
    rules: Rules,
    usage: Usage,
    /// Why the executor cannot work on the set. The text is empty until the executor has tried.
    closed: Option<String>,
    versions: Versions,
    follower: Follower,
    uptake: Uptake,
    edits: Edits,
    agenda: Agenda,
    saved: Memory,
    /// A failed start, until the other sets of the unit have learned of it.
    failure: Option<Failure>,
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
            Event::Shelved(slots) => self.versions.shelf.update(*slots),
            Event::Shared(shared) => self.versions.shared = shared,
            Event::Observed(observation) => self.observed(now, observation),
            Event::Done(outcome) => outcome::apply(self, now, outcome),
        }
    }

    pub(crate) fn inform(&mut self, usage: Usage) {
        if usage.activity.is_some() {
            self.versions.shared = usage.shared;
        }
        // Only what is on the disk now can be a save of the service that has left.
        if usage.has_left() && self.usage.activity > Some(Activity::Spare) {
            self.note_stop(Time::default());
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

    /// Whether it needs this service stopped, for a restart. `started_with` are the files that the service has read at its start.
    pub(crate) fn wants_stop_of(&self, service: usize, started_with: Option<Digest>) -> bool {
        let is_tested = self.is_confirming() && self.is_restarted_by_search();
        let needs_start =
            is_tested && !self.versions.is_stepping() && started_with != self.digest();
        needs_start || (self.rules.service == Some(service) && self.uptake.loading.wants_stop())
    }

    /// Whether a failure may be due to a recent change, from which the set can go back.
    pub(crate) fn can_undo_change(&self) -> bool {
        self.uptake.has_recent_change && self.versions.earlier().next().is_some()
    }

    /// Whether the installed files are there to be tested, so that a failure is a result and no reason to move the service.
    pub(crate) fn is_testing(&self) -> bool {
        self.versions.search.is_running() || self.is_on_trial()
    }

    pub(crate) fn is_on_trial(&self) -> bool {
        self.versions.is_on_trial()
    }

    /// Whether a search is running in which only a start tests the files.
    pub(crate) fn is_restarted_by_search(&self) -> bool {
        self.versions.search.is_running()
            && self.versions.search.symptom() == Some(Symptom::Service)
    }

    pub(crate) fn is_about_to_step(&self) -> bool {
        self.versions.is_about_to_step()
    }

    /// Adds what this set does to what the other sets of the planner know.
    pub(crate) fn tell(&self, siblings: &mut Siblings) {
        if self.closed.is_none() {
            siblings.are_changing |= self.is_changing();
            siblings.are_searching |= self.versions.search.is_running();
            siblings.are_confirming |= self.is_confirming();
        }
    }

    /// Whether its hook keeps failing. After one failure, it goes back if it can.
    pub(crate) fn is_refused(&self) -> bool {
        let loading = &self.uptake.loading;
        loading.has_given_up()
            || loading
                .failures()
                .is_some_and(|(attempts, _)| *attempts > 1)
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
        self.edits.note_service();
        let uptake = &mut self.uptake;
        if self.usage.has_earlier_start {
            // Another service runs with earlier files, and what is known about that one stays.
            uptake
                .loading
                .note_start_of_one(self.rules.service == Some(service));
            uptake.begin_probation(now, &self.rules, subject, uptake.loading.evidence());
        } else {
            uptake.note_start(now, &self.rules, subject);
            uptake.loading.note_start();
        }
    }

    /// A service with failover has stopped, and may have written its files.
    pub(crate) fn note_stop(&mut self, now: Time) {
        if self.rules.is_app() {
            self.edits.outdate(now);
        }
    }

    /// This node takes the service over. The edits of a spare become copies for good.
    pub(crate) fn note_takeover(&mut self, takeover: Takeover) {
        match takeover {
            Takeover::Forced => self.edits.memory.kind.end_drafts(),
            // The last holder has drafts only if its agent has crashed during a takeover.
            Takeover::ByLastHolder if !self.edits.are_drafts() => {}
            Takeover::ByLastHolder | Takeover::BySpare => {
                self.edits.memory.kind = EditKind::Drafts;
                self.edits.set_aside();
            }
        }
    }

    /// The service has stopped for a move.
    pub(crate) fn publish_last_changes(&mut self, now: Time) {
        if self.rules.captures() {
            self.edits.publish_last(now);
        }
    }

    fn open(rules: Rules, usage: Usage, opened: Opened) -> Self {
        let memory = opened.memory;
        Self {
            rules,
            usage,
            closed: None,
            versions: Versions::resume(opened.installed, &memory),
            follower: Follower::default(),
            uptake: Uptake::resume(&memory, opened.asks_restart),
            edits: Edits::new(memory.edits.clone()),
            agenda: Agenda::default(),
            saved: memory,
            failure: None,
            logs: Vec::new(),
        }
    }

    fn memory(&self) -> Memory {
        Memory {
            load: self.uptake.loading.load(),
            has_recent_change: self.uptake.has_recent_change,
            kept: self.versions.shelf.kept.clone(),
            last_stored: self.versions.last_stored,
            worked_secret: self.versions.secrets.worked,
            search: self.versions.search.clone(),
            edits: self.edits.memory.clone(),
        }
    }

    /// Draws the conclusions that need no task.
    fn review(&mut self, clock: &Clock) {
        let Some(subject) = self.subject().filter(|_| self.agenda.has_inspected()) else {
            return;
        };
        self.uptake.review(clock, &self.rules, &self.usage, subject);
        if self.is_spare() {
            self.uptake.probation = None;
            // With capture, edits on a spare may be the last saves of the service, not drafts.
            if self.rules.is_app() && !self.rules.captures() && self.usage.is_held_elsewhere {
                self.edits.memory.kind = EditKind::Drafts;
            }
        } else if self.usage.activity != Some(Activity::Stopped) {
            self.edits.note_service();
        }
        // An installation that is under way outdates what is known about the files.
        if !self.agenda.is_free() {
            return;
        }
        self.versions.review_search();
        recovery::review(self, clock);
        secrets::review(self, clock);
        let is_at_rest = matches!(self.versions.search, Search::Settled | Search::Rejected(..));
        if self.is_spare() || (is_at_rest && self.works()) {
            self.edits.leave_aside();
        }
        if self
            .uptake
            .probation_of(subject.digest)
            .is_some_and(Probation::is_over)
        {
            self.uptake.has_recent_change = false;
            self.uptake.setback = None;
        }
        // Files that several services need are proven when they are for each.
        let elsewhere = self.usage.proven_elsewhere.unwrap_or(u64::MAX);
        if let Some(proven) = self.proven().filter(|it| it.since <= elsewhere) {
            self.versions.shelf.prove(proven.digest);
            if self.uptake.probation_of(subject.digest).is_some() {
                self.edits.memory.packaged_before.clear();
            }
        }
    }

    fn observed(&mut self, now: Time, observation: Observation) {
        let is_on_probation = !self
            .uptake
            .probation
            .as_ref()
            .is_some_and(Probation::is_over);
        let has_started =
            self.uptake
                .monitor
                .observe(now, &self.rules, is_on_probation, observation);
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
        self.rules.is_monitored()
            && runs
            && self.agenda.has_inspected()
            && self.digest().is_some()
            && is_loaded
    }

    fn is_spare(&self) -> bool {
        self.uptake.is_spare(&self.rules, &self.usage)
    }

    fn wanted(&self, clock: &Clock) -> Option<Wanted> {
        self.versions.wanted(clock, self.awaited_node().is_some())
    }

    /// Without a success of its own, a node has nothing to protect.
    fn awaited_node(&self) -> Option<&str> {
        let is_new = self.versions.newest.digest() != self.digest();
        let waits = is_new
            && self.uptake.loading.evidence().is_some()
            && self.versions.search.case().is_none();
        self.versions
            .newest
            .awaited_node(self.is_spare())
            .filter(|_| waits)
    }

    fn works(&self) -> bool {
        self.uptake.works(&self.rules, &self.usage)
    }

    fn has_service(&self) -> bool {
        self.rules.hook != Hook::None || self.rules.is_monitored() || self.usage.activity.is_some()
    }

    /// Whether a failure of the service may have its cause in this set.
    fn is_in_doubt(&self) -> bool {
        let has_alternative =
            self.versions.earlier().next().is_some() || self.versions.search.case().is_some();
        has_alternative || self.uptake.has_recent_change
    }

    /// Whether the service is about to get other files. The repetition of a failed hook does not count.
    fn is_changing(&self) -> bool {
        let is_loading = self.is_loading() && self.uptake.loading.failures().is_none();
        is_loading || self.is_about_to_step() || self.is_moving_edits()
    }

    fn is_moving_edits(&self) -> bool {
        self.edits.has_order() || self.agenda.moves_edits()
    }

    /// Whether this set, or another of the service, is trying which files work.
    fn is_searching(&self) -> bool {
        self.versions.search.is_running() || self.usage.siblings.are_searching
    }

    fn is_confirming(&self) -> bool {
        matches!(
            self.versions.search,
            Search::Confirming(..) | Search::Returning(..)
        )
    }

    /// The files that the service has proven on this node. Files that can never go back need no probation.
    fn proven(&self) -> Option<&Files> {
        let installed = self.versions.installed?;
        let digest = if self.has_service() && !installed.is_irreversible {
            self.uptake.probation.as_ref()?.proven()?
        } else {
            self.works().then_some(installed.digest)?
        };
        self.versions.files(digest).filter(|it| !it.is_staged)
    }

    fn subject(&self) -> Option<Subject> {
        let digest = self.digest()?;
        let shelf = &self.versions.shelf;
        let has_worked = match self.usage.activity {
            Some(_) => self.versions.shared.running > 0 || shelf.proven().is_some(),
            None => shelf.find(|it| it.digest != digest).is_some(),
        };
        Some(Subject {
            digest,
            has_edits: self.edits.exist(),
            is_first: !has_worked,
        })
    }
}
