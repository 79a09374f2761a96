//! What the service does with the installed files: whether it has loaded them, and how it fares.

use super::{
    Activity, Circumstances, Digest, Doubt, Evidence, Failure, Health, Hook, Load, Loading,
    Monitor, Rules, Task, Trial, UnitKind, Usage, Written,
};
use crate::{Time, time::Clock};

pub(super) struct Uptake {
    pub(super) loading: Loading,
    pub(super) monitor: Monitor,
    trial: Option<Trial>,
    /// Whether the installed files have a change that is not proven.
    has_change: bool,
    /// The last files that have worked and had none.
    unchanged: Option<Digest>,
    /// Whether the trial is still running. It follows the clock.
    is_on_trial: bool,
    /// What the last installation has asked of the next load.
    written: Written,
}

/// What a trial that begins now would be about.
#[derive(Clone, Copy)]
pub(super) struct Subject {
    pub(super) digest: Digest,
    pub(super) has_edits: bool,
    /// Whether no files are known to have worked.
    pub(super) is_first: bool,
}

impl Uptake {
    pub(super) fn resume(load: Load, doubt: Doubt, asks_restart: bool) -> Self {
        Self {
            loading: Loading::resume(load),
            monitor: Monitor::new(),
            trial: None,
            has_change: doubt != Doubt::None,
            unchanged: None,
            is_on_trial: doubt == Doubt::OnTrial,
            written: Written {
                asks_restart,
                ..Written::default()
            },
        }
    }

    /// Continues the trial of the last agent, from its beginning.
    pub(super) fn resume_trial(&mut self, now: Time, subject: Subject) {
        let Some(evidence) = self.loading.evidence().filter(|_| self.trial.is_none()) else {
            return;
        };
        let mut trial = Trial::begin(now, subject.digest, subject.has_edits, subject.is_first);
        trial.confirm(evidence);
        self.trial = Some(match self.is_on_trial {
            true => trial,
            false => trial.already_over(),
        });
    }

    pub(super) fn doubt(&self) -> Doubt {
        match (self.has_change, self.is_on_trial) {
            (false, _) => Doubt::None,
            (true, false) => Doubt::Unproven,
            (true, true) => Doubt::OnTrial,
        }
    }

    pub(super) fn note_change(&mut self) {
        self.has_change = true;
    }

    /// The service works with these files, and they stay. A change that is undone is no longer a change.
    pub(super) fn note_lasting(&mut self, installed: Digest) {
        self.has_change &= self.unchanged != Some(installed);
        if !self.has_change {
            self.unchanged = Some(installed);
        }
    }

    /// Whether the service has worked with these files, and they have no change that is in doubt.
    pub(super) fn has_lasted(&self, installed: Digest) -> bool {
        self.unchanged == Some(installed)
    }

    /// Returns whether the service has had no other files since these proven ones.
    pub(super) fn note_proof(&mut self, installed: Digest) -> bool {
        let is_latest = self.trial.as_ref().is_none_or(|it| it.digest == installed);
        self.has_change &= !is_latest;
        is_latest
    }

    /// The service has saved the files `after` itself, or another node has saved the same.
    pub(super) fn note_save(&mut self, before: Option<Digest>, after: Digest) -> bool {
        let Some(evidence) = self.loading.evidence() else {
            return false;
        };
        if let Some(trial) = self.trial.as_mut().filter(|it| Some(it.digest) == before) {
            trial.note_save(after);
        }
        if evidence != Evidence::Unread {
            self.loading = Loading::resume(Load::Done(Evidence::InPlace));
        }
        true
    }

    /// The disk has other files than before. `is_known`: the service may have these already.
    pub(super) fn note_installed(
        &mut self,
        now: Time,
        rules: &Rules,
        usage: &Usage,
        digest: Digest,
        written: Written,
        is_known: bool,
    ) {
        let trial = self
            .trial
            .as_ref()
            .filter(|it| it.digest == digest && is_known && !it.has_edits());
        let known = match trial.and_then(Trial::known) {
            _ if written.asks_restart => None,
            None if written.was_in_place => Some(Evidence::InPlace),
            // Otherwise nodes whose services rewrite a file at each reload would reload each other forever.
            None if written.echoes >= MAX_ECHOES => Some(Evidence::Unread),
            known => known,
        };
        self.written = written;
        self.loading.begin(usage.activity, known);
        self.monitor.reset(now, rules);
        if let Some(trial) = &mut self.trial {
            trial.interrupt();
        }
    }

