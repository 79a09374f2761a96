//! What the result of a task means for a set.

use std::time::Duration;

use super::{
    Activity, Digest, Failure, Hook, Inspection, Job, Load, Outcome, Packages, Set, Source, Task,
    Wanted, Written, recovery,
};
use crate::{Time, time::Clock};

pub(super) fn apply(set: &mut Set, now: Time, outcome: Outcome) {
    let Some(job) = set.agenda.finish() else {
        return;
    };
    match (job, outcome) {
        (Job::Build, Outcome::Aborted) => set.versions.newest.note_change(now),
        (_, Outcome::Aborted) => {}
        (Job::Build, Outcome::Built(offer)) => {
            let is_correction = set.versions.accept(now, offer);
            set.corrections += u64::from(is_correction);
        }
        (Job::Inspect(is_regular), Outcome::Inspected(inspection)) => {
            inspected(set, now, inspection, is_regular);
        }
        (Job::Vet(wanted), Outcome::Succeeded) => set.agenda.note_vetted(wanted.files.digest),
        (Job::Install(wanted, is_save), Outcome::Installed(written)) => {
            installed(set, now, wanted, is_save, written);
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
            set.agenda.note_spare_check(has_passed, now + pause);
        }
        (Job::Shelve, Outcome::Identified(digest)) => set.versions.note_identified(digest),
        (Job::Shelve, Outcome::Succeeded) => set.versions.shelf.note_success(),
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
    if let Some(subject) = set.subject().filter(|_| !set.agenda.has_inspected()) {
        set.uptake.resume_trial(now, subject);
    }
    if is_regular {
        set.agenda.note_inspection(now);
    }
}

fn installed(set: &mut Set, now: Time, wanted: Wanted, is_save: bool, mut written: Written) {
    let before = set.digest();
    let digest = wanted.files.digest;
    // The executor has noted that with the files.
    if set.saved.load != Load::Restarting {
        set.saved.load = Load::Pending;
    }
    let is_failing = set.usage.activity == Some(Activity::Stopped) && !set.usage.is_awaited;
    let is_correction = set.versions.note_installed(wanted)
        || (is_failing && !is_save && !set.versions.fallback.has_tried(digest));
    set.corrections += u64::from(is_correction && before != Some(digest));
    if set.rules.is_app() {
        set.edits.note_installed(now, written.leaves_edits);
        set.agenda.repeat_spare_check(now);
    }

    if !is_save && wanted.source == Source::Newest && !set.versions.fallback.has_tried(digest) {
        set.edits.leave_aside();
        set.versions.fallback.forget();
    }
    // Only the first files, and those that were captured, can be in use already.
    written.was_in_place &=
        before.is_none() || (set.rules.captures() && before != Some(Digest::default()));
    if before.is_some()
        && written.was_in_place
        && !written.asks_restart
        && set.uptake.note_save(before, digest)
    {
        return;
    }
    written.was_in_place &= before.is_none();
    set.uptake.note_installed(
        now,
        &set.rules,
        &set.usage,
        digest,
        written,
        before != Some(digest),
    );
}

fn loaded(set: &mut Set, now: Time, task: &Task, outcome: Outcome) {
    let Some(subject) = set.subject() else {
        return;
    };
    let (why, is_known_bad) = match outcome {
        Outcome::CannotReload => return set.uptake.loading.restart_instead(),
        // The service must start again, whatever it finds.
        _ if *task == Task::Reinstall => {
            set.note_stop(now);
            return set
                .uptake
                .succeed(now, &set.rules, &set.usage, task, subject);
        }
        Outcome::Refused(why) => (why, false),
        Outcome::RefusedElsewhere(why) => (why, true),
        Outcome::Failed(why) => return set.uptake.loading.fail(now, &set.rules, why),
        _ => {
            return set
                .uptake
                .succeed(now, &set.rules, &set.usage, task, subject);
        }
    };
    set.uptake.loading.fail(now, &set.rules, why.clone());
    if is_known_bad && set.versions.rejection().is_none() {
        set.versions.fallback.confirm(subject.digest);
    }
    // A service that starts during another attempt would find the files of an app at their real paths.
    let is_harmless =
        !set.rules.is_app() && (set.rules.hook != Hook::Restart || *task == Task::Probe);
    let refusal = |why| Failure::Refusal { why, is_harmless };
    let failure = match task {
        Task::Start => Failure::Start(format!("the service did not start: {why}")),
        // The service may not use the earlier certificate either. That does not clear the new one.
        Task::Probe if set.versions.rejection().is_some() => return,
        Task::Probe => refusal(format!("the service did not use the new one: {why}")),
        Task::Check { .. } => refusal(why),
        _ => refusal(format!("the hook failed: {why}")),
    };
    recovery::react(set, &Clock::new(now), &failure);
}

/// Edits were set aside or brought back, so the disk differs from what the service has.
fn moved_edits(set: &mut Set, now: Time, task: &Task, outcome: &Outcome) {
    let has_succeeded = matches!(outcome, Outcome::Succeeded);
    set.edits.note_moved(now, task, has_succeeded);
    if let Some(digest) = set.digest().filter(|_| has_succeeded) {
        set.uptake.note_installed(
            now,
            &set.rules,
            &set.usage,
            digest,
            Written::default(),
            false,
        );
    }
}

/// After a failure or an edit.
const RECHECK_DELAY: Duration = Duration::from_secs(5);
