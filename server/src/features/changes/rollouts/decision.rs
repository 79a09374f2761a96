//! What happens next in a rollout. A pure function of the reports of the services.
//!
//! A report may be that of a process which has ended since. So before each step and before the end, every instance must report
//! again or become silent. One that has never answered, although others have, is left out after the rollout's waiting time.
//!
//! Silence and slowness count only for the time of the leader's [attendance](super::attendance).

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::{Report, State};
use holdfast_model::{
    app::AppName,
    reader::Uptake,
    report::ItemKind,
    rollout::{Rollout, RolloutState, SILENT_MS},
};
use holdfast_proto::{KeyRange, v1::FleetState};

use super::{overrides::Overrides, time};
use crate::features::fleet::readers;

/// The next step of the leader.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Wait,
    /// These instances use the new values from now on, which is the step of this number.
    Begin(usize, Vec<String>),
    /// Those of the present step work with them, so its waiting time begins.
    Working,
    /// One has to show that again, as after a reboot, so the time so far does not count.
    Interrupted,
    /// The waiting time is over, so all instances have to show that they still run.
    AskForReports,
    /// All instances use them.
    Finish,
    /// None uses them, for this reason.
    Revert(String),
}

/// The service instances under the prefix of a rollout, by name.
#[derive(Debug, Default)]
struct Instances {
    all: BTreeMap<String, Instance>,
    /// The number of new values that the keys of an instance's node or roles override.
    overridden: BTreeMap<String, usize>,
    /// Those on which a service with failover does not run now.
    standbys: BTreeSet<String>,
    /// Whether one has not reported since the rollout last wrote under the prefix, and is not silent yet.
    awaits_report: bool,
    /// For how long they have been able to load values and to report.
    attended_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Instance {
    /// It uses the latest values.
    Works,
    /// It does not use the latest values yet, for this reason if it says so.
    Pending(String),
    /// It uses them, but no health check that began after that has ended.
    Unchecked,
    /// It has a problem with them.
    Fails(String),
    /// It has not reported for some time, but an outage of the cluster may be the cause.
    Unheard,
    /// It has not reported for some time.
    Silent,
}

impl Instances {
    fn of(state: &State, rollout: &Rollout, now_ms: u64, attended_ms: u64) -> Self {
        let selected = KeyRange::prefix(rollout.instances_key());
        let selected_at = state.last_change(&selected);
        let written_at = |key: String| Some(state.get(key.as_bytes())?.meta.at);
        let began_at = rollout.staged_keys().filter_map(written_at).max();
        let asked_at = began_at.max(written_at(rollout.instances_key()));
        let reports = state.fleet().reports_on(rollout.prefix.as_bytes());
        let reports = Vec::from_iter(
            reports.filter(|(_, stored)| ItemKind::Rollouts.is_in(stored.report.items())),
        );
        let overrides = Overrides::of(state, rollout);
        let answer_ms = rollout.wait_ms.max(MIN_ANSWER_MS);
        let is_answer_due = began_at
            .is_some_and(|at| now_ms.saturating_sub(at.as_millis()).min(attended_ms) > answer_ms)
            && reports
                .iter()
                .any(|(_, stored)| Some(stored.received_at) >= began_at);
        let (mut awaits_report, mut standbys) = (false, BTreeSet::new());
        let (mut instances, mut overridden) = (BTreeMap::new(), BTreeMap::new());
        for (key, stored) in reports {
            if ItemKind::HookNotNeeded.is_in(stored.report.items()) {
                standbys.insert(key.instance.to_string());
            }
            let is_overdue = now_ms.saturating_sub(stored.received_at.as_millis()) > SILENT_MS;
            let is_absent = is_answer_due && Some(stored.received_at) < began_at;
            let instance = if is_overdue && attended_ms <= SILENT_MS {
                Instance::Unheard
            } else if is_overdue || is_absent {
                Instance::Silent
            } else {
                Instance::of(rollout, &stored.report, selected_at)
            };
            awaits_report |= match instance {
                Instance::Silent => false,
                Instance::Unheard => true,
                _ => Some(stored.received_at) < asked_at,
            };
            overridden.insert(key.instance.to_string(), overrides.count(&stored.report));
            let known = instances.entry(key.instance.to_string());
            known.or_insert(Instance::Silent).add(instance);
        }
        Self {
            all: instances,
            overridden,
            standbys,
            awaits_report,
            attended_ms,
        }
    }

