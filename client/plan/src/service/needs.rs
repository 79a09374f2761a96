//! Connects a service with the sets that it needs, and tells the other nodes which of their files work.

use holdfast_model::service::{Phase, Running, Service, Step};

use super::{Candidate, Tenure};
use crate::{
    set::{self, Activity, Digest, Failure, Findings, Set, Shared, StepBack, Suspects, Usage},
    time::Clock,
};

/// The sets of one service.
pub(crate) struct Needs<'a> {
    /// With their positions in the planner.
    sets: Vec<(usize, &'a mut Set)>,
}

impl<'a> Needs<'a> {
    pub(crate) fn new(all: &'a mut [Set], needs: &[usize]) -> Self {
        let all = all.iter_mut().enumerate();
        Self {
            sets: all.filter(|(index, _)| needs.contains(index)).collect(),
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Set> {
        self.sets.iter().map(|(_, set)| &**set)
    }

    pub(super) fn positions(&self, is_wanted: impl Fn(&Set) -> bool) -> Vec<usize> {
        let wanted = self.sets.iter().filter(|(_, set)| is_wanted(set));
        wanted.map(|(index, _)| *index).collect()
    }

    pub(super) fn are_prepared(&self, clock: &Clock) -> bool {
        self.iter().all(|set| set.is_prepared(clock))
    }

    pub(super) fn refused_set(&self) -> Option<String> {
        let refused = self.iter().find(|set| set.is_refused());
        refused.map(|set| set.rules().name.clone())
    }

    /// The installed files, by the positions of their sets.
    pub(super) fn files(&self) -> Vec<(usize, Option<Digest>)> {
        self.sets
            .iter()
            .map(|(index, set)| (*index, set.digest()))
            .collect()
    }

    pub(super) fn each(&mut self, act: impl Fn(&mut Set)) {
        self.sets.iter_mut().for_each(|(_, set)| act(set));
    }

    pub(super) fn want_stop_of(&self, service: usize, tenure: &Tenure) -> bool {
        let mut sets = self.sets.iter();
        sets.any(|(index, set)| set.wants_stop_of(service, tenure.started_with(*index)))
    }

    /// Whether the service has failed with other files than its next start would get, so that the failure says nothing.
    pub(super) fn have_moved_on(&self, failure: &Failure, tenure: &Tenure) -> bool {
        self.sets.iter().any(|(index, set)| {
            let needs_start = matches!(failure, Failure::Start(_)) || set.is_restarted_by_search();
            set.is_about_to_step() || (needs_start && tenure.started_with(*index) != set.digest())
        })
    }

    pub(super) fn suspects<'b>(&'b mut self, clock: &Clock, failure: &'b Failure) -> Suspects<'b> {
        let sets = self.sets.iter_mut().map(|(_, set)| &mut **set);
        Suspects::among(sets.collect(), clock, failure)
    }

    /// What the holder knows of a set, and the record lacks.
    pub(super) fn news(&self, service: &Service) -> Option<Step> {
        self.iter().find_map(|set| {
            let name = &set.rules().name;
            let findings = Findings::of(set);
            let known = shared(service, name);
            let limit = known.limit();
            let is_newer = |it: &set::Files| {
                it.since > limit || (it.are_of(limit) && it.templates != known.templates)
            };
            if let Some(proven) = findings.proven.filter(is_newer) {
                return Some(Step::Worked {
                    set: name.clone(),
                    revision: proven.since.max(limit),
                    templates: proven.templates.map(|digest| format!("{digest:016x}")),
                });
            }
            let is_other = |it: &set::Files| {
                !it.are_of(known.running) || findings.step_back != known.step_back
            };
            if let Some(files) = findings.running.filter(is_other)
                && files.revision >= limit
            {
                let running = Running {
                    revision: files.since.max(limit),
                    is_second_step: findings.step_back == StepBack::Second,
                };
                return Some(Step::Uses(name.clone(), running));
            }
            let rejected = findings.rejected.filter(|it| *it > known.rejected)?;
            Some(Step::Rejected(name.clone(), rejected))
        })
    }
}

/// What the services say about the set at this position.
pub(crate) fn usage_of(index: usize, set: &Set, services: &[Candidate]) -> Usage {
    let mut usage = Usage {
        is_known: true,
        ..Usage::default()
    };
    for service in services.iter().filter(|it| it.needs().contains(&index)) {
        let rules = &service.facts.rules;
        let activity = service.activity();
        usage.activity = usage.activity.max(Some(activity));
        if set.rules().service == Some(rules.index) {
            usage.restarted = Some(activity);
        }
        if let Some(tenure) = service.tenure() {
            usage.is_awaited |= tenure.awaits_files();
            usage.is_halted |= activity == Activity::Stopped || service.facts.is_paused();
            usage.has_earlier_start |=
                activity > Activity::Stopped && tenure.started_with(index) != set.digest();
            usage.fence = Some((rules.name.clone(), tenure.token()));
        }
        let Some(view) = &service.facts.view else {
            usage.is_known = false;
            continue;
        };
        let own = shared(&view.service, &set.rules().name);
        let is_elsewhere = view.service.active().is_some_and(|node| node != rules.node);
        usage.is_held_elsewhere |= is_elsewhere;
        usage.is_healthy_elsewhere |= is_elsewhere && view.service.state.phase == Phase::Running;
        if own.proven > 0 && activity == Activity::Spare {
            usage.proven_elsewhere =
                Some(own.proven.min(usage.proven_elsewhere.unwrap_or(u64::MAX)));
        }
        usage.shared = join(usage.shared, own);
    }
    usage
}

/// What the record of a service says about a set.
pub(super) fn shared(service: &Service, set: &str) -> Shared {
    let state = &service.state;
    let running = state.running.get(set);
    let templates = state.templates.get(set);
    let proven = state.worked.get(set).copied().unwrap_or(0);
    let is_second_step = running.is_some_and(|running| running.is_second_step);
    Shared {
        proven,
        is_proven_by_start: state.proven_by_start.contains(set),
        templates: templates.and_then(|digest| u64::from_str_radix(digest, 16).ok()),
        running: running.map_or(0, |running| running.revision).max(proven),
        step_back: if is_second_step {
            StepBack::Second
        } else {
            StepBack::First
        },
        rejected: state.rejected.get(set).copied().unwrap_or(0),
    }
}

/// Of several services, the one that is furthest behind says what is proven, and one that has gone back what to use.
fn join(one: Shared, other: Shared) -> Shared {
    let proof = if one.proven == 0 || (1..one.proven).contains(&other.proven) {
        other
    } else {
        one
    };
    let order = |it: &Shared| (it.has_gone_back(), it.running);
    let used = if order(&other) > order(&one) {
        other
    } else {
        one
    };
    Shared {
        proven: proof.proven,
        templates: proof.templates,
        is_proven_by_start: proof.is_proven_by_start,
        ..used
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_proof_counts_with_the_files_of_the_service_that_has_gone_back() {
        let behind = Shared {
            proven: 3,
            is_proven_by_start: true,
            templates: Some(1),
            running: 9,
            ..Shared::default()
        };
        let gone_back = Shared {
            proven: 5,
            running: 7,
            rejected: 9,
            ..Shared::default()
        };
        let both = Shared {
            running: 7,
            rejected: 9,
            ..behind
        };
        assert_eq!(
            [join(behind, gone_back), join(gone_back, behind)],
            [both; 2]
        );
    }
}
