//! Chooses the next task of a set.
//!
//! The order is: learn the state, install, load, publish, and then keep the shelf in order.

use super::{
    Activity, Digest, Doubt, Effect, Evidence, Publication, Purpose, Role, Set, Source, Task,
    UnitKind, Wanted,
};
use crate::{Time, time::Clock};

#[derive(Default)]
pub(super) struct Agenda {
    job: Option<Job>,
    is_aborted: bool,
    /// When the last regular inspection has ended.
    inspected_at: Option<Time>,
    /// Whether it has got past the first installation.
    is_tried: bool,
    /// When the installation of the present change began.
    busy_since: Option<Time>,
    /// The files that have passed their check before an installation.
    vetted: Option<Digest>,
    /// The last result of the check on a spare, and when to repeat it.
    spare_check: Option<(bool, Time)>,
}

/// The running task, with its purpose.
pub(super) enum Job {
    Build,
    /// With whether it is a regular one.
    Inspect(bool),
    Vet(Wanted),
    /// With whether the files are a save of this node.
    Install(Wanted, bool),
    Remove,
    Load(Task),
    Edit(Task),
    CheckSpare,
    Shelve,
}

impl Agenda {
    pub(super) fn job(&self) -> Option<&Job> {
        self.job.as_ref()
    }

    /// Whether no change is being installed.
    pub(super) fn is_free(&self) -> bool {
        !matches!(self.job, Some(Job::Install(..)))
    }

    pub(super) fn moves_edits(&self) -> bool {
        matches!(
            self.job,
            Some(Job::Edit(Task::SetAside(_) | Task::BringBack))
        )
    }

    pub(super) fn has_inspected(&self) -> bool {
        self.inspected_at.is_some()
    }

    pub(super) fn is_tried(&self) -> bool {
        self.is_tried
    }

    pub(super) fn busy_since(&self) -> Option<Time> {
        self.busy_since
    }

    pub(super) fn passes_check(&self) -> Option<bool> {
        self.spare_check.map(|(has_passed, _)| has_passed)
    }

    pub(super) fn finish(&mut self) -> Option<Job> {
        self.is_aborted = false;
        self.job.take()
    }

    pub(super) fn note_inspection(&mut self, now: Time) {
        self.inspected_at = Some(now);
    }

    pub(super) fn note_vetted(&mut self, digest: Digest) {
        self.vetted = Some(digest);
    }

    pub(super) fn note_spare_check(&mut self, has_passed: bool, next: Time) {
        self.spare_check = Some((has_passed, next));
    }

    pub(super) fn repeat_spare_check(&mut self, now: Time) {
        if let Some((_, due)) = &mut self.spare_check {
            *due = now.min(*due);
        }
    }
}

/// Begins a task, or aborts one that is in the way.
pub(super) fn advance(set: &mut Set, clock: &Clock) -> Option<Effect> {
    if let Some(job) = &set.agenda.job {
        let aborts = is_in_the_way(set, clock, job) && !set.agenda.is_aborted;
        set.agenda.is_aborted |= aborts;
        return aborts.then_some(Effect::Abort);
    }
    let next = next(set, clock);
    set.agenda.busy_since = match next.as_ref().map(|(job, _)| job) {
        Some(Job::Build) => Some(clock.now),
        Some(Job::Vet(_) | Job::Install(..)) => set.agenda.busy_since.or(Some(clock.now)),
        _ => None,
    };
    set.agenda.is_tried |= set.agenda.has_inspected() && set.wanted(clock).is_none();
    let (job, task) = next?;
    set.agenda.job = Some(job);
    Some(Effect::Run(task))
}

/// Whether nothing is left to do to the disk before the stopped service starts.
pub(super) fn is_settled(set: &Set, clock: &Clock) -> bool {
    let is_writing = matches!(
        set.agenda.job,
        Some(Job::Inspect(_) | Job::Install(..) | Job::Edit(_) | Job::Load(Task::Reinstall))
    );
    let loading = &set.uptake.loading;
    let runs_elsewhere = set.usage.activity > Some(Activity::Stopped);
    let is_loaded = set.digest().is_none()
        || loading.is_ready_for_start()
        || (runs_elsewhere && !loading.is_restarting());
    let awaits_files = set.wanted(clock).is_some_and(|it| !needs_vetting(set, &it));
    let awaits_edits = set.edits.has_order() || set.edits.is_inspection_due(clock);
    set.agenda.has_inspected() && is_loaded && !is_writing && !awaits_files && !awaits_edits
}