    fn running(&self) -> impl Iterator<Item = &String> {
        let running = self.all.iter().filter(|(_, one)| **one != Instance::Silent);
        running.map(|(name, _)| name)
    }
}

impl Instance {
    /// An agent reports each of its sets of files. One that is silent beside others is no longer in its settings.
    fn add(&mut self, set: Self) {
        match (&*self, &set) {
            (_, Self::Silent) => {}
            (Self::Silent | Self::Works, _) | (_, Self::Fails(_)) => *self = set,
            _ => {}
        }
    }

    fn of(rollout: &Rollout, report: &Report, selected_at: u64) -> Self {
        let news = news(rollout);
        // Also the rejection of a later change is a problem that nobody can tell from one with the new values.
        let is_rejecting =
            report.state() == FleetState::Rejected && report.offered() >= selected_at;
        match readers::uptake(report, selected_at) {
            _ if is_rejecting => Self::Fails(format!("rejected {news}: {}", report.detail())),
            Uptake::Missing | Uptake::Rejected => Self::Pending(report.detail().to_owned()),
            Uptake::Failed(item) if is_of_app(rollout) => {
                Self::Fails(format!("failed with {news}: {}", item.result))
            }
            Uptake::Failed(item) => Self::Fails(format!("{}: {}", item.name, item.result)),
            Uptake::Unchecked => Self::Unchecked,
            Uptake::Loaded | Uptake::Healthy => Self::Works,
        }
    }
}

pub(super) fn decide(state: &State, rollout: &Rollout, now_ms: u64, attended_ms: u64) -> Decision {
    let Some(rollout) = time::since_jump(state, rollout, now_ms) else {
        return Decision::Wait;
    };
    let instances = Instances::of(state, &rollout, now_ms, attended_ms);
    next(&rollout, &instances, now_ms)
}

fn next(rollout: &Rollout, instances: &Instances, now_ms: u64) -> Decision {
    let waited_ms = now_ms
        .saturating_sub(rollout.step_began_ms)
        .min(instances.attended_ms);
    let mut is_pending = false;
    let news = news(rollout);
    for instance in &rollout.instances {
        // An app has one instance on each node.
        let name = match instance.split_once('/') {
            Some((node, _)) if is_of_app(rollout) => node,
            _ => instance,
        };
        match instances.all.get(instance) {
            Some(Instance::Works) => {}
            Some(Instance::Unheard) => is_pending = true,
            Some(Instance::Fails(why)) => return Decision::Revert(format!("{name} {why}")),
            // A command of `kvagent exec` leaves the fleet during a restart.
            Some(Instance::Pending(_)) | None
                if waited_ms <= rollout.wait_ms.max(MIN_PATIENCE_MS) =>
            {
                is_pending = true;
            }
            Some(Instance::Pending(why)) => {
                let separator = if why.is_empty() { "" } else { ": " };
                return Decision::Revert(format!("{name} does not use {news}{separator}{why}"));
            }
            Some(Instance::Unchecked)
                if waited_ms <= rollout.wait_ms.saturating_add(HEALTH_TIMEOUT_MS) =>
            {
                is_pending = true
            }
            Some(Instance::Unchecked) => {
                return Decision::Revert(format!("{name} has not checked its health with {news}"));
            }
            Some(Instance::Silent) | None => {
                return Decision::Revert(format!("{name} no longer reports"));
            }
        }
    }
    // Elsewhere, each change of another key would have the same effect.
    let is_unchecked = |name| instances.all.get(name) == Some(&Instance::Unchecked);
    if is_of_app(rollout)
        && rollout.working_since_ms > 0
        && rollout.instances.iter().any(is_unchecked)
    {
        return Decision::Interrupted;
    }
    let is_first = rollout.step == 0;
    if rollout.state != RolloutState::Running || is_pending {
        return Decision::Wait;
    }
    match rollout.working_since_ms {
        _ if is_first => {}
        0 => return Decision::Working,
        since_ms if now_ms.saturating_sub(since_ms) < rollout.wait_ms => return Decision::Wait,
        since_ms if rollout.step_began_ms <= since_ms => return Decision::AskForReports,
        _ => {}
    }
    if instances.awaits_report {
        return Decision::Wait;
    }
    let running = instances.running().count();
    if running == 0 && is_of_app(rollout) {
        return Decision::Revert("no node reports".to_owned());
    }
    if running == 0 {
        return Decision::Revert(format!(
            "no running service reports on {}, or none supports rollouts",
            rollout.prefix
        ));
    }
    // Steps that would add no instance are left out.
    let mut steps = rollout.steps.iter().enumerate().skip(rollout.step);
    let next_step = steps.find(|(_, step)| step.count(running) > rollout.instances.len());
    let Some((index, step)) = next_step else {
        return Decision::Finish;
    };
    let mut next = rollout.instances.clone();
    let mut others: Vec<_> = instances
        .running()
        .filter(|name| !next.contains(name))
        .collect();
    // Standbys, and those with another problem or with values of their own, tell less about the new values, so they come last.
    others.sort_by_key(|name| {
        (
            instances.standbys.contains(*name),
            matches!(instances.all.get(*name), Some(Instance::Fails(_))),
            instances.overridden.get(*name),
        )
    });
    let missing = step.count(running).saturating_sub(next.len());
    let added: Vec<String> = others.into_iter().take(missing).cloned().collect();
    next.extend(added);
    Decision::Begin(index + 1, next)
}

fn is_of_app(rollout: &Rollout) -> bool {
    rollout.prefix.starts_with(AppName::FOLDER)
}

/// What the instances try, for people.
fn news(rollout: &Rollout) -> &'static str {
    if is_of_app(rollout) {
        "the new files"
    } else {
        "the new values"
    }
}

