//! Chooses the next task of a set.
//!
//! The order is: learn the state, install, load, publish, and then keep the shelf in order.

use super::{
    Activity, Digest, Effect, Label, Publication, Purpose, Role, Search, Set, Source, StepBack,
    Symptom, Task, UnitKind, Wanted, secrets,
};
use crate::{Time, time::Clock};

#[derive(Default)]
pub(super) struct Agenda {
    job: Option<Job>,
    is_aborted: bool,
    /// When the last regular inspection has ended.
    pub(super) inspected_at: Option<Time>,
    /// Whether the set has tried to install the newest files since the agent started.
    pub(super) is_tried: bool,
    /// When the installation of the present change began.
    pub(super) busy_since: Option<Time>,
    /// The files that have passed their check before an installation.
    pub(super) vetted: Option<Digest>,
    /// The last result of the check on a spare, and when to repeat it.
    pub(super) spare_check: Option<(bool, Time)>,
}

/// The running task, with its purpose.
pub(super) enum Job {
    Build,
    /// True for the regular inspection, which also looks for damage.
    Inspect(bool),
    Vet(Wanted),
    Install(Wanted, Purpose),
    Remove,
    Load(Task),
    Edit(Task),
    CheckSpare,
    Shelve(Task),
}

impl Job {
    fn task(&self) -> Task {
        match self {
            Self::Build => Task::Build,
            Self::Inspect(_) => Task::Inspect,
            Self::Vet(wanted) => Task::Vet(wanted.source),
            Self::Install(wanted, purpose) => Task::Install(wanted.source, *purpose),
            Self::Remove => Task::Remove,
            Self::CheckSpare => Task::Check { is_spare: true },
            Self::Load(task) | Self::Edit(task) | Self::Shelve(task) => task.clone(),
        }
    }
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

    pub(super) fn passes_check(&self) -> Option<bool> {
        self.spare_check.map(|(has_passed, _)| has_passed)
    }

