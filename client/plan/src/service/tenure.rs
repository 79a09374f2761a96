//! The time for which this node holds a service: runs it, restarts it, and decides when it leaves.

use std::time::Duration;

use holdfast_model::service::{Event as Change, Release, Service, Step};

use super::{
    Effect, Event, Facts, Needs, Process, Rules, Stop,
    failures::{Failures, has_untried_node},
    phase::{Fault, Next, Phase, Start, judge, leave},
    preference::Preference,
    pulse::Pulse,
};
use crate::{
    Time,
    set::{Activity, Digest, Failure, Set},
    time::Clock,
};

pub(super) struct Tenure {
    token: u64,
    since: Time,
    phase: Phase,
    /// The last report of the guard, and when it came.
    process: Option<(Process, Time)>,
    pulse: Pulse,
    /// The files of the last start, by the positions of their sets.
    started_with: Vec<(usize, Option<Digest>)>,
    failures: Failures,
    /// Whether it has been healthy in this tenure.
    has_arrived: bool,
    preference: Preference,
    /// When it has last asked for a change of the record that depends on the record.
    wrote_at: Option<Time>,
}

impl Tenure {
    pub(super) fn begin(now: Time, rules: &Rules, token: u64) -> Self {
        Self {
            token,
            since: now,
            phase: Phase::Preparing,
            process: None,
            pulse: Pulse::default(),
            started_with: Vec::new(),
            failures: Failures::new(rules.restarts),
            has_arrived: false,
            preference: Preference::default(),
            wrote_at: None,
        }
    }

    pub(super) fn adopt(now: Time, rules: &Rules, token: u64) -> Self {
        let mut this = Self::begin(now, rules, token);
        this.phase = this.starting(now, Start::Adopted);
        this
    }

    pub(super) fn token(&self) -> u64 {
        self.token
    }

    pub(super) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    pub(super) fn is_serving(&self) -> bool {
        matches!(self.phase, Phase::Running(_)) && !self.pulse.is_failing()
    }

    /// Whether an agent that ends now would leave the service stopped for no reason.
    pub(super) fn is_restarting(&self) -> bool {
        matches!(
            self.phase,
            Phase::Preparing | Phase::Stopping(Next::Restart)
        )
    }

    pub(super) fn awaits_files(&self) -> bool {
        matches!(self.phase, Phase::Preparing | Phase::Leaving(..))
    }

    pub(super) fn started_with(&self, set: usize) -> Option<Digest> {
        self.started_with.iter().find(|(index, _)| *index == set)?.1
    }

    pub(super) fn activity(&self) -> Activity {
        self.phase.activity(self.pulse.is_confirmed())
    }

    pub(super) fn handle(&mut self, now: Time, event: Event) {
        match (event, &self.phase) {
            (Event::Process(process), _) => self.process = Some((process, now)),
            (Event::Checked(number, observation), _) => self.pulse.note(now, number, observation),
            (Event::Stopped, Phase::Stopping(next)) => self.phase = Phase::Stopped(next.clone()),
            (Event::Released, Phase::Releasing) => self.phase = Phase::Over,
            _ => {}
        }
    }

    pub(super) fn expect_ports(&mut self, facts: &Facts, needs: &Needs<'_>) {
        let is_on_trial = needs.iter().any(Set::is_on_trial);
        self.pulse.expect_ports(facts, is_on_trial);
    }

    pub(super) fn lacks_ports(&self) -> bool {
        self.pulse.lacks_ports && matches!(self.phase, Phase::Running(_))
    }

    pub(super) fn advance(
        &mut self,
        clock: &Clock,
        facts: &mut Facts,
        needs: &mut Needs<'_>,
        effects: &mut Vec<Effect>,
    ) {
        while let Some(next) = self.next_phase(clock, facts, needs, effects) {
            self.phase = next;
            // The sets have to learn of a stop first.
            if matches!(self.phase, Phase::Preparing | Phase::Leaving(..)) {
                break;
            }
        }
    }

