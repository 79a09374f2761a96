//! Rule 2: after a failure, the agent goes back one step at a time.
//!
//! ```text
//! newest ─► previous ─► proven ─► the same again without the edits ─► newest with the edits, and a pause
//! ```
//!
//! Such a *round* ends at the first files that work. If none do, the change was not the cause.

use super::{Doubt, Failure, Set};
use crate::{Time, time::Clock};

/// A service cannot tell which of its sets has made it fail, so all suspects go back together. Returns whether there is
/// something else to try at once.
pub(crate) fn recover(now: Time, suspects: &mut [&mut Set], failure: &Failure) -> bool {
    let mut has_next = false;
    for set in suspects.iter_mut() {
        has_next |= undo_edits_first(set, failure) || step_back(set, now, failure);
    }
    if has_next {
        return true;
    }
    for set in suspects.iter_mut() {
        has_next |= try_without_edits(set, failure);
    }
    for set in suspects {
        return_to_newest(set, now, has_next);
    }
    has_next
}

/// Whether a failure counts against the installed files.
pub(crate) fn is_suspect(set: &Set, clock: &Clock, failure: &Failure) -> bool {
    let Some(installed) = set.digest().filter(|_| !set.versions.is_stepping()) else {
        return false;
    };
    let has_gone_back = set.versions.rejection().is_some();
    !deserves_a_start(set, failure)
        && set.uptake.is_to_blame(failure, installed, has_gone_back)
        && set.versions.fallback.heeds(clock, installed, failure)
}

/// Whether it has gone back before this failure, and the service has not had those files.
pub(crate) fn has_other_files_for(set: &Set, failure: &Failure, has_missed_them: bool) -> bool {
    let is_going_back = set.versions.is_stepping() && set.versions.problem().is_none();
    let has_gone_back = has_missed_them && set.versions.rejection().is_some();
    is_going_back || has_gone_back || deserves_a_start(set, failure)
}

/// A failure that the set has found out by itself.
pub(super) fn react(set: &mut Set, clock: &Clock, failure: &Failure) {
    if is_suspect(set, clock, failure) {
        recover(clock.now, &mut [set], failure);
    } else if deserves_a_start(set, failure) && !set.versions.is_stepping() {
        set.uptake.loading.restart_instead();
    }
}

/// A reload of earlier files may have come too late for a service that was already failing.
fn deserves_a_start(set: &Set, failure: &Failure) -> bool {
    let can_start = set.rules.unit.is_some() || set.usage.activity.is_some();
    let is_late =
        !matches!(failure, Failure::Refusal { .. }) && set.uptake.loading.failures().is_none();
    set.versions.rejection().is_some() && can_start && is_late && set.uptake.is_untouched()
}

/// The edits are the last change if the service has only saved since its proven files, or if the store has undone the last
/// push. Going back would then drop files that have worked.
fn undo_edits_first(set: &mut Set, failure: &Failure) -> bool {
    let versions = &set.versions;
    let (Some(installed), Failure::Start(_)) = (set.digest(), failure) else {
        return false;
    };
    let are_last_change =
        set.uptake.doubt() == Doubt::None || versions.shelf.is_first_step(installed);
    let would_begin_to_go_back = versions.rejection().is_none()
        && versions.fallback.rounds(installed) == 0
        && versions.next_step(&set.usage.shared, false).is_some();
    are_last_change && would_begin_to_go_back && set.edits.set_aside()
}

fn step_back(set: &mut Set, now: Time, failure: &Failure) -> bool {
    let is_harmless = matches!(
        failure,
        Failure::Refusal {
            is_harmless: true,
            ..
        }
    );
    let step = set.versions.next_step(&set.usage.shared, is_harmless);
    let (Some(step), Some(failed)) = (step, set.versions.installed) else {
        return false;
    };
    let restored = match set.rules.is_certificate() {
        true => "the previous certificate was restored",
        false => "the last good files were restored",
    };
    let why = format!("{restored}, because {}", failure.why());
    set.versions.fallback.reject(now, &failed, step, why);
    true
}

/// Edits stay unless going back has failed with them, or a service with failover cannot start. The store may have gone back, too,
/// which looks like a change with no step behind it.
fn try_without_edits(set: &mut Set, failure: &Failure) -> bool {
    let cannot_start = matches!(failure, Failure::Start(_)) && set.usage.activity.is_some();
    let has_gone_back = set.versions.rejection().is_some() || set.uptake.doubt() == Doubt::OnTrial;
    (has_gone_back || cannot_start) && set.edits.set_aside()
}

/// `goes_on`: the round continues without the edits.
fn return_to_newest(set: &mut Set, now: Time, goes_on: bool) {
    let rejection = set.versions.fallback.rejection.take();
    if rejection.is_some() {
        set.logs
            .push("the last good files fail, too; trying the newest again");
    }
    let has_tried_others = rejection.is_some() || set.edits.memory.are_aside;
    if let Some(newest) = rejection.map(|it| it.digest).or(set.digest())
        && has_tried_others
        && !goes_on
    {
        set.versions.fallback.end_round(now, newest);
        set.edits.bring_back();
    }
}
