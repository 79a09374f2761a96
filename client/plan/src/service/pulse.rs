//! The health checks of a service under its guard.

use std::{collections::BTreeSet, time::Duration};

use holdfast_model::service::Port;

use super::{Facts, Observation, Process};
use crate::{Time, time::Clock};

#[derive(Default)]
pub(super) struct Pulse {
    /// The number of the latest check. The results of others no longer count.
    number: u64,
    /// When the last check has ended. `None` while one runs.
    ended_at: Option<Time>,
    last: Option<Observation>,
    /// Whether the check before it has found the same ports.
    are_ports_steady: bool,
    /// Whether a trial runs for a service that has served its addresses.
    is_port_on_trial: bool,
    /// Whether no port served them at the last comparison. That is not the fault of a later trial.
    pub(super) lacks_ports: bool,
    /// The failed checks since the last one that passed.
    failures: u32,
    has_passed: bool,
    excuse: Option<Excuse>,
}

/// The hook of a set may restart the service. That excuses failures until a check passes after the hook.
struct Excuse {
    since: Time,
    /// `None` while the hook runs. Otherwise when it has ended, and the number of the last check before.
    hook_end: Option<(Time, u64)>,
}

impl Pulse {
    /// Forgets all earlier checks.
    pub(super) fn restart(&mut self) {
        *self = Self {
            number: self.number + 1,
            ended_at: Some(Time::default()),
            is_port_on_trial: self.is_port_on_trial,
            lacks_ports: self.lacks_ports,
            ..Self::default()
        };
    }

    /// A trial fails if the service has served its addresses before, and no longer does on any port.
    pub(super) fn expect_ports(&mut self, facts: &Facts, is_on_trial: bool) {
        let view = facts.view.as_ref();
        let has_listened = view.is_some_and(|view| !view.service.state.ports.is_empty());
        self.is_port_on_trial = has_listened && is_on_trial;
    }

    /// The number of a check that is due, `pause` after the last.
    pub(super) fn poll(&mut self, clock: &Clock, pause: Duration) -> Option<u64> {
        let pause = match self.excuse {
            _ if self.failures > 0 => pause.min(RETRY_DELAY),
            Some(_) => pause.min(CONFIRMATION_DELAY),
            None => pause,
        };
        let is_first = !self.has_passed && self.failures == 0;
        self.ended_at
            .take_if(|ended_at| is_first || clock.has_reached(*ended_at + pause))?;
        self.number += 1;
        Some(self.number)
    }

    pub(super) fn note(&mut self, now: Time, number: u64, observation: Observation) {
        if number != self.number {
            return;
        }
        self.ended_at = Some(now);
        let earlier_ports = self.ports().cloned();
        let needs_port = self.is_port_on_trial && !self.lacks_ports;
        self.last = Some(observation);
        if needs_port && self.ports().is_some_and(BTreeSet::is_empty) {
            let why = "no port serves its address any more".to_owned();
            self.last = Some(Observation::Unhealthy(why));
        }
        self.are_ports_steady = self.ports() == earlier_ports.as_ref();
        if self.why().is_some() {
            self.failures += 1;
            return;
        }
        self.failures = 0;
        self.has_passed = true;
        match &mut self.excuse {
            Some(Excuse {
                hook_end: Some((_, last)),
                ..
            }) if number > *last => self.excuse = None,
            Some(excuse) => excuse.since = now,
            None => {}
        }
    }

    /// Further changes do not excuse a service that has failed since.
    pub(super) fn note_hooks(&mut self, now: Time, is_running: bool) {
        match &mut self.excuse {
            Some(excuse) if is_running => excuse.hook_end = None,
            Some(excuse) => drop(excuse.hook_end.get_or_insert((now, self.number))),
            None if is_running && self.failures == 0 => {
                self.excuse = Some(Excuse {
                    since: now,
                    hook_end: None,
                });
            }
            None => {}
        }
    }

    pub(super) fn is_passing(&self) -> bool {
        self.has_passed && self.failures == 0
    }

    pub(super) fn is_failing(&self) -> bool {
        self.failures >= MAX_FAILURES
    }

    /// Whether a check has passed since the last hook.
    pub(super) fn is_confirmed(&self) -> bool {
        self.is_passing() && self.excuse.is_none()
    }

    pub(super) fn last_error(&self) -> &str {
        self.why().unwrap_or("it has not started")
    }

    /// The end of the service, if only a check has noticed it.
    pub(super) fn ending(&self) -> Option<&Process> {
        match &self.last {
            Some(Observation::Ended(process)) => Some(process),
            _ => None,
        }
    }

    /// The ports to record in place of `known`. Those that come and go, as with FTP, would cause a write at each check.
    pub(super) fn compare_ports(&mut self, known: &BTreeSet<Port>) -> Option<BTreeSet<Port>> {
        let is_settled = self.is_confirmed() && (self.are_ports_steady || known.is_empty());
        let mut new = self
            .ports()
            .filter(|it| is_settled && *it != known)
            .cloned();
        // The record keeps the last ports, so that the next holder misses them, too.
        let are_gone = new.take_if(|it| it.is_empty()).is_some();
        // A service that has never had any port may use its addresses otherwise, as a router does.
        let listens_elsewhere = matches!(self.last, Some(Observation::ListensElsewhere));
        self.lacks_ports = are_gone || (listens_elsewhere && self.are_ports_steady);
        new
    }

    /// Why a service that was healthy has failed.
    pub(super) fn failure(&self, clock: &Clock, facts: &Facts) -> Option<&str> {
        let why = self.why().filter(|_| self.is_failing())?;
        let holds = |excuse: &Excuse| {
            let restart_timeout = facts.rules.restart_timeout(facts.start_time);
            let is_late = |(at, _): (Time, u64)| clock.has_reached(at + restart_timeout);
            let is_used_up = clock.has_reached(excuse.since + facts.rules.start_timeout());
            !is_used_up && !excuse.hook_end.is_some_and(is_late)
        };
        let is_disconnected = matches!(self.last, Some(Observation::Disconnected(_)));
        (is_disconnected || !self.excuse.as_ref().is_some_and(holds)).then_some(why)
    }

    fn ports(&self) -> Option<&BTreeSet<Port>> {
        match &self.last {
            Some(Observation::Healthy(ports)) => ports.as_ref(),
            Some(Observation::ListensElsewhere) => Some(&NO_PORTS),
            _ => None,
        }
    }

    fn why(&self) -> Option<&str> {
        match self.last.as_ref()? {
            Observation::Healthy(_) | Observation::ListensElsewhere => None,
            Observation::Unhealthy(why) | Observation::Disconnected(why) => Some(why),
            Observation::Ended(_) => Some("it has ended"),
        }
    }
}

static NO_PORTS: BTreeSet<Port> = BTreeSet::new();
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A rollout need not wait for a long interval.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(2);
/// So many failed checks in a row are a failure of the service.
const MAX_FAILURES: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_from_before_a_restart_does_not_count() {
        let (mut pulse, clock) = (Pulse::default(), Clock::new(Time::default()));
        let [earlier, later] = [(); 2].map(|()| {
            pulse.restart();
            pulse.poll(&clock, Duration::ZERO).unwrap()
        });
        assert_ne!(earlier, later);
        for number in [earlier, later] {
            pulse.note(clock.now, number, Observation::Healthy(None));
            assert_eq!(pulse.is_passing(), number == later);
        }
    }
}