    fn next_phase(
        &mut self,
        clock: &Clock,
        facts: &mut Facts,
        needs: &mut Needs<'_>,
        effects: &mut Vec<Effect>,
    ) -> Option<Phase> {
        let has_guard = self.activity() > Activity::Stopped;
        if has_guard
            && !matches!(self.phase, Phase::Stopping(_))
            && let Some((stop, next)) = self.reason_to_stop(clock, facts, needs, effects)
        {
            effects.push(Effect::Stop(stop));
            return Some(Phase::Stopping(next));
        }
        if matches!(self.phase, Phase::Preparing | Phase::Waiting { .. })
            && let Some((_, release)) = self.departure(clock, facts, effects)
        {
            return Some(leave(clock, needs, release));
        }
        match &self.phase {
            Phase::Preparing => facts
                .lease
                .filter(|_| needs.are_prepared(clock))
                .map(|lease| {
                    needs.each(|set| set.note_start(clock.now, facts.rules.index));
                    self.started_with = needs.files();
                    self.process = None;
                    effects.push(Effect::Start {
                        lease,
                        token: self.token,
                    });
                    self.starting(clock.now, Start::Launched)
                }),
            &Phase::Starting(since, start) => {
                self.start(clock, facts, needs, since, start, effects)
            }
            &Phase::Running(stable_at) => self.run(clock, facts, needs, stable_at, effects),
            Phase::Judging(fault, since) => {
                // Without a quorum, the last known record counts.
                let is_known = facts.view_since(*since).is_some()
                    || clock.has_reached(*since + facts.rules.lease / 2);
                let fault = is_known.then(|| fault.clone())?;
                if facts.is_paused() {
                    effects.push(self.record(Step::Failing(fault.why)));
                    self.pulse.restart();
                    return Some(Phase::Paused);
                }
                effects.push(Effect::Stop(Stop::Failed));
                Some(Phase::Stopping(Next::Recover(fault)))
            }
            Phase::Paused => self.pause(clock, facts, effects),
            Phase::Stopped(next) => {
                let next = next.clone();
                needs.each(|set| set.note_stop(clock.now));
                Some(match next {
                    Next::Leave(release) => leave(clock, needs, release),
                    _ if facts.is_shutting_down => leave(clock, needs, Release::Shutdown),
                    Next::Restart => Phase::Preparing,
                    Next::Recover(fault) => self.recover(clock, facts, needs, fault, effects),
                })
            }
            Phase::Waiting { why, since, until } => {
                if facts
                    .view_since(*since)
                    .is_some_and(|view| self.failures.send_away(&view.service, self.has_arrived))
                {
                    return Some(leave(clock, needs, Release::Failure(why.clone())));
                }
                let is_due = clock.has_reached(*until) || needs.files() != self.started_with;
                (is_due && !facts.is_paused()).then_some(Phase::Preparing)
            }
            Phase::Leaving(release, until) => {
                let is_done = needs.are_prepared(clock) || clock.has_reached(*until);
                is_done.then(|| {
                    effects.push(self.record(Step::Released(release.clone())));
                    Phase::Releasing
                })
            }
            Phase::Releasing => facts.lease.is_none().then_some(Phase::Over),
            Phase::Stopping(_) | Phase::Over => None,
        }
    }

    fn starting(&mut self, now: Time, start: Start) -> Phase {
        self.pulse.restart();
        Phase::Starting(now, start)
    }

    /// Waits until the service is healthy.
    fn start(
        &mut self,
        clock: &Clock,
        facts: &mut Facts,
        needs: &Needs<'_>,
        since: Time,
        start: Start,
        effects: &mut Vec<Effect>,
    ) -> Option<Phase> {
        let as_failure: fn(String) -> Failure = match start {
            Start::Launched | Start::Resumed => Failure::Start,
            Start::Adopted => Failure::End,
        };
        if let Some(fault) = self.ending(as_failure) {
            return Some(judge(clock, fault, effects));
        }
        let waited = clock.now.since(since);
        if self.pulse.is_passing() {
            if start == Start::Launched {
                facts.start_time = Some(waited);
            }
            return Some(self.arrive(clock, facts, effects));
        }
        // Another node may do better. That says nothing about the files, so a recent change gets the whole time.
        let has_run_here = self.has_arrived || start == Start::Adopted;
        let has_heir = facts
            .view
            .as_ref()
            .is_some_and(|view| view.service.heir().is_some());
        let is_hurried = has_run_here
            && has_heir
            && start != Start::Resumed
            && !needs
                .iter()
                .any(|set| set.can_undo_change() || set.is_testing());
        let is_overdue = clock.has_reached(since + facts.rules.start_timeout());
        if is_overdue
            || (is_hurried
                && clock.has_reached(since + facts.rules.restart_timeout(facts.start_time)))
        {
            let why = format!(
                "it has not become healthy within {waited:.0?}: {}",
                self.pulse.last_error()
            );
            let fault = Fault {
                is_timeout: true,
                ..Fault::new(why, is_overdue.then_some(as_failure))
            };
            return Some(judge(clock, fault, effects));
        }
        let pause = (waited / 4).max(MIN_START_INTERVAL);
        self.check_when_running(clock, facts, start == Start::Adopted, pause, effects);
        None
    }