/// Instances answer within a second or two.
const MIN_ANSWER_MS: u64 = 10_000;
/// For services that reveal secrets or run hooks before they report.
const MIN_PATIENCE_MS: u64 = 60_000;
/// Services choose the interval of their checks.
const HEALTH_TIMEOUT_MS: u64 = 15 * 60_000;

#[cfg(test)]
mod tests {
    use super::*;

    fn rollout(step: usize, instances: &[&str]) -> Rollout {
        let record = serde_json::json!({
            "prefix": "shop/",
            "steps": ["1", "50%", "100%"],
            "wait_ms": 1000,
            "state": "running",
            "step": step,
            "instances": instances,
            "step_began_ms": 11_000,
            "working_since_ms": 10_000,
            "keys": { "shop/a": 3 },
        });
        Rollout::from_json(&record.to_string()).unwrap()
    }

    fn instances(all: &[(&str, Instance)]) -> Instances {
        let all = all
            .iter()
            .map(|(name, one)| ((*name).to_owned(), one.clone()));
        Instances {
            all: all.collect(),
            attended_ms: u64::MAX,
            ..Instances::default()
        }
    }

    fn begin(step: usize, names: &[&str]) -> Decision {
        Decision::Begin(step, names.iter().map(|name| (*name).to_owned()).collect())
    }

    #[test]
    fn steps_include_more_instances_until_all_have_worked_for_long_enough() {
        let all = ["a", "b", "c", "d"].map(|name| (name, Instance::Works));
        let all = instances(&all);
        assert_eq!(next(&rollout(0, &[]), &all, 10_000), begin(1, &["a"]));
        assert_eq!(next(&rollout(1, &["a"]), &all, 10_999), Decision::Wait);
        assert_eq!(
            next(&rollout(1, &["a"]), &all, 11_000),
            begin(2, &["a", "b"])
        );
        assert_eq!(
            next(&rollout(2, &["a", "b"]), &all, 11_000),
            begin(3, &["a", "b", "c", "d"])
        );
        assert_eq!(
            next(&rollout(3, &["a", "b", "c", "d"]), &all, 11_000),
            Decision::Finish
        );
    }

    #[test]
    fn a_node_that_runs_the_service_is_selected_before_a_standby() {
        let mut two = instances(&[("a", Instance::Works), ("b", Instance::Works)]);
        two.standbys.insert("a".to_owned());
        assert_eq!(next(&rollout(0, &[]), &two, 10_000), begin(1, &["b"]));
    }

    #[test]
    fn steps_that_add_no_instance_are_left_out() {
        let two = instances(&[("a", Instance::Works), ("b", Instance::Works)]);
        assert_eq!(
            next(&rollout(1, &["a"]), &two, 11_000),
            begin(3, &["a", "b"])
        );
        let one = instances(&[("a", Instance::Works)]);
        assert_eq!(next(&rollout(1, &["a"]), &one, 11_000), Decision::Finish);
    }