    /// The service reads the files now.
    fn begin_trial(&mut self, now: Time, rules: &Rules, subject: Subject) {
        let trial = Trial::begin(now, subject.digest, subject.has_edits, subject.is_first);
        self.trial = Some(trial.with_echoes(self.written.echoes));
        self.is_on_trial = true;
        self.monitor.reset(now, rules);
    }

    /// The service has been started with the files.
    pub(super) fn note_start(&mut self, now: Time, rules: &Rules, subject: Subject) {
        self.begin_trial(now, rules, subject);
        self.confirm(Evidence::Started);
        self.written.asks_restart = false;
        self.monitor.excuse(now, rules);
    }

    /// One service has been started with the files, while another runs with earlier ones. What is known about that one stays.
    pub(super) fn note_start_of_one(
        &mut self,
        now: Time,
        rules: &Rules,
        subject: Subject,
        service: usize,
    ) {
        self.begin_trial(now, rules, subject);
        if let Some(trial) = &mut self.trial {
            trial.note_effect();
        }
        self.loading
            .note_start_of_one(rules.service == Some(service));
        if let Some(evidence) = self.loading.evidence() {
            self.confirm(evidence);
        }
    }

    /// Something else than the agent has started the unit with the files, and the monitor has just seen that.
    pub(super) fn note_foreign_start(&mut self, now: Time, subject: Subject) {
        let trial = Trial::begin(now, subject.digest, subject.has_edits, subject.is_first);
        self.trial = Some(trial);
        self.is_on_trial = true;
        self.confirm(Evidence::Started);
        self.loading = Loading::resume(Load::Done(Evidence::Started));
    }

    pub(super) fn is_over(&self) -> bool {
        !self.is_on_trial
    }

    pub(super) fn end_trial(&mut self) {
        self.trial = None;
        self.is_on_trial = false;
    }

    /// The next task that gives the files to the service.
    pub(super) fn next(
        &mut self,
        clock: &Clock,
        rules: &Rules,
        usage: &Usage,
        subject: Subject,
    ) -> Option<Task> {
        let is_clustered = rules.unit == Some(UnitKind::Clustered);
        let awaits_unit =
            is_clustered && !self.loading.is_restarting() && !self.monitor.is_current();
        if self.loading.evidence().is_some() || awaits_unit {
            return None;
        }
        let is_spare = self.is_spare(rules, usage);
        // A reload would not bring back a service that has ended, or hangs since the last change.
        let is_broken = self.monitor.has_ended() || (self.monitor.is_ill() && self.is_on_trial);
        let circumstances = Circumstances {
            activity: is_spare.then_some(Activity::Spare).or(usage.activity),
            restarted: usage.restarted,
            needs_restart: self.written.asks_restart || (is_broken && rules.unit.is_some()),
        };
        let task = self.loading.next(clock, rules, &circumstances);
        match task {
            Some(Task::Reload) => self.begin_trial(clock.now, rules, subject),
            Some(Task::Start) => self.note_start(clock.now, rules, subject),
            _ => self.note_progress(clock.now, rules, usage, subject),
        }
        // The load may have ended without a task. First files are then proven at once, and need no other slot.
        self.review(clock, rules, usage);
        task
    }

    /// A task of [`Self::next`] has succeeded.
    pub(super) fn succeed(
        &mut self,
        now: Time,
        rules: &Rules,
        usage: &Usage,
        task: &Task,
        subject: Subject,
    ) {
        self.loading.succeed(rules);
        if matches!(task, Task::Reload | Task::Start) {
            self.monitor.reset(now, rules);
        }
        // Without a unit, nothing tells whether the command of an app has restarted the service.
        let may_have_started = *task == Task::Reload && rules.is_app() && rules.unit.is_none();
        if *task == Task::Start || may_have_started {
            self.monitor.excuse(now, rules);
        }
        self.note_progress(now, rules, usage, subject);
    }

