//! Follows the unit and the health check of a set.

use std::{mem::discriminant, time::Duration};

use super::{Failure, Rules, UnitKind};
use crate::{Time, time::Clock};

/// The result of [`Effect::Observe`](super::Effect::Observe).
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// `None` without a unit, or if its state is unknown.
    pub unit: Option<Unit>,
    /// `None` without a health check.
    pub health: Option<Result<(), String>>,
}

/// The state of a unit. `run` differs after each start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unit {
    /// It starts or stops, or has run for less than a second.
    Changing,
    /// The unit is running.
    Running {
        /// Names this start.
        run: u64,
        /// Whether no file of the set has changed since that start.
        has_read_files: bool,
    },
    /// It has ended by itself.
    Ended {
        /// Names its last start.
        run: u64,
        /// How it has ended, for the operator.
        why: String,
    },
    /// Someone has stopped it.
    Stopped,
}

/// Whether the service of a set works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// No check has ended since it got its files, or it is still starting.
    Unchecked,
    /// The last check has passed.
    Healthy,
    /// The last check has failed.
    Unhealthy(String),
    /// Like `Unchecked`, and the last check with the files before has failed.
    WasUnhealthy(String),
}

pub(super) struct Monitor {
    health: Health,
    /// Since when the checks fail.
    ill_since: Option<Time>,
    unit: Option<Unit>,
    /// The last start of the unit after which it was healthy.
    healthy_run: Option<u64>,
    /// While the service may be starting: until when that excuses it.
    excused_until: Option<Time>,
    alarm: Alarm,
    poll: Poll,
}

/// Each end or illness is reported once.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Alarm {
    Armed,
    Reported,
    /// A later observation has found the same failure, so nothing else has restarted the service.
    Lasting,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Poll {
    At(Time),
    Running,
    /// It began before the service got its present files.
    Outdated,
}

impl Monitor {
    pub(super) fn new() -> Self {
        Self {
            health: Health::Unchecked,
            ill_since: None,
            unit: None,
            healthy_run: None,
            excused_until: None,
            alarm: Alarm::Armed,
            poll: Poll::At(Time::default()),
        }
    }

    /// Returns whether to observe now.
    pub(super) fn poll(&mut self, clock: &Clock) -> bool {
        let is_due = matches!(self.poll, Poll::At(time) if clock.has_reached(time));
        if is_due {
            self.poll = Poll::Running;
        }
        is_due
    }

    /// The service gets other files, so that earlier checks no longer count.
    pub(super) fn reset(&mut self, now: Time, rules: &Rules) {
        self.health = self.health.clone().outdated();
        self.ill_since = None;
        self.excused_until = None;
        self.alarm = Alarm::Armed;
        let delay = match rules.unit {
            Some(UnitKind::Clustered) => Duration::ZERO,
            Some(UnitKind::Local) => UNIT_INTERVAL,
            None => FIRST_CHECK_DELAY,
        };
        self.observe_anew(now + delay);
    }

    /// The service has just been started, or may have been. Until its `start_timeout`, failed checks say nothing.
    pub(super) fn excuse(&mut self, now: Time, rules: &Rules) {
        self.excused_until = Some(now + rules.start_timeout);
        self.unit
            .take_if(|unit| !matches!(unit, Unit::Running { .. }));
    }

    /// Returns whether the unit has started anew with the installed files.
    pub(super) fn observe(
        &mut self,
        now: Time,
        rules: &Rules,
        is_on_probation: bool,
        observation: Observation,
    ) -> bool {
        if self.poll == Poll::Outdated {
            self.poll = Poll::At(now);
            return false;
        }
        let Observation { unit, health } = observation;
        let is_new_run = unit.as_ref().and_then(Unit::run).is_some_and(|run| {
            self.unit.as_ref().and_then(Unit::run) != Some(run) && self.healthy_run != Some(run)
        });
        let begins_to_change = unit == Some(Unit::Changing) && self.unit != unit;
        if (is_new_run || begins_to_change) && self.ill_since.is_none() {
            self.excuse(now, rules);
        }
        let result = match &unit {
            Some(Unit::Ended { why, .. }) => Err(why.clone()),
            Some(Unit::Stopped) => Err("the service is stopped".to_owned()),
            Some(Unit::Changing) => Err("the service starts or stops".to_owned()),
            Some(Unit::Running { .. }) | None => health.unwrap_or(Ok(())),
        };
        let state = |unit: &Unit| (discriminant(unit), unit.run());
        let is_same = result.is_err() && unit.as_ref().map(state) == self.unit.as_ref().map(state);
        self.alarm = match self.alarm {
            Alarm::Reported | Alarm::Lasting if is_same => Alarm::Lasting,
            _ => Alarm::Armed,
        };
        self.unit = unit;
        self.judge(now, result);
        self.poll = Poll::At(now + self.interval(rules, is_on_probation));
        is_new_run
            && matches!(
                self.unit,
                Some(Unit::Running {
                    has_read_files: true,
                    ..
                })
            )
    }

    pub(super) fn health(&self) -> &Health {
        &self.health
    }

    /// Whether the last observation began after the service got its files.
    pub(super) fn is_current(&self) -> bool {
        self.health == Health::Healthy || self.ill_since.is_some()
    }

