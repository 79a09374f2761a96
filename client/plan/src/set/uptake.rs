//! What the service does with the installed files: whether it has loaded them, and how it fares.

use std::time::Duration;

use super::{
    Activity, Circumstances, Digest, Evidence, Failure, Health, Load, Loading, Memory, Monitor,
    Probation, Rules, Search, Subject, Symptom, Task, UnitKind, Usage, Written,
};
use crate::{Time, time::Clock};

pub(super) struct Uptake {
    pub(super) loading: Loading,
    pub(super) monitor: Monitor,
    /// `None` while the service has no files on this node.
    pub(super) probation: Option<Probation>,
    /// See [`Memory::has_recent_change`].
    pub(super) has_recent_change: bool,
    /// If the service has ended or fallen ill during its probation: how long it had been healthy.
    pub(super) setback: Option<Duration>,
    /// Whether the service has been healthy since it last started or failed.
    was_healthy: bool,
    /// What the last installation has asked of the next load.
    written: Written,
}

impl Uptake {
    pub(super) fn resume(memory: &Memory, asks_restart: bool) -> Self {
        Self {
            loading: Loading::resume(memory.load.clone()),
            monitor: Monitor::new(),
            probation: None,
            has_recent_change: memory.has_recent_change,
            setback: None,
            was_healthy: false,
            written: Written {
                asks_restart,
                ..Written::default()
            },
        }
    }

    /// The service has saved the files `after` itself. Returns false if it has yet to load the files before them.
    pub(super) fn note_save(&mut self, before: Digest, after: Digest) -> bool {
        let Some(evidence) = self.loading.evidence() else {
            return false;
        };
        if let Some(probation) = self.probation.as_mut().filter(|it| it.digest == before) {
            probation.digest = after;
        }
        if evidence != Evidence::Unread {
            self.loading = Loading::resume(Load::Done(Evidence::InPlace));
        }
        true
    }

    /// The service has to load what is on the disk now, unless it has the files `unless_loaded` already.
    pub(super) fn load_again(
        &mut self,
        now: Time,
        rules: &Rules,
        usage: &Usage,
        written: Written,
        unless_loaded: Option<Digest>,
    ) {
        let known = match unless_loaded.and_then(|files| self.probation_of(files)?.known()) {
            _ if written.asks_restart => None,
            None if written.was_in_place => Some(Evidence::InPlace),
            // Otherwise nodes whose services rewrite a file at each reload would reload each other forever.
            None if written.echoes >= MAX_ECHOES => Some(Evidence::Unread),
            known => known,
        };
        self.written = written;
        self.loading.begin(usage.activity, known);
        self.monitor.reset(now, rules);
    }

    /// The service reads the files now.
    pub(super) fn begin_probation(
        &mut self,
        now: Time,
        rules: &Rules,
        subject: Subject,
        evidence: Option<Evidence>,
    ) {
        self.probation = Some(Probation::begin(now, subject, evidence));
        self.monitor.reset(now, rules);
    }

    /// The agent starts the service with the files.
    pub(super) fn note_start(&mut self, now: Time, rules: &Rules, subject: Subject) {
        self.begin_probation(now, rules, subject, Some(Evidence::Started));
        self.written.asks_restart = false;
        self.was_healthy = false;
        self.monitor.excuse(now, rules);
    }

    /// Something else than the agent has started the unit with the files, and the monitor has just seen that.
    pub(super) fn note_foreign_start(&mut self, now: Time, subject: Subject) {
        self.probation = Some(Probation::begin(now, subject, Some(Evidence::Started)));
        self.loading = Loading::resume(Load::Done(Evidence::Started));
    }

    /// Returns whether this is at least the second end or illness before the installed files have been healthy for ten minutes.
    pub(super) fn note_failure(&mut self, installed: Digest, failure: &Failure) -> bool {
        let was_healthy = std::mem::take(&mut self.was_healthy);
        let Some(probation) = self.probation.as_mut().filter(|it| it.digest == installed) else {
            return false;
        };
        let is_setback = match failure {
            // Services that share the set may end together.
            Failure::End(_) => was_healthy && !probation.is_over(),
            Failure::Illness(_) => !probation.is_over(),
            Failure::Refusal(..) | Failure::Start(_) => false,
        };
        let lasted = std::mem::take(&mut probation.lasted);
        probation.healthy_since = None;
        is_setback && self.setback.replace(lasted).is_some()
    }

    /// How long the service had been healthy before this failure.
    pub(super) fn lasted(&self, failure: &Failure) -> Duration {
        match failure {
            Failure::End(_) | Failure::Illness(_) => self.setback.unwrap_or_default(),
            Failure::Refusal(..) | Failure::Start(_) => Duration::ZERO,
        }
    }