    pub(super) fn finish(&mut self) -> Option<Job> {
        self.is_aborted = false;
        self.job.take()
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
    set.agenda.busy_since = match next {
        Some(Job::Build) => Some(clock.now),
        Some(Job::Vet(_) | Job::Install(..)) => set.agenda.busy_since.or(Some(clock.now)),
        _ => None,
    };
    set.agenda.is_tried |= set.agenda.has_inspected() && set.wanted(clock).is_none();
    Some(Effect::Run(set.agenda.job.insert(next?).task()))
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

fn next(set: &mut Set, clock: &Clock) -> Option<Job> {
    let is_held_back = is_held_back(set);
    if set.versions.newest.is_unknown() {
        return (!is_held_back).then(|| build(set));
    }
    if let Some(task) = set.versions.discard_void() {
        return Some(Job::Shelve(task));
    }
    if set.versions.newest.is_deleted() && set.digest().is_some() {
        set.versions.newest.note_removal();
        return Some(Job::Remove);
    }
    if !set.agenda.has_inspected() {
        return Some(inspect(set, clock, true));
    }
    let next = if is_held_back && !set.versions.is_stepping() {
        load(set, clock).filter(|job| !matches!(job, Job::Load(Task::Probe)))
    } else {
        follow_holder(set, clock)
            .or_else(|| change(set, clock))
            .or_else(|| load(set, clock))
    };
    if next.is_some() || is_held_back {
        return next;
    }
    // The correction of a template is no change in the store.
    let awaits_template = set.versions.step_back().is_some() && !set.rules.is_app();
    let is_behind = set.versions.is_behind() || awaits_template || set.awaited_node().is_some();
    let may_build = !set.uptake.loading.is_restarting() && !set.usage.is_awaited;
    // A save must not wait for values that keep changing, nor the other way round.
    if let Some(task) = capture(set, clock) {
        return Some(Job::Edit(task));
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
    check_spare(set, clock)
        .or_else(|| tidy(set))
        .or_else(|| follow_proof(set, clock))
}

/// An agent that ends only completes what a service waits for.
fn is_held_back(set: &Set) -> bool {
    set.usage.is_ending && !set.uptake.loading.is_restarting() && !set.usage.is_awaited
}

fn build(set: &mut Set) -> Job {
    set.versions.newest.begin_build();
    Job::Build
}

fn inspect(set: &mut Set, clock: &Clock, is_regular: bool) -> Job {
    set.edits.begin_inspection(clock.now);
    Job::Inspect(is_regular)
}

fn follow_proof(set: &mut Set, clock: &Clock) -> Option<Job> {
    let task = set.follower.follow_proof(clock, &mut set.versions);
    task.map(Job::Shelve)
}

/// Lets a spare learn from the holder which files it must avoid.
fn follow_holder(set: &mut Set, clock: &Clock) -> Option<Job> {
    if !set.is_spare() {
        return None;
    }
    let task = set.follower.follow_holder(clock, &mut set.versions);
    task.map(Job::Shelve)
}

/// Brings the disk to the state that the service should find.
fn change(set: &mut Set, clock: &Clock) -> Option<Job> {
    let wanted = set.wanted(clock);
    // Only the edits of the files to which a search returns may be brought back later.
    if wanted.is_none() || !set.versions.is_stepping() {
        if set.edits.awaits_listing() {
            return Some(inspect(set, clock, false));
        }
        // Rule 3: the service would write the settings of the last try over edits that return before its stop.
        let will_stop = set.versions.search.symptom() == Some(Symptom::Service)
            && set.rules.can_restart()
            && set.uptake.loading.is_before_start();
        if let Some(task) = set.edits.take_move(!will_stop) {
            return Some(Job::Edit(task));
        }
    }
    let wanted = wanted?;
    if needs_vetting(set, &wanted) {
        return Some(Job::Vet(wanted));
    }
    let purpose = purpose(set, &wanted);
    if purpose == Purpose::Change
        && let Some(next) = tidy(set)
    {
        return Some(next);
    }
    let is_other = set.digest().is_some_and(|it| it != wanted.files.digest);
    set.uptake.has_recent_change |= is_other && wanted.label == Label::Change;
    secrets::note_installation(set);
    set.agenda.vetted = None;
    set.edits.expect_installation(purpose);
    Some(Job::Install(wanted, purpose))
}

fn purpose(set: &Set, wanted: &Wanted) -> Purpose {
    let versions = &set.versions;
    let digest = wanted.files.digest;
    let goes_back = versions.earlier().any(|it| it == digest);
    // A holder whose agent has just started again looks like a spare.
    let runs_elsewhere = set.usage.is_held_elsewhere || set.usage.activity.is_none();
    let has_not_lasted = versions.is_on_trial()
        || versions.search.case().is_some()
        || !(set.works() || set.is_spare());
    match &versions.search {
        _ if versions.is_change(wanted) && goes_back && has_not_lasted => Purpose::Follow,
        search if versions.is_change(wanted) && search.is_running() => Purpose::Advance,
        _ if versions.is_change(wanted) => Purpose::Change,
        _ if set.is_spare() && runs_elsewhere => Purpose::Follow,
        Search::Searching(case, _) if digest != case.first() => Purpose::Search,
        Search::Searching(..) | Search::Waiting(..) => Purpose::Retry,
        Search::Confirming(..) if !goes_back => Purpose::Advance,
        Search::Confirming(..) | Search::Returning(..) | Search::Rejected(..) | Search::Settled => {
            Purpose::Return
        }
    }
}

/// The files of a search have passed the check before. Nor does a stopped service wait for the check of kept files.
fn needs_vetting(set: &Set, wanted: &Wanted) -> bool {
    let digest = Some(wanted.files.digest);
    let is_down = set.usage.is_awaited || set.uptake.monitor.has_ended();
    let is_exempt =
        set.versions.search.files() == digest || (is_down && wanted.source != Source::Newest);
    let is_checked_first = set.rules.has_check && !set.rules.is_app();
    is_checked_first && set.agenda.vetted != digest && !is_exempt
}

fn load(set: &mut Set, clock: &Clock) -> Option<Job> {
    // The files may have been edited during their check or the stop, and the service would then load others than it seems.
    if set.uptake.loading.is_about_to_load() && set.edits.is_inspection_due(clock) {
        return Some(inspect(set, clock, false));
    }
    // A restart that was interrupted must end even if the files are damaged.
    let can_load = set.versions.damage.is_none() && !set.versions.is_stepping();
    let is_stopped =
        set.uptake.loading.is_restarting() || set.usage.activity == Some(Activity::Stopped);
    let subject = set.subject().filter(|_| can_load || is_stopped)?;
    let task = set
        .uptake
        .next(clock, &set.rules, &set.usage, &set.versions.search, subject)?;
    Some(Job::Load(task))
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
    let (rejection, step_back) = set.versions.step_back().unzip();
    let role = match set.usage.activity {
        _ if !set.rules.captures() => Role::Editor,
        Some(Activity::Spare) if !set.usage.is_known => return None,
        Some(Activity::Spare) => Role::Spare {
            is_held_elsewhere: set.usage.is_held_elsewhere,
        },
        _ if set.is_searching() => Role::Delayed("the agent tries which files work"),
        _ if step_back == Some(StepBack::Second) => Role::Frozen,
        _ if !set.uptake.is_sound(&set.usage) => Role::Delayed("the service is not healthy"),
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
fn check_spare(set: &mut Set, clock: &Clock) -> Option<Job> {
    let is_needed = set.rules.checks_in_place() && set.digest().is_some();
    if set.usage.activity != Some(Activity::Spare) {
        set.agenda.spare_check = None;
        return None;
    }
    let is_due = set
        .agenda
        .spare_check
        .is_none_or(|(_, due)| clock.has_reached(due));
    (is_needed && is_due).then_some(Job::CheckSpare)
}

fn tidy(set: &mut Set) -> Option<Job> {
    // Without values, the executor has not read the shelf, and its slots only seem to be empty.
    if set.versions.newest.revision() == 0 {
        return None;
    }
    let has_got = set.uptake.loading.evidence().is_some();
    let task = set.versions.tidy(has_got, set.uptake.candidate());
    task.map(Job::Shelve)
}

/// A slow check or hook must not keep a service down.
fn is_in_the_way(set: &Set, clock: &Clock, job: &Job) -> bool {
    let is_down = matches!(
        set.usage.activity,
        Some(Activity::Spare | Activity::Stopped)
    );
    let goes_back = set.versions.is_stepping() && set.wanted(clock).is_some();
    match job {
        // Nothing is installed before the first build, which also reads the shelf.
        Job::Build => (goes_back && !set.versions.newest.is_unknown()) || is_held_back(set),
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
