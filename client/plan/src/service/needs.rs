//! Connects a service with the sets that it needs, and tells the other nodes which of their files work.

use holdfast_model::service::{Running, Service, Step};

use super::Candidate;
use crate::{
    Time,
    set::{self, Activity, Digest, Failure, Findings, Set, Shared, Usage, recovery},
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

    /// Returns the files with which the service starts, by the positions of their sets.
    pub(super) fn note_start(&mut self, now: Time, service: usize) -> Vec<(usize, Option<Digest>)> {
        self.each(|set| set.note_start(now, service));
        self.sets
            .iter()
            .map(|(index, set)| (*index, set.digest()))
            .collect()
    }

    pub(super) fn set_edits_aside(&mut self) {
        self.each(Set::set_edits_aside);
    }

    pub(super) fn each(&mut self, act: impl Fn(&mut Set)) {
        self.sets.iter_mut().for_each(|(_, set)| act(set));
    }

    /// Returns whether the next start gets other files.
    pub(super) fn recover(
        &mut self,
        clock: &Clock,
        failure: &Failure,
        started_with: &[(usize, Option<Digest>)],
    ) -> bool {
        let mut has_other_files = false;
        let mut suspects = Vec::new();
        for (index, set) in &mut self.sets {
            // Another service that shares the set may have made it go back during this start.
            let has_missed = matches!(failure, Failure::Start(_))
                && !started_with.contains(&(*index, set.digest()));
            has_other_files |= recovery::has_other_files_for(set, failure, has_missed);
            if !has_missed && recovery::is_suspect(set, clock, failure) {
                suspects.push(&mut **set);
            }
        }
        has_other_files || recovery::recover(clock.now, &mut suspects, failure)
    }

    /// All sets have gone back together. When one is corrected, the others are tried again. Returns whether one was.
    pub(super) fn follow_corrections(&mut self, seen: &mut Vec<u64>) -> bool {
        let is_same = self.iter().map(Set::corrections).eq(seen.iter().copied());
        if is_same {
            return false;
        }
        let earlier = std::mem::replace(seen, self.iter().map(Set::corrections).collect());
        let unchanged = self.sets.iter_mut().zip(&earlier);
        for ((_, set), _) in unchanged.filter(|((_, set), count)| set.corrections() == **count) {
            set.retry_rejected();
        }
        !earlier.is_empty()
    }

    /// What the holder knows of a set, and the record lacks.
    pub(super) fn news(&self, clock: &Clock, service: &Service) -> Option<Step> {
        self.iter().find_map(|set| {
            let name = &set.rules().name;
            let findings = Findings::of(set, clock);
            let known = shared(service, name);
            let is_newer = |it: &set::Files| {
                it.since > known.proven
                    || (it.are_of(known.proven) && it.templates != known.templates)
            };
            if let Some(proven) = findings.proven.filter(is_newer) {
                return Some(Step::Worked {
                    set: name.clone(),
                    revision: proven.since.max(known.proven),
                    templates: proven.templates.map(|digest| format!("{digest:016x}")),
                });
            }
            let is_other = |(files, is_second_step): &(set::Files, bool)| {
                !files.are_of(known.running.max(known.proven))
                    || *is_second_step != known.is_second_step
            };
            if let Some((files, is_second_step)) = findings.running.filter(is_other)
                && files.revision >= known.proven
            {
                let revision = files.since.max(known.proven);
                return Some(Step::Uses(
                    name.clone(),
                    Running {
                        revision,
                        is_second_step,
                    },
                ));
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
            usage.has_earlier_start |=
                activity > Activity::Stopped && tenure.started_with(index) != set.digest();
            usage.fence = Some((rules.name.clone(), tenure.token()));
        }
        let Some(view) = &service.facts.view else {
            usage.is_known = false;
            continue;
        };
        let own = shared(&view.service, &set.rules().name);
        usage.is_held_elsewhere |= view.service.active().is_some_and(|node| node != rules.node);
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
    Shared {
        proven: state.worked.get(set).copied().unwrap_or(0),
        templates: templates.and_then(|digest| u64::from_str_radix(digest, 16).ok()),
        running: running.map_or(0, |running| running.revision),
        is_second_step: running.is_some_and(|running| running.is_second_step),
        rejected: state.rejected.get(set).copied().unwrap_or(0),
    }
}

/// Of several services, the one that is furthest behind says what is proven, and one that has gone back what to use.
fn join(one: Shared, other: Shared) -> Shared {
    let has_gone_back = |it: &Shared| it.rejected > it.running.max(it.proven);
    let proof = if one.proven == 0 || (1..one.proven).contains(&other.proven) {
        other
    } else {
        one
    };
    let order = |it: &Shared| (has_gone_back(it), it.running.max(it.proven));
    let used = if order(&other) > order(&one) {
        other
    } else {
        one
    };
    Shared {
        proven: proof.proven,
        templates: proof.templates,
        running: if used.proven > proof.proven {
            used.running.max(used.proven)
        } else {
            used.running
        },
        ..used
    }
}
