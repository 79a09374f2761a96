//! Tells the [searches](Search) of the sets of one service whether that service works.
//!
//! A service cannot tell which set has made it fail. So its sets go back together, and get their second tries one at a time.

use super::{Case, Search, Set, Symptom};
use crate::{Time, time::Clock};

/// What has gone wrong with the installed files. The text completes a sentence that ends with "because".
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// A check, a hook or a probe has refused the files.
    Refusal(Symptom, String),
    /// The service has not become healthy after a start.
    Start(String),
    /// The service has ended after it was healthy.
    End(String),
    /// The service has been unhealthy for too long.
    Illness(String),
}

/// The sets against whose files a failure counts.
pub(crate) struct Suspects<'a> {
    sets: Vec<&'a mut Set>,
    /// The other sets of the service.
    others: Vec<&'a mut Set>,
    failure: &'a Failure,
}

impl Failure {
    fn describe(&self) -> (Symptom, &str) {
        match self {
            Self::Refusal(symptom, why) => (*symptom, why),
            Self::Start(why) | Self::End(why) | Self::Illness(why) => (Symptom::Service, why),
        }
    }
}

impl<'a> Suspects<'a> {
    /// Each set takes note of the failure. Files on their second try, or else on trial, take the blame alone.
    pub(crate) fn among(all: Vec<&'a mut Set>, clock: &Clock, failure: &'a Failure) -> Self {
        let rank = |set: &Set| (set.is_confirming(), set.versions.is_on_trial());
        let highest = all.iter().map(|set| rank(set)).max();
        let (mut sets, mut others) = (Vec::new(), Vec::new());
        for set in all {
            if counts(set, clock, failure) && Some(rank(set)) == highest {
                sets.push(set);
            } else {
                others.push(set);
            }
        }
        // A set that waits joins the search of another, because both may have bad files.
        if !sets.is_empty() {
            let waits = |set: &Set| {
                matches!(set.versions.search, Search::Waiting(..)) && !set.versions.is_stepping()
            };
            sets.extend(others.extract_if(.., |set| waits(set) && Some(rank(set)) == highest));
        }
        Self {
            sets,
            others,
            failure,
        }
    }

    pub(crate) fn any(&self, is_true: impl Fn(&Set) -> bool) -> bool {
        self.sets.iter().any(|set| is_true(set))
    }

    /// Takes the next step of the search. Returns whether there is something else to try at once.
    pub(crate) fn search(mut self, now: Time) -> bool {
        let failure = self.failure;
        let (symptom, _) = failure.describe();
        let is_second_try = |search: &Search| matches!(search, Search::Confirming(case, _) if !case.was_tried_together);
        let was_alone = matches!(&self.sets[..], [set] if is_second_try(&set.versions.search));
        for set in &mut self.sets {
            begin(set, failure);
        }
        let has_next = self.each(|set| set.versions.search.step_back(now, symptom))
            || self.each(|set| set.versions.search.try_rejected())
            || self.try_without_edits();
        if !has_next {
            self.sets.iter_mut().for_each(|set| wait(set, now));
        } else if was_alone {
            self.retry_together();
        }
        has_next
    }

    /// Acts on all suspects, and returns whether one has changed.
    fn each(&mut self, act: impl Fn(&mut Set) -> bool) -> bool {
        let results = self.sets.iter_mut().map(|set| act(set));
        results.filter(|has_changed| *has_changed).count() > 0
    }

    /// Rule 4: edits are set aside only if all files fail with them.
    fn try_without_edits(&mut self) -> bool {
        let has_edits = self.each(|set| {
            let search = &set.versions.search;
            // Rejected files prove nothing about the edits that they have replaced.
            let are_untested = search.is_at_last_resort() && set.edits.are_replaced();
            search.has_second_pass() && (are_untested || set.edits.set_aside())
        });
        for set in self.sets.iter_mut().filter(|_| has_edits) {
            set.versions.search.begin_second_pass();
        }
        has_edits
    }