    pub(super) fn is_ill(&self) -> bool {
        matches!(self.health, Health::Unhealthy(_) | Health::WasUnhealthy(_))
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.unit, Some(Unit::Ended { .. }))
    }

    /// Whether the unit is known not to run.
    pub(super) fn is_down(&self) -> bool {
        self.has_ended() || self.is_stopped()
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.unit == Some(Unit::Stopped)
    }

    /// Like [`Self::is_ill`], but also while a start excuses the failed checks.
    pub(super) fn is_failing(&self) -> bool {
        self.is_ill() || self.ill_since.is_some()
    }

    /// Whether the unit was last seen in a run in which no check has passed.
    pub(super) fn awaits_health(&self) -> bool {
        matches!(self.unit, Some(Unit::Running { run, .. }) if self.healthy_run != Some(run))
    }

    pub(super) fn unit(&self) -> Option<Unit> {
        self.unit.clone()
    }

    /// This set or another has reported a failure of the unit in this state.
    pub(super) fn note_report(&mut self, now: Time, unit: Option<Unit>) {
        (self.alarm, self.unit) = (Alarm::Reported, unit);
        self.observe_anew(now);
    }

    /// When a reported failure began, if it lasts.
    pub(super) fn lasting_since(&self) -> Option<Time> {
        self.ill_since.filter(|_| self.alarm == Alarm::Lasting)
    }

    /// A failure that is not reported yet. Each search that timed out doubles the time for ill health, so that a slow service starts in the end.
    pub(super) fn failure(&self, clock: &Clock, rules: &Rules, timeouts: u32) -> Option<Failure> {
        let (Health::Unhealthy(why), Some(since), Alarm::Armed) =
            (&self.health, self.ill_since, self.alarm)
        else {
            return None;
        };
        let failed = || format!("the service failed: {why}");
        let limit = rules.start_timeout * 2_u32.pow(timeouts.min(MAX_DOUBLINGS));
        match &self.unit {
            Some(Unit::Stopped) => None,
            Some(Unit::Ended { run, .. }) if self.healthy_run == Some(*run) => {
                Some(Failure::End(failed()))
            }
            Some(Unit::Ended { .. }) => Some(Failure::Start(failed())),
            _ if !clock.has_reached(since + limit) => None,
            Some(Unit::Running { run, .. }) if self.healthy_run != Some(*run) => {
                Some(Failure::Start(failed()))
            }
            _ => Some(Failure::Illness(format!(
                "the service was unhealthy: {why}"
            ))),
        }
    }

    fn observe_anew(&mut self, latest: Time) {
        self.poll = match self.poll {
            Poll::At(time) => Poll::At(time.min(latest)),
            Poll::Running | Poll::Outdated => Poll::Outdated,
        };
    }

    fn judge(&mut self, now: Time, result: Result<(), String>) {
        let Err(why) = result else {
            self.health = Health::Healthy;
            self.ill_since = None;
            self.excused_until = None;
            self.healthy_run = self.unit.as_ref().and_then(Unit::run);
            return;
        };
        // The time for ill health does not run while someone keeps the service stopped.
        if self.is_stopped() || self.ill_since.is_none() {
            self.ill_since = Some(now);
        }
        let is_down = self.is_down();
        self.excused_until.take_if(|until| is_down || *until <= now);
        if self.excused_until.is_none() {
            self.health = Health::Unhealthy(why);
        } else if self.health == Health::Healthy {
            self.health = Health::Unchecked;
        }
    }

    fn interval(&self, rules: &Rules, is_on_probation: bool) -> Duration {
        let of_unit = match rules.unit {
            Some(UnitKind::Clustered) => Some(CLUSTERED_INTERVAL),
            Some(UnitKind::Local) if is_on_probation && !self.is_stopped() => Some(UNIT_INTERVAL),
            Some(UnitKind::Local) | None => None,
        };
        let while_starting = self.excused_until.map(|_| START_INTERVAL);
        let intervals = [rules.health_interval, of_unit, while_starting];
        let shortest = intervals.into_iter().flatten().min();
        shortest.unwrap_or(rules.inspect)
    }
}

impl Health {
    /// What is known after the service has got other files.
    pub(super) fn outdated(self) -> Self {
        match self {
            Self::Unhealthy(why) | Self::WasUnhealthy(why) => Self::WasUnhealthy(why),
            Self::Healthy | Self::Unchecked => Self::Unchecked,
        }
    }
}

impl Unit {
    fn run(&self) -> Option<u64> {
        match self {
            Self::Running { run, .. } | Self::Ended { run, .. } => Some(*run),
            Self::Changing | Self::Stopped => None,
        }
    }
}

/// A rollout need not wait for a long interval. A service that a hook has just restarted would fail an immediate check.
const FIRST_CHECK_DELAY: Duration = Duration::from_secs(10);
const UNIT_INTERVAL: Duration = Duration::from_secs(2);
const CLUSTERED_INTERVAL: Duration = Duration::from_secs(1);
const START_INTERVAL: Duration = Duration::from_millis(500);
const MAX_DOUBLINGS: u32 = 4;