fn next(set: &mut Set, clock: &Clock) -> Option<(Job, Task)> {
    let is_held_back = is_held_back(set);
    if set.versions.newest.is_unknown() {
        return (!is_held_back).then(|| build(set));
    }
    if let Some(task) = set.versions.discard_void() {
        return shelve(task);
    }
    if set.versions.newest.is_deleted() && set.digest().is_some() {
        set.versions.newest.note_removal();
        return Some((Job::Remove, Task::Remove));
    }
    if !set.agenda.has_inspected() {
        return Some(inspect(set, clock, true));
    }
    let next = if is_held_back && !set.versions.is_stepping() {
        load(set, clock).filter(|(_, task)| *task != Task::Probe)
    } else {
        follow(set, clock)
            .or_else(|| change(set, clock))
            .or_else(|| load(set, clock))
    };
    if next.is_some() || is_held_back {
        return next;
    }
    // The correction of a template is no change in the store.
    let awaits_template = set.versions.rejection().is_some() && !set.rules.is_app();
    let is_behind = set.versions.is_behind() || awaits_template || set.awaited_node().is_some();
    let may_build = !set.uptake.loading.is_restarting() && !set.usage.is_awaited;
    // A save must not wait for values that keep changing, nor the other way round.
    if let Some(task) = capture(set, clock) {
        return Some((Job::Edit(task.clone()), task));
    }
    if may_build
        && set
            .versions
            .newest
            .is_build_due(clock, &set.rules, is_behind)
    {
        return Some(build(set));
    }
    let regular = set.agenda.inspected_at.unwrap_or_default() + set.rules.inspect;
    let is_regular = clock.has_reached(regular);
    if is_regular || set.edits.is_inspection_due(clock) {
        return Some(inspect(set, clock, is_regular));
    }
    check_spare(set, clock).or_else(|| shelve(keep(set, clock)?))
}

/// An agent that ends only completes what a service waits for.
fn is_held_back(set: &Set) -> bool {
    set.usage.is_ending && !set.uptake.loading.is_restarting() && !set.usage.is_awaited
}

fn build(set: &mut Set) -> (Job, Task) {
    set.versions.newest.begin_build();
    (Job::Build, Task::Build)
}

fn inspect(set: &mut Set, clock: &Clock, is_regular: bool) -> (Job, Task) {
    set.edits.begin_inspection(clock.now);
    (Job::Inspect(is_regular), Task::Inspect)
}

fn shelve(task: Task) -> Option<(Job, Task)> {
    Some((Job::Shelve, task))
}

/// Lets a spare learn from the holder which files it must avoid.
fn follow(set: &mut Set, clock: &Clock) -> Option<(Job, Task)> {
    let shared = set.usage.shared;
    shelve(
        set.is_spare()
            .then(|| set.versions.follow_holder(clock, &shared))??,
    )
}