    /// Follows the clock and the health of the service.
    pub(super) fn review(&mut self, clock: &Clock, rules: &Rules, usage: &Usage) {
        let works = self.works(rules, usage);
        if let Some(trial) = &mut self.trial {
            trial.note_health(clock.now, works);
            self.is_on_trial = !trial.is_over(clock);
        }
    }

    pub(super) fn is_spare(&self, rules: &Rules, usage: &Usage) -> bool {
        let is_passive = rules.unit == Some(UnitKind::Clustered) && self.monitor.is_down();
        usage.activity == Some(Activity::Spare) || is_passive
    }

    /// Whether the service has got the files, and passes all its checks.
    pub(super) fn works(&self, rules: &Rules, usage: &Usage) -> bool {
        let passes = !is_monitored(rules) || *self.monitor.health() == Health::Healthy;
        let runs = usage.activity.is_none_or(|it| it == Activity::Healthy);
        self.loading.evidence().is_some() && passes && runs
    }

    /// Whether the service fails, and its last change may be the cause.
    pub(super) fn is_ailing(&self, usage: &Usage) -> bool {
        let fails = self.monitor.is_ill() || usage.activity > Some(Activity::Healthy);
        self.doubt() == Doubt::OnTrial && (fails || self.loading.failures().is_some())
    }

    /// How the service has got the installed files, apart from its own saves.
    pub(super) fn evidence(&self, installed: Digest) -> Option<Evidence> {
        let trial = self.trial.as_ref().filter(|it| it.digest == installed)?;
        self.loading.evidence().and(trial.evidence)
    }

    pub(super) fn candidate(&self) -> Option<Digest> {
        self.trial.as_ref()?.candidate()
    }

    /// The files that the service has proven on this node.
    pub(super) fn proven(
        &self,
        clock: &Clock,
        rules: &Rules,
        usage: &Usage,
        installed: Digest,
    ) -> Option<Digest> {
        let is_loaded = self.loading.evidence() != Some(Evidence::Unread);
        match !has_service(rules, usage) || (rules.is_certificate() && is_loaded) {
            true => self.works(rules, usage).then_some(installed),
            false => self.trial.as_ref()?.proven(clock),
        }
    }

    pub(super) fn echoes(&self, now: Time) -> Option<u8> {
        self.trial.as_ref()?.echoes(now)
    }

    /// Whether a failure counts against the installed files. `has_gone_back`: they stand in for others.
    pub(super) fn is_to_blame(
        &self,
        failure: &Failure,
        installed: Digest,
        has_gone_back: bool,
    ) -> bool {
        let has_read = self.trial.as_ref().is_some_and(|it| it.digest == installed);
        let is_recent = self.doubt() == Doubt::OnTrial;
        match failure {
            Failure::Refusal { .. } => true,
            Failure::Start(_) => has_read || self.loading.failures().is_some(),
            Failure::End(_) => has_read && is_recent,
            Failure::Illness(_) => has_read && (is_recent || has_gone_back),
        }
    }

    /// Whether the service has neither started nor been healthy since it was given the files.
    pub(super) fn is_untouched(&self) -> bool {
        self.trial.as_ref().is_some_and(|it| !it.has_had_effect())
    }

    /// Completes the trial's record when the load is done.
    fn note_progress(&mut self, now: Time, rules: &Rules, usage: &Usage, subject: Subject) {
        let Some(evidence) = self.loading.evidence() else {
            return;
        };
        self.written.asks_restart = false;
        // A service without failover and without a hook may still notice its files.
        let is_told = evidence != Evidence::Unread || usage.activity.is_none();
        if is_told
            && self
                .trial
                .as_ref()
                .is_none_or(|it| it.digest != subject.digest)
        {
            self.begin_trial(now, rules, subject);
        }
        if is_told {
            self.confirm(evidence);
        }
    }

    fn confirm(&mut self, evidence: Evidence) {
        if let Some(trial) = self.trial.as_mut().filter(|it| it.evidence.is_none()) {
            trial.confirm(evidence);
        }
    }
}

pub(super) fn is_monitored(rules: &Rules) -> bool {
    rules.health_interval.is_some() || rules.unit.is_some()
}

pub(super) fn has_service(rules: &Rules, usage: &Usage) -> bool {
    rules.hook != Hook::None || is_monitored(rules) || usage.activity.is_some()
}

const MAX_ECHOES: u8 = 3;