    fn arrive(&mut self, clock: &Clock, facts: &Facts, effects: &mut Vec<Effect>) -> Phase {
        effects.push(self.record(Step::Running(facts.start_time)));
        if !std::mem::replace(&mut self.has_arrived, true) {
            effects.push(Effect::RunHook);
        }
        self.preference = Preference::default();
        Phase::Running(Some(clock.now + STABLE_TIME))
    }

    /// While the service is healthy: checks it, forgets failures, shares what works, and moves it back to a preferred node.
    fn run(
        &mut self,
        clock: &Clock,
        facts: &Facts,
        needs: &Needs<'_>,
        stable_at: Option<Time>,
        effects: &mut Vec<Effect>,
    ) -> Option<Phase> {
        self.pulse
            .note_hooks(clock.now, needs.iter().any(Set::is_loading));
        let illness = || {
            Some(Fault::new(
                self.pulse.failure(clock, facts)?.to_owned(),
                Some(Failure::Illness),
            ))
        };
        if let Some(fault) = self.ending(Failure::End).or_else(illness) {
            return Some(judge(clock, fault, effects));
        }
        effects.extend(
            self.pulse
                .poll(clock, facts.rules.health_interval)
                .map(Effect::Check),
        );
        if stable_at.is_some_and(|time| clock.has_reached(time)) {
            self.failures.forget();
            // A preferred node that keeps failing would otherwise get the service again and again.
            if facts.rules.move_back.is_none() {
                effects.push(self.record(Step::Stable));
            }
            return Some(Phase::Running(None));
        }
        let service = self.unanswered(facts)?;
        let is_testing = needs.iter().any(Set::is_testing);
        let ports = (!is_testing).then(|| self.pulse.compare_ports(&service.state.ports));
        let news = ports
            .flatten()
            .map(Step::Listens)
            .or_else(|| needs.news(service))
            .map(|step| Change::Holder(self.token, step));
        if let Some(change) =
            news.or_else(|| self.preference.move_back(clock, &facts.rules, service))
        {
            self.wrote_at = Some(clock.now);
            effects.push(Effect::Record(change));
        }
        None
    }

    fn pause(&mut self, clock: &Clock, facts: &Facts, effects: &mut Vec<Effect>) -> Option<Phase> {
        let runs = matches!(self.process, Some((Process::Running, _)));
        if runs && self.pulse.is_passing() {
            return Some(self.arrive(clock, facts, effects));
        }
        if facts.is_paused() {
            self.check_when_running(clock, facts, false, facts.rules.health_interval, effects);
            return None;
        }
        if runs {
            return Some(self.starting(clock.now, Start::Resumed));
        }
        effects.push(Effect::Stop(Stop::Planned));
        Some(Phase::Stopping(Next::Restart))
    }

    /// After a failure: starts with other files, starts again, or waits for a node that can take over.
    fn recover(
        &mut self,
        clock: &Clock,
        facts: &Facts,
        needs: &mut Needs<'_>,
        fault: Fault,
        effects: &mut Vec<Effect>,
    ) -> Phase {
        let Fault {
            why,
            failure,
            is_timeout,
        } = fault;
        effects.push(Effect::Log(why.clone()));
        let mut is_final = is_timeout;
        if let Some(failure) = failure.filter(|_| !facts.is_paused()) {
            if needs.have_moved_on(&failure, self) {
                return Phase::Preparing;
            }
            // A move comes before a search, because the fault may be that of this machine.
            let can_move = facts
                .view
                .as_ref()
                .is_some_and(|it| has_untried_node(&it.service));
            let suspects = needs.suspects(clock, &failure);
            if can_move && !suspects.any(Set::is_testing) {
                is_final |= suspects.any(Set::can_undo_change);
            } else if suspects.search(clock.now) {
                effects.push(self.record(Step::Failing(why)));
                return Phase::Preparing;
            }
        }
        self.failures.note(is_final);
        // The record was read when the service failed.
        let view = facts
            .view
            .as_ref()
            .filter(|view| clock.now.since(view.asked_at) < facts.rules.lease);
        if view.is_some_and(|view| self.failures.send_away(&view.service, self.has_arrived)) {
            return leave(clock, needs, Release::Failure(why));
        }
        effects.push(self.record(if self.failures.are_too_many() {
            Step::GivingUp(why.clone())
        } else {
            Step::Failing(why.clone())
        }));

        Phase::Waiting {
            why,
            since: clock.now,
            until: clock.now + self.failures.pause(),
        }
    }

