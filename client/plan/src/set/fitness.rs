//! What a service with failover needs to know of a set.

use super::{Case, Evidence, Files, Set, StepBack, Symptom};
use crate::Time;

/// Whether a service could start with the files of a set.
pub(crate) struct Fitness {
    pub(crate) files: FileState,
    /// Since when a change is being installed.
    pub(crate) busy_since: Option<Time>,
    /// Whether there are edits that wait for a person.
    pub(crate) has_edits: bool,
    /// Whether the check of an app has passed as a spare. `None` until it has run.
    pub(crate) passes_check: Option<bool>,
}

pub(crate) enum FileState {
    Missing,
    Newest,
    /// The newest files are not installed, and the installed ones are of no use.
    Broken,
    /// The newest files are not installed.
    Older {
        revision: u64,
        /// Whether the files are kept, and nothing on this node has stopped a change.
        is_sound: bool,
        /// Whether the set receives no values at all.
        is_cut_off: bool,
    },
}

/// What a holder can tell the other nodes.
pub(crate) struct Findings {
    pub(crate) proven: Option<Files>,
    /// The files with which the service works.
    pub(crate) running: Option<Files>,
    pub(crate) step_back: StepBack,
    pub(crate) rejected: Option<u64>,
}

impl Fitness {
    pub(crate) fn of(set: &Set) -> Self {
        let versions = &set.versions;
        let files = match (versions.installed, versions.problem()) {
            _ if set.closed.as_ref().is_some_and(|why| !why.is_empty()) => FileState::Broken,
            (Some(_), None) if set.agenda.has_inspected() => FileState::Newest,
            (_, None) => FileState::Missing,
            (Some(installed), Some((offered, _))) if versions.damage.is_none() => {
                FileState::Older {
                    revision: installed.revision,
                    is_sound: versions.shelf.slot_of(installed.digest).is_some()
                        && !versions.newest.has_local_fault(),
                    is_cut_off: offered == 0,
                }
            }
            (_, Some(_)) => FileState::Broken,
        };
        Self {
            files,
            busy_since: set.agenda.busy_since,
            has_edits: set.edits.need_a_person(set.rules.captures()),
            passes_check: set
                .agenda
                .passes_check()
                .or((!set.rules.checks_in_place()).then_some(true)),
        }
    }
}

impl Findings {
    pub(crate) fn of(set: &Set) -> Self {
        let versions = &set.versions;
        let works = set.works() && !set.is_searching() && !versions.newest.is_unknown();
        let (case, step_back) = versions.step_back().filter(|_| works).unzip();
        let was_loaded = !matches!(
            set.uptake.loading.evidence(),
            Some(Evidence::InPlace | Evidence::Unread)
        );
        let is_news = works && (was_loaded || case.is_some());
        // The second attempt confirms a harmless failure. Spares wait for a certificate anyway, and must try it after a takeover.
        let is_confirmed = |case: &Case| {
            case.symptom != Symptom::Harmless || (case.rounds() > 1 && !set.rules.is_certificate())
        };
        let rejection = case.filter(|it| is_confirmed(it) && !versions.newest.is_staged());
        Self {
            proven: set.proven().or(versions.shelf.proven()).copied(),
            running: versions.installed.filter(|it| is_news && !it.is_staged),
            step_back: step_back.unwrap_or_default(),
            rejected: rejection.map(|it| it.revision),
        }
    }
}
