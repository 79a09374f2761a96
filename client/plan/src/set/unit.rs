//! Acts on the failures that the sets observe themselves. The holder of a service with failover reports its own.

use std::time::Duration;

use super::{Failure, Search, Set, Suspects, Written};
use crate::time::Clock;

/// `sets` share one unit, and the one at `index` is the observer.
pub(crate) fn supervise(sets: &mut [Set], index: usize, clock: &Clock) {
    let is_disturbed = sets.len() > 1 && sets[index].usage.siblings.are_changing;
    let set = &mut sets[index];
    if is_disturbed {
        // The next start or reload is that of the other set, and only its result counts.
        set.failure = None;
        if !set.uptake.loading.is_pending() {
            set.uptake.monitor.reset(clock.now, &set.rules);
            set.uptake.monitor.excuse(clock.now, &set.rules);
        }
    } else if let Some(failure) = set.failure.take().or_else(|| observed_failure(set, clock)) {
        let unit = set.uptake.monitor.unit();
        // A set without a health check takes every running unit for healthy.
        let was_starting = sets.iter().any(|it| it.uptake.monitor.awaits_health());
        let failure = match failure {
            Failure::End(why) if was_starting => Failure::Start(why),
            failure => failure,
        };
        for set in sets.iter_mut() {
            set.uptake.monitor.note_report(clock.now, unit.clone());
        }
        Suspects::among(sets.iter_mut().collect(), clock, &failure).search(clock.now);
    } else if is_restart_due(set, clock) {
        set.uptake
            .load_again(clock.now, &set.rules, &set.usage, Written::default(), None);
        if set.rules.can_restart() {
            set.uptake.loading.restart_instead();
        }
    }
}

fn observed_failure(set: &Set, clock: &Clock) -> Option<Failure> {
    let timeouts = set.versions.search.case().map_or(0, |case| case.timeouts);
    let failure = set.uptake.monitor.failure(clock, &set.rules, timeouts);
    failure.filter(|_| is_at_rest(set))
}

/// A service that stays down gets the same files again: after its first setback, and while no files work.
fn is_restart_due(set: &Set, clock: &Clock) -> bool {
    let may_restart = is_at_rest(set) && !set.is_spare() && set.usage.allows_experiments();
    let Some(since) = set.uptake.monitor.lasting_since().filter(|_| may_restart) else {
        return false;
    };
    match &set.versions.search {
        Search::Settled | Search::Rejected(..) => set.uptake.setback.is_some() && set.is_in_doubt(),
        Search::Waiting(case, _) if case.is_due(clock) => true,
        _ => clock.has_reached(since + RESTART_INTERVAL),
    }
}

fn is_at_rest(set: &Set) -> bool {
    set.is_observable()
        && !set.uptake.loading.is_pending()
        && !set.is_changing()
        && set.agenda.is_free()
}

const RESTART_INTERVAL: Duration = Duration::from_secs(30);