    /// Why the guard is to end, whatever the health of the service.
    fn reason_to_stop(
        &mut self,
        clock: &Clock,
        facts: &Facts,
        needs: &Needs<'_>,
        effects: &mut Vec<Effect>,
    ) -> Option<(Stop, Next)> {
        match self.process.as_ref().map(|(process, _)| process) {
            Some(Process::Expired) => return Some((Stop::Planned, Next::Leave(Release::Deadline))),
            Some(Process::Dismissed) => return Some((Stop::Planned, Next::Leave(Release::Move))),
            Some(Process::Unguarded(why)) => {
                return Some((Stop::Failed, Next::Recover(Fault::new(why.clone(), None))));
            }
            _ => {}
        }
        if let Some((stop, release)) = self.departure(clock, facts, effects) {
            return Some((stop, Next::Leave(release)));
        }
        let is_wanted = needs.want_stop_of(facts.rules.index, self);
        let has_failed = matches!(self.phase, Phase::Judging(..));
        (is_wanted && !has_failed).then_some((Stop::Planned, Next::Restart))
    }

    /// Why the service must leave this node.
    fn departure(
        &mut self,
        clock: &Clock,
        facts: &Facts,
        effects: &mut Vec<Effect>,
    ) -> Option<(Stop, Release)> {
        let service = facts.view_since(self.since).map(|view| &view.service);
        let is_replaced = |it: &Service| it.holder.as_ref().is_none_or(|it| it.token != self.token);
        if facts.lease.is_none() || service.is_some_and(|it| is_replaced(it)) {
            return Some((Stop::Lost, Release::Deadline));
        }
        if facts.is_shutting_down {
            return Some((Stop::Planned, Release::Shutdown));
        }
        let service = service?;
        if service.state.is_stopped {
            return Some((Stop::Planned, Release::Stop));
        }
        let moving = service
            .state
            .moving
            .as_ref()
            .filter(|it| it.to != facts.rules.node)?;
        if service.obstacle_to(moving).is_none() {
            return Some((Stop::Planned, Release::Move));
        }
        if self.unanswered(facts).is_some() {
            self.wrote_at = Some(clock.now);
            effects.push(self.record(Step::Staying));
        }
        None
    }

    /// The record, unless this node has answered it already.
    fn unanswered<'a>(&self, facts: &'a Facts) -> Option<&'a Service> {
        let view = facts.view_since(self.since)?;
        self.wrote_at
            .is_none_or(|at| view.asked_at > at)
            .then_some(&view.service)
    }

    /// The fault, if the process of the service has ended.
    fn ending(&self, as_failure: fn(String) -> Failure) -> Option<Fault> {
        let reported = &self.process.as_ref()?.0;
        Fault::of_process(self.pulse.ending().unwrap_or(reported), as_failure)
    }

    /// Without a health check, a service must have run for a moment.
    fn check_when_running(
        &mut self,
        clock: &Clock,
        facts: &Facts,
        is_adopted: bool,
        pause: Duration,
        effects: &mut Vec<Effect>,
    ) {
        let Some((Process::Running, since)) = self.process else {
            return;
        };
        if facts.rules.has_health_check || is_adopted || clock.has_reached(since + MIN_RUNNING_TIME)
        {
            effects.extend(self.pulse.poll(clock, pause).map(Effect::Check));
        }
    }

    fn record(&self, step: Step) -> Effect {
        Effect::Record(Change::Holder(self.token, step))
    }
}

const MIN_RUNNING_TIME: Duration = Duration::from_secs(1);
const MIN_START_INTERVAL: Duration = Duration::from_millis(50);
/// After this time without a failure, earlier ones no longer count.
const STABLE_TIME: Duration = Duration::from_secs(10 * 60);