    /// The changes of several sets may need each other, so that each fails alone.
    fn retry_together(&mut self) {
        let is_rejected = |set: &Set| matches!(&set.versions.search, Search::Returning(case, _) | Search::Rejected(case, _) if case.symptom == Symptom::Service);
        self.others.retain(|set| is_rejected(set));
        if self.any(is_rejected) && !self.others.is_empty() {
            for set in self.sets.iter_mut().chain(&mut self.others) {
                set.versions.search.retry();
            }
        }
    }
}

/// Moves the search of a set on, unless it waits for a failure.
pub(super) fn review(set: &mut Set, clock: &Clock) {
    if set.usage.has_left() {
        set.versions.search.abandon(clock.now);
    }
    if set.versions.is_stepping() || !set.usage.allows_experiments() {
        return;
    }
    match &set.versions.search {
        Search::Settled => {}
        // The rollout is reverted instead.
        Search::Searching(case, _)
            if case.symptom > Symptom::Harmless && set.versions.newest.is_staged() => {}
        Search::Searching(..) if set.usage.siblings.are_confirming => {}
        Search::Searching(case, _)
        | Search::Confirming(case, _)
        | Search::Returning(case, _)
        | Search::Waiting(case, _) => {
            if has_passed(set, clock, case) {
                set.versions.search.pass(clock.now);
            }
        }
        Search::Rejected(case, _) => {
            if is_attempt_due(set, clock, case) {
                set.versions.search.retry();
            }
        }
    }
}

fn counts(set: &mut Set, clock: &Clock, failure: &Failure) -> bool {
    let Some(installed) = set.digest().filter(|_| !set.versions.is_stepping()) else {
        return false;
    };
    let search = &set.versions.search;
    if matches!(failure, Failure::Refusal(..)) {
        // A hook that has failed with all files, or with working ones, only shows that the service is stopped.
        return search.is_running() || (search.case().is_none() && set.is_in_doubt());
    }
    let is_repeated = set.uptake.note_failure(installed, failure);
    match search {
        _ if search.is_running() => true,
        Search::Waiting(case, _) => case.is_due(clock),
        // A service with failover may also fail because of its edits alone.
        _ if matches!(failure, Failure::Start(_)) => {
            set.is_in_doubt() || set.usage.activity.is_some()
        }
        _ => set.is_in_doubt() && (is_repeated || set.versions.is_on_trial()),
    }
}

fn begin(set: &mut Set, failure: &Failure) {
    let versions = &mut set.versions;
    let Some(failed) = versions.installed.filter(|_| !versions.search.is_running()) else {
        return;
    };
    let restored = if set.rules.is_certificate() {
        "the previous certificate was restored"
    } else {
        "the last good files were restored"
    };
    let (symptom, why) = failure.describe();
    let case = Case::new(
        failed.digest,
        failed.since,
        symptom,
        format!("{restored}, because {why}"),
    );
    let states = [failed.digest]
        .into_iter()
        .chain(versions.earlier())
        .collect();
    versions
        .search
        .begin(case, states, set.uptake.lasted(failure));
    set.edits.expect_search();
}

fn wait(set: &mut Set, now: Time) {
    set.versions
        .search
        .wait(now, !set.uptake.monitor.has_ended());
    set.edits.bring_back();
    if set.versions.is_stepping() {
        set.logs
            .push("the last good files fail, too; trying the newest again");
    }
}

/// Whether the installed files have passed the test that has failed.
fn has_passed(set: &Set, clock: &Clock, case: &Case) -> bool {
    if set.is_spare() || set.is_moving_edits() || set.uptake.loading.evidence().is_none() {
        return false;
    }
    let healthy_since = set
        .digest()
        .and_then(|it| set.uptake.probation_of(it)?.healthy_since);
    case.symptom <= Symptom::Check
        || healthy_since.is_some_and(|since| clock.has_reached(since + case.hold_time()))
}

fn is_attempt_due(set: &Set, clock: &Clock, case: &Case) -> bool {
    let loading = &set.uptake.loading;
    // A stopped service would fail any attempt. A probe may fail with the earlier certificate alone.
    let can_tell =
        loading.evidence().is_some() || (set.rules.is_certificate() && !loading.is_pending());
    let has_attempts = set.rules.attempts.is_none_or(|most| case.rounds() < most);
    let is_possible = can_tell && has_attempts && !set.is_spare();
    case.symptom == Symptom::Harmless && is_possible && case.is_due(clock)
}