    /// The next task that gives the files to the service.
    pub(super) fn next(
        &mut self,
        clock: &Clock,
        rules: &Rules,
        usage: &Usage,
        search: &Search,
        subject: Subject,
    ) -> Option<Task> {
        let is_clustered = rules.unit == Some(UnitKind::Clustered);
        let awaits_unit =
            is_clustered && !self.loading.is_restarting() && !self.monitor.is_current();
        if self.loading.evidence().is_some() || awaits_unit {
            return None;
        }
        // A reload would not bring back a service that has ended, or hangs since the last change.
        let has_ended = self.monitor.has_ended();
        let hangs = self.monitor.is_ill() && self.has_recent_change && rules.unit.is_some();
        let has_failed = search.symptom() == Some(Symptom::Service);
        // The check may need a running service. If it has failed with all files, it must not prevent a start.
        let needs_start = match search {
            Search::Settled => false,
            Search::Waiting(..) => self.monitor.is_down(),
            _ => has_ended,
        };
        let circumstances = Circumstances {
            activity: self
                .is_spare(rules, usage)
                .then_some(Activity::Spare)
                .or(usage.activity),
            restarted: usage.restarted,
            needs_restart: self.written.asks_restart || has_ended || hangs || has_failed,
            skips_probe: has_failed && !matches!(search, Search::Confirming(..)),
            skips_check: has_failed || needs_start,
        };
        let task = self.loading.next(clock, rules, &circumstances);
        match task {
            Some(Task::Reload) => self.begin_probation(clock.now, rules, subject, None),
            Some(Task::Start) => self.note_start(clock.now, rules, subject),
            _ => self.note_progress(clock.now, rules, usage, subject),
        }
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
        // Without a unit, the agent cannot see whether the command of an app has restarted the service.
        let may_have_started = *task == Task::Reload && rules.is_app() && rules.unit.is_none();
        if *task == Task::Start || may_have_started {
            self.monitor.excuse(now, rules);
        }
        self.note_progress(now, rules, usage, subject);
    }

    /// Follows the clock and the health of the service. A probation that an earlier agent has begun starts again.
    pub(super) fn review(&mut self, clock: &Clock, rules: &Rules, usage: &Usage, subject: Subject) {
        let evidence = self.loading.evidence();
        if self.probation.is_none() && evidence.is_some() {
            self.probation = Some(Probation::begin(clock.now, subject, evidence));
        }
        self.was_healthy |= self.is_healthy(rules, usage);
        let works = self.works(rules, usage);
        if let Some(probation) = &mut self.probation {
            probation.note_health(clock, works);
        }
    }

    pub(super) fn is_spare(&self, rules: &Rules, usage: &Usage) -> bool {
        let is_passive = rules.unit == Some(UnitKind::Clustered) && self.monitor.is_down();
        usage.activity == Some(Activity::Spare) || is_passive
    }

    /// Whether the service has got the files, and passes all its checks.
    pub(super) fn works(&self, rules: &Rules, usage: &Usage) -> bool {
        self.loading.evidence().is_some() && self.is_healthy(rules, usage)
    }

    /// Whether saves can be trusted: the service is healthy, or it was stopped in an orderly way.
    pub(super) fn is_sound(&self, usage: &Usage) -> bool {
        let is_ailing = self.monitor.is_failing() || usage.activity > Some(Activity::Healthy);
        (self.was_healthy && !is_ailing) || self.monitor.is_stopped()
    }

    /// The probation, if the service has these files.
    pub(super) fn probation_of(&self, files: Digest) -> Option<&Probation> {
        self.probation.as_ref().filter(|it| it.digest == files)
    }

    pub(super) fn candidate(&self) -> Option<Digest> {
        self.probation.as_ref()?.candidate()
    }

    /// For a save at this time: how many reloads in a row have led to it.
    pub(super) fn echoes(&self, now: Time) -> Option<u8> {
        let may_echo = self.probation.as_ref()?.may_echo(now);
        may_echo.then(|| self.written.echoes.saturating_add(1))
    }

    fn is_healthy(&self, rules: &Rules, usage: &Usage) -> bool {
        let passes = !rules.is_monitored() || *self.monitor.health() == Health::Healthy;
        passes && usage.activity.is_none_or(|it| it == Activity::Healthy)
    }

    /// Gives the probation its evidence when the load is done.
    fn note_progress(&mut self, now: Time, rules: &Rules, usage: &Usage, subject: Subject) {
        let Some(evidence) = self.loading.evidence() else {
            return;
        };
        self.written.asks_restart = false;
        // A service without failover and without a hook may still notice its files.
        if evidence == Evidence::Unread && usage.activity.is_some() {
            return;
        }
        match self
            .probation
            .as_mut()
            .filter(|it| it.digest == subject.digest)
        {
            Some(probation) => probation.evidence = probation.evidence.or(Some(evidence)),
            None => self.begin_probation(now, rules, subject, Some(evidence)),
        }
    }
}

const MAX_ECHOES: u8 = 3;