/// Brings the disk to the state that the service should find.
fn change(set: &mut Set, clock: &Clock) -> Option<(Job, Task)> {
    if set.edits.awaits_listing() {
        return Some(inspect(set, clock, false));
    }
    if let Some(task) = set.edits.take_set_aside() {
        return Some((Job::Edit(task.clone()), task));
    }
    let Some(wanted) = set.wanted(clock) else {
        let task = set.edits.take_bring_back()?;
        return Some((Job::Edit(task.clone()), task));
    };
    if needs_vetting(set, &wanted) {
        return Some((Job::Vet(wanted), Task::Vet(wanted.source)));
    }
    let is_other = set.digest() != Some(wanted.files.digest);
    let newest = set
        .versions
        .newest
        .built()
        .filter(|_| wanted.source == Source::Newest);
    // Files that return after a failure were built while they were still installed.
    let is_retry = set.versions.fallback.has_tried(wanted.files.digest);
    let is_own_save = newest.is_some_and(|built| built.is_own_save) && !is_retry;
    let is_change = newest.is_some() && is_other && !is_own_save;
    let is_save = is_own_save && set.versions.rejection().is_none();
    let is_trial_save = is_save && set.uptake.doubt() == Doubt::OnTrial;
    // The restart puts the last change to its first real test.
    let tests_last_change = newest.is_some_and(|built| built.is_only_restart)
        && matches!(
            set.uptake.loading.evidence(),
            Some(Evidence::Signalled | Evidence::InPlace)
        );
    let is_next_step = is_other && !is_trial_save && !tests_last_change;
    if newest.is_some() && is_next_step && is_worth_a_return(set) {
        let candidate = set.uptake.candidate().filter(|_| is_save);
        if let Some(task) = set.versions.make_previous(candidate) {
            return shelve(task);
        }
    }
    if let Some(unread) = set.digest().filter(|_| tests_last_change && is_other) {
        set.versions.note_restart(unread, wanted.files.digest);
    }
    let purpose = purpose(set, &wanted);
    let follows_holder = purpose == Purpose::Follow && is_other;
    if is_change || follows_holder {
        set.uptake.note_change();
    } else if let Some(installed) = set.digest().filter(|_| is_own_save) {
        set.uptake.note_lasting(installed);
    }
    set.agenda.vetted = None;
    set.edits.expect_installation(purpose);
    let task = Task::Install(wanted.source, purpose);
    Some((Job::Install(wanted, is_save), task))
}

fn purpose(set: &Set, wanted: &Wanted) -> Purpose {
    let digest = wanted.files.digest;
    // A holder whose agent has just started again looks like a spare.
    let runs_elsewhere = set.usage.is_held_elsewhere || set.usage.activity.is_none();
    let is_revert = set.versions.shelf.is_first_step(digest) && !is_worth_a_return(set);
    match wanted.source {
        Source::Newest if set.versions.fallback.has_tried(digest) => Purpose::Retry,
        Source::Newest if is_revert => Purpose::Follow,
        Source::Newest => Purpose::Change,
        Source::Kept(_) if set.is_spare() && runs_elsewhere => Purpose::Follow,
        Source::Kept(_) => Purpose::Return,
    }
}

/// A stopped service does not wait for the check of files that were installed before: its start tells more.
fn needs_vetting(set: &Set, wanted: &Wanted) -> bool {
    let digest = wanted.files.digest;
    let is_known = wanted.source != Source::Newest || set.versions.fallback.has_tried(digest);
    let is_down = set.usage.is_awaited || set.uptake.monitor.has_ended();
    let is_checked_first = set.rules.has_check && !set.rules.is_app();
    is_checked_first && set.agenda.vetted != Some(digest) && !(is_known && is_down)
}

/// Whether the service should go back to the installed files if the next ones fail. Those of a rollout may be reverted.
fn is_worth_a_return(set: &Set) -> bool {
    let Some(installed) = set.versions.installed.filter(|it| !it.is_staged) else {
        return false;
    };
    let is_long_loaded = set.uptake.loading.evidence().is_some() && set.uptake.is_over();
    let has_worked = set.is_spare()
        || is_long_loaded
        || set.uptake.has_lasted(installed.digest)
        || set.uptake.works(&set.rules, &set.usage)
        || set.versions.shelf.slot_of(installed.digest).is_some();
    let has_failed = set.uptake.is_ailing(&set.usage) || set.versions.is_stepping();
    has_worked && !has_failed
}

fn load(set: &mut Set, clock: &Clock) -> Option<(Job, Task)> {
    // The files may have been edited during their check, and the service would then load others than it seems.
    if set.uptake.loading.is_checked() && set.edits.is_inspection_due(clock) {
        return Some(inspect(set, clock, false));
    }
    // A restart that was interrupted must end even if the files are damaged.
    let can_load = set.versions.damage.is_none() && !set.versions.is_stepping();
    let is_stopped =
        set.uptake.loading.is_restarting() || set.usage.activity == Some(Activity::Stopped);
    let subject = set.subject().filter(|_| can_load || is_stopped)?;
    let task = set.uptake.next(clock, &set.rules, &set.usage, subject)?;
    Some((Job::Load(task.clone()), task))
}