    #[test]
    fn a_problem_of_a_selected_instance_reverts_also_while_paused() {
        let problems = [
            Instance::Fails("rejected the new values: port: expected u16".to_owned()),
            Instance::Silent,
        ];
        for problem in problems {
            let all = instances(&[("a", problem.clone()), ("b", Instance::Works)]);
            let mut affected = rollout(1, &["a"]);
            affected.state = RolloutState::Paused;
            let decision = next(&affected, &all, 10_001);
            assert!(
                matches!(&decision, Decision::Revert(why) if why.starts_with("a ")),
                "{decision:?}"
            );
            // Others have the previous values, so their problems have other causes.
            assert_eq!(next(&rollout(1, &["b"]), &all, 10_001), Decision::Wait);
        }
        let gone = instances(&[("b", Instance::Works)]);
        assert!(matches!(
            next(&rollout(1, &["a"]), &gone, 11_001 + MIN_PATIENCE_MS),
            Decision::Revert(_)
        ));
    }

    #[test]
    fn an_instance_has_a_minute_to_use_the_new_values() {
        let all = instances(&[
            ("a", Instance::Pending(String::new())),
            ("b", Instance::Works),
        ]);
        let waiting = rollout(1, &["a"]);
        assert_eq!(
            next(&waiting, &all, 11_000 + MIN_PATIENCE_MS),
            Decision::Wait
        );
        let late = next(&waiting, &all, 11_001 + MIN_PATIENCE_MS);
        assert!(matches!(late, Decision::Revert(_)));
    }

    #[test]
    fn an_outage_of_the_cluster_uses_up_no_time_of_an_instance() {
        let waiting = rollout(1, &["a"]);
        let much_later = 10 * HEALTH_TIMEOUT_MS;
        let (pending, unchecked) = (Instance::Pending(String::new()), Instance::Unchecked);
        for (late, limit_ms) in [
            (pending, MIN_PATIENCE_MS),
            (unchecked, 1000 + HEALTH_TIMEOUT_MS),
        ] {
            let mut all = instances(&[("a", late)]);
            all.attended_ms = limit_ms;
            assert_eq!(next(&waiting, &all, much_later), Decision::Wait);
            all.attended_ms += 1;
            assert!(matches!(
                next(&waiting, &all, much_later),
                Decision::Revert(_)
            ));
        }
    }

    #[test]
    fn the_waiting_time_begins_when_the_instances_have_checked_their_health() {
        let mut begun = rollout(1, &["a"]);
        begun.working_since_ms = 0;
        let unchecked = instances(&[("a", Instance::Unchecked)]);
        assert_eq!(next(&begun, &unchecked, 100_000), Decision::Wait);
        assert!(matches!(
            next(&begun, &unchecked, 20_000 + HEALTH_TIMEOUT_MS),
            Decision::Revert(_)
        ));
        let works = instances(&[("a", Instance::Works)]);
        assert_eq!(next(&begun, &works, 100_000), Decision::Working);
        begun.working_since_ms = 100_000;
        assert_eq!(next(&begun, &works, 100_999), Decision::Wait);
        assert_eq!(next(&begun, &works, 101_000), Decision::AskForReports);
        begun.step_began_ms = 101_000;
        assert_eq!(next(&begun, &works, 101_000), Decision::Finish);
    }

    #[test]
    fn the_trial_of_an_app_begins_again_after_its_node_was_off() {
        let mut trial = rollout(1, &["a"]);
        let returned = instances(&[("a", Instance::Unchecked)]);
        assert_eq!(next(&trial, &returned, 40_000), Decision::Wait);
        trial.prefix = "holdfast/apps/shop/".to_owned();
        assert_eq!(next(&trial, &returned, 40_000), Decision::Interrupted);
        trial.working_since_ms = 0;
        assert_eq!(next(&trial, &returned, 40_000), Decision::Wait);
    }

    #[test]
    fn no_instance_is_selected_while_a_report_is_outdated() {
        let mut all = instances(&[("a", Instance::Works), ("b", Instance::Works)]);
        all.awaits_report = true;
        assert_eq!(next(&rollout(0, &[]), &all, 11_000), Decision::Wait);
        assert_eq!(next(&rollout(1, &["a"]), &all, 11_000), Decision::Wait);
    }

    #[test]
    fn a_removed_set_does_not_make_its_agent_silent() {
        for [mut one, other] in [
            [Instance::Silent, Instance::Works],
            [Instance::Works, Instance::Silent],
        ] {
            one.add(other);
            assert_eq!(one, Instance::Works);
        }
    }

    #[test]
    fn a_rollout_without_services_ends_at_once() {
        let silent = instances(&[("a", Instance::Silent)]);
        for none in [instances(&[]), silent] {
            assert!(matches!(
                next(&rollout(0, &[]), &none, 10_000),
                Decision::Revert(_)
            ));
        }
    }
}
