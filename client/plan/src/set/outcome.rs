//! What the result of a task means for a set.

use std::time::Duration;

use super::{
    Digest, Failure, Hook, Inspection, Job, Load, Outcome, Packages, Search, Set, Suspects,
    Symptom, Task, Wanted, Written,
};
use crate::{Time, time::Clock};

pub(super) fn apply(set: &mut Set, now: Time, outcome: Outcome) {
    let Some(job) = set.agenda.finish() else {
        return;
    };
    match (job, outcome) {
        (Job::Build, Outcome::Aborted) => set.versions.newest.note_change(now),
        (_, Outcome::Aborted) => {}
        (Job::Build, Outcome::Built(offer)) => set.versions.accept(now, offer),
        (Job::Inspect(is_regular), Outcome::Inspected(inspection)) => {
            inspected(set, now, inspection, is_regular);
        }
        (Job::Vet(wanted), Outcome::Succeeded) => set.agenda.vetted = Some(wanted.files.digest),
        (Job::Install(wanted, _), Outcome::Installed(written)) => {
            installed(set, now, wanted, written);
        }
        (Job::Vet(wanted) | Job::Install(wanted, _), Outcome::Refused(why)) => {
            set.versions.refuse(now, wanted.source, why, false);
        }
        (Job::Vet(wanted) | Job::Install(wanted, _), Outcome::Failed(why)) => {
            set.versions.refuse(now, wanted.source, why, true);
        }
        (Job::Install(wanted, _), Outcome::Interrupted(why)) => {
            set.versions.refuse(now, wanted.source, why, true);
            set.versions.note_interruption();
        }
        (Job::Remove, Outcome::Succeeded) => set.versions.note_removed(),
        (Job::Load(task), outcome) => loaded(set, now, &task, outcome),
        (Job::Edit(Task::Check { .. }), outcome) => set.edits.checked(outcome),
        (Job::Edit(Task::Publish(_)), outcome) => set.edits.published(now, outcome),
        (Job::Edit(task), outcome) => moved_edits(set, now, &task, &outcome),
        (Job::CheckSpare, outcome) => {
            let has_passed = matches!(outcome, Outcome::Succeeded);
            let pause = if has_passed {
                set.rules.inspect
            } else {
                RECHECK_DELAY
            };
            set.agenda.spare_check = Some((has_passed, now + pause));
        }
        (Job::Shelve(Task::Identify(revision, _)), Outcome::Identified(digest)) => {
            set.follower.note_identified(revision, digest)
        }
        _ => {}
    }
}

fn inspected(set: &mut Set, now: Time, inspection: Inspection, is_regular: bool) {
    // An editor or a package manager may just be replacing a file.
    if is_regular && (inspection.packages != Packages::Running || inspection.damage.is_none()) {
        set.versions.damage = inspection.damage;
    }
    let had_edits = set.edits.exist();
    set.edits
        .inspected(now, inspection.edits, inspection.packages);
    if had_edits || set.edits.exist() {
        set.agenda.repeat_spare_check(now + RECHECK_DELAY);
    }
    if is_regular {
        set.agenda.inspected_at = Some(now);
    }
}

fn installed(set: &mut Set, now: Time, wanted: Wanted, mut written: Written) {
    let before = set.digest();
    let digest = wanted.files.digest;
    // The executor has noted that with the files.
    if set.saved.load != Load::Restarting {
        set.saved.load = Load::Pending;
    }
    if set.versions.is_change(&wanted) {
        set.edits.leave_aside();
    }
    set.versions.note_installed(wanted);
    if set.rules.is_app() {
        set.edits.note_installed(now, written.leaves_edits);
        set.agenda.repeat_spare_check(now);
    }
    // Only the first files, and those that were captured, can be in use already.
    written.was_in_place &=
        before.is_none() || (set.rules.captures() && before != Some(Digest::default()));
    let is_save = written.was_in_place && !written.asks_restart;
    if is_save && before.is_some_and(|before| set.uptake.note_save(before, digest)) {
        return;
    }
    written.was_in_place &= before.is_none();
    let has_failed =
        set.versions.search.symptom() == Some(Symptom::Service) || set.uptake.monitor.has_ended();
    let unless_loaded = (before != Some(digest) && !has_failed).then_some(digest);
    set.uptake.setback = None;
    set.uptake
        .load_again(now, &set.rules, &set.usage, written, unless_loaded);
}

fn loaded(set: &mut Set, now: Time, task: &Task, outcome: Outcome) {
    let Some(subject) = set.subject() else {
        return;
    };
    // After that task, the service must start again, whatever it finds.
    let is_reinstalled = *task == Task::Reinstall;
    if is_reinstalled {
        set.note_stop(now);
    }
    match outcome {
        Outcome::CannotReload => {
            set.versions.search.note_restart();
            set.uptake.loading.restart_instead();
        }
        Outcome::Failed(why) if !is_reinstalled => set.uptake.loading.fail(now, &set.rules, why),
        Outcome::Refused(why) if !is_reinstalled => refused(set, now, task, why),
        Outcome::RefusedElsewhere(why) => {
            refused(set, now, task, why);
            // The other node has made the experiment.
            if matches!(set.versions.search, Search::Searching(..)) && *task != Task::Start {
                set.versions.search.stay(now);
            }
        }
        _ => set
            .uptake
            .succeed(now, &set.rules, &set.usage, task, subject),
    }
}

fn refused(set: &mut Set, now: Time, task: &Task, why: String) {
    set.uptake.loading.fail(now, &set.rules, why.clone());
    // A service that starts during another attempt would find the files of an app at their real paths.
    let is_harmless = !set.rules.is_app() && set.rules.hook != Hook::Restart;
    let avoided = set.versions.search.avoided();
    let (symptom, why) = match task {
        Task::Start => {
            set.failure = Some(Failure::Start(format!("the service did not start: {why}")));
            return;
        }
        // The service may not use the earlier certificate either. That does not clear the new one.
        Task::Probe if avoided.is_some_and(|it| it.symptom == Symptom::Harmless) => {
            return set.versions.search.stay(now);
        }
        Task::Probe => (
            Symptom::Harmless,
            format!("the service did not use the new one: {why}"),
        ),
        Task::Check { .. } if set.uptake.monitor.has_ended() => (Symptom::Hook, why),
        Task::Check { .. } => (Symptom::Check, why),
        _ if is_harmless => (Symptom::Harmless, format!("the hook failed: {why}")),
        _ => (Symptom::Hook, format!("the hook failed: {why}")),
    };
    Suspects::among(vec![set], &Clock::new(now), &Failure::Refusal(symptom, why)).search(now);
}

/// Edits were set aside or brought back, so the disk differs from what the service has.
fn moved_edits(set: &mut Set, now: Time, task: &Task, outcome: &Outcome) {
    let has_succeeded = matches!(outcome, Outcome::Succeeded);
    set.edits.note_moved(now, task, has_succeeded);
    if has_succeeded {
        set.uptake
            .load_again(now, &set.rules, &set.usage, Written::default(), None);
    }
}

/// How soon a spare repeats its check after a failure or an edit.
const RECHECK_DELAY: Duration = Duration::from_secs(5);