/// Nothing is captured while the service may still write over a change.
fn capture(set: &mut Set, clock: &Clock) -> Option<Task> {
    let loading = &set.uptake.loading;
    let is_loading = loading.is_pending() && !loading.is_ready_for_start();
    if !set.rules.is_app() || is_loading || set.versions.damage.is_some() {
        set.edits.skip_last_publication();
        return None;
    }
    let is_clustered = set.rules.unit == Some(UnitKind::Clustered);
    let rejection = set.versions.rejection();
    let role = match set.usage.activity {
        _ if !set.rules.captures() => Role::Editor,
        Some(Activity::Spare) if !set.usage.is_known => return None,
        Some(Activity::Spare) => Role::Spare {
            is_held_elsewhere: set.usage.is_held_elsewhere,
        },
        _ if rejection.is_some_and(|it| it.is_second_step) => Role::Frozen,
        activity => Role::Saver(Publication {
            paths: Vec::new(),
            fence: set.usage.fence.clone(),
            instead_of: rejection
                .filter(|_| activity.is_some() || is_clustered)
                .map(|it| it.revision),
            is_last: false,
            echoes: set.uptake.echoes(clock.now),
        }),
    };
    set.edits.next(clock.now, role, set.rules.has_check)
}

/// The check of an app also depends on what is installed on the machine, so a spare repeats it.
fn check_spare(set: &mut Set, clock: &Clock) -> Option<(Job, Task)> {
    let is_needed = set.rules.is_app() && set.rules.has_check && set.digest().is_some();
    if set.usage.activity != Some(Activity::Spare) {
        set.agenda.spare_check = None;
        return None;
    }
    let is_due = set
        .agenda
        .spare_check
        .is_none_or(|(_, due)| clock.has_reached(due));
    (is_needed && is_due).then_some((Job::CheckSpare, Task::Check { is_spare: true }))
}

/// Keeps the proven files and the installed ones.
fn keep(set: &mut Set, clock: &Clock) -> Option<Task> {
    let shared = set.usage.shared;
    // Files that several services need are proven when they are for each.
    let is_final = |digest: &Digest| {
        let elsewhere = set.usage.proven_elsewhere.unwrap_or(u64::MAX);
        set.versions
            .files(*digest)
            .is_some_and(|it| !it.is_staged && it.since <= elsewhere)
    };
    let proven = set.proven(clock).filter(is_final);
    let is_worth_keeping = set.is_spare() || set.uptake.works(&set.rules, &set.usage);
    let versions = &mut set.versions;
    let candidate = set.uptake.candidate();
    proven
        .and_then(|digest| versions.prove(clock, digest))
        .or_else(|| versions.follow_proof(clock, &shared))
        .or_else(|| versions.tidy(is_worth_keeping, candidate))
}

/// A slow check or hook must not keep a service down.
fn is_in_the_way(set: &Set, clock: &Clock, job: &Job) -> bool {
    let is_down = matches!(
        set.usage.activity,
        Some(Activity::Spare | Activity::Stopped)
    );
    let goes_back = set.versions.is_stepping() && set.wanted(clock).is_some();
    match job {
        Job::Build => goes_back || is_held_back(set),
        Job::Load(Task::Probe) => is_down || goes_back || set.usage.is_ending,
        Job::Load(Task::Check { .. } | Task::Reload) => is_down || goes_back,
        Job::Vet(wanted) => set
            .wanted(clock)
            .is_some_and(|now| now.source != wanted.source || !needs_vetting(set, &now)),
        Job::CheckSpare => {
            !set.is_spare() || set.usage.is_ending || set.versions.newest.has_changes()
        }
        Job::Edit(Task::Check { .. } | Task::Publish(_)) => goes_back,
        _ => false,
    }
}
