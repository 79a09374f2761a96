//! What people and other nodes may know of a set.

use super::{Activity, Evidence, Health, Search, Set, Symptom, Unpublished};

/// The state of a set, for people and for other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The installed revision, or 0.
    pub revision: u64,
    /// A newer revision that is not installed, or 0.
    pub offered: u64,
    /// Why the set is not up to date.
    pub problem: Option<String>,
    /// The node that tries a new certificate first.
    pub waits_for: Option<String>,
    /// What is wrong with the installed files, until they are repaired.
    pub damage: Option<String>,
    /// How far the service has got the installed files.
    pub progress: Progress,
    /// How it has got them, apart from what it has saved since.
    pub evidence: Option<Evidence>,
    /// Whether the service works. `None` if the set has no health check.
    pub health: Option<Health>,
    /// Whether the service runs on another node.
    pub is_spare: bool,
    /// How far it has gone back, if the newest files have failed and others are installed.
    pub step_back: Option<StepBack>,
    /// Whether the problem is that of a search, which may yet clear the newest files.
    pub is_searching: bool,
    /// Whether the newest files are rejected or refused, and the hook has succeeded with earlier ones.
    pub has_working_fallback: bool,
    /// The revision of the proven files, or 0.
    pub proven: u64,
    /// Whether no files are proven, and the service has to start with some for that to change.
    pub lacks_proof: bool,
    /// Why edits are not in the store.
    pub unpublished: Option<Unpublished>,
    /// Whether the agent has tried to install the newest files since its start.
    pub is_tried: bool,
}

/// Which files are installed instead of those that have failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StepBack {
    /// The files from just before the last change.
    #[default]
    First,
    /// Older files. Nothing is captured, because that would drop the changes in between from the store.
    Second,
    /// Files that a search tries. The newer ones are not rejected yet.
    Unconfirmed,
}

/// How far the service has got the installed files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Progress {
    /// No attempt has ended.
    #[default]
    Pending,
    /// The last attempt has failed.
    Failed {
        /// How many there were.
        attempts: u32,
        /// The error.
        why: String,
        /// Whether no other follows.
        has_given_up: bool,
    },
    /// The check and the hook have succeeded, as far as they were due.
    Done,
}

impl Report {
    pub(crate) fn of(set: &Set) -> Self {
        if let Some(why) = &set.closed {
            return Self {
                problem: Some(why.clone()).filter(|why| !why.is_empty()),
                ..Self::default()
            };
        }
        let versions = &set.versions;
        let is_spare = set.is_spare();
        let waits_for = set.awaited_node().map(str::to_owned);
        let (offered, problem) = versions.problem().filter(|_| !awaits_verdict(set)).unzip();
        let progress = progress(set);
        let proven = versions.shelf.proven().map_or(0, |files| files.revision);
        let probation = set.digest().and_then(|it| set.uptake.probation_of(it));
        let can_be_proven = set.uptake.candidate().is_some() || !set.has_service();
        Self {
            revision: versions.installed.map_or(0, |files| files.revision),
            offered: offered
                .or(waits_for.as_ref().map(|_| versions.newest.revision()))
                .unwrap_or(0),
            has_working_fallback: problem.is_some()
                && progress == Progress::Done
                && !versions.search.is_running(),
            is_searching: problem.is_some() && is_undecided(set),
            step_back: versions.step_back().map(|(_, step)| step),
            damage: versions.damage.clone(),
            evidence: set
                .uptake
                .loading
                .evidence()
                .and(probation)
                .and_then(|it| it.evidence),
            health: health(set),
            lacks_proof: proven == 0 && set.works() && !can_be_proven,
            unpublished: set.edits.unpublished().cloned(),
            is_tried: set.agenda.is_tried,
            problem,
            waits_for,
            progress,
            is_spare,
            proven,
        }
    }
}

/// A check or a hook is repeated at once. Whoever waits for a push should hear the result, and not edit files in between.
fn awaits_verdict(set: &Set) -> bool {
    let versions = &set.versions;
    let is_quick =
        versions.search.is_running() && versions.search.symptom() < Some(Symptom::Service);
    is_quick && set.is_changing() && !versions.newest.is_staged() && !versions.is_behind()
}

/// The first failure decides a trial. Harmless attempts never end, and the files count as rejected between them.
fn is_undecided(set: &Set) -> bool {
    let versions = &set.versions;
    let is_open = match &versions.search {
        Search::Searching(case, _) | Search::Confirming(case, _) | Search::Returning(case, _) => {
            case.symptom > Symptom::Harmless
        }
        Search::Waiting(case, files) => case.suspect == *files,
        Search::Settled | Search::Rejected(..) => false,
    };
    is_open && !versions.newest.is_staged() && !versions.is_behind()
}

fn progress(set: &Set) -> Progress {
    let loading = &set.uptake.loading;
    match (loading.evidence(), loading.failures()) {
        _ if set.versions.is_about_to_step() => Progress::Pending,
        (Some(_), _) => Progress::Done,
        (None, None) => Progress::Pending,
        (None, Some((attempts, why))) => Progress::Failed {
            attempts: *attempts,
            why: why.clone(),
            has_given_up: loading.has_given_up(),
        },
    }
}

/// Soon after a change, a service with failover speaks for a set that has no check of its own.
fn health(set: &Set) -> Option<Health> {
    let is_recent = set.uptake.has_recent_change;
    let own = set.uptake.monitor.health().clone();
    match set.usage.activity {
        Some(Activity::Failed) if is_recent => {
            Some(Health::Unhealthy("the service has failed".to_owned()))
        }
        Some(Activity::Stopped | Activity::Changing) if is_recent => Some(Health::Unchecked),
        Some(Activity::Ailing) if is_recent && !set.uptake.monitor.is_ill() => {
            Some(Health::Unchecked)
        }
        _ if set.rules.health_interval.is_none() => None,
        _ if set.is_observable() => Some(own),
        _ => Some(own.outdated()),
    }
}
