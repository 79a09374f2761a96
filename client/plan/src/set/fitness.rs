//! What a service with failover needs to know of a set.

use super::{Evidence, Files, Set};
use crate::{Time, time::Clock};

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
    /// With whether they are from the second step back.
    pub(crate) running: Option<(Files, bool)>,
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
        let is_checked_in_place = set.rules.is_app() && set.rules.has_check;
        Self {
            files,
            busy_since: set.agenda.busy_since(),
            has_edits: set.edits.need_a_person(set.rules.captures()),
            passes_check: set
                .agenda
                .passes_check()
                .or((!is_checked_in_place).then_some(true)),
        }
    }
}

impl Findings {
    pub(crate) fn of(set: &Set, clock: &Clock) -> Self {
        let versions = &set.versions;
        let own = set.proven(clock).and_then(|digest| versions.files(digest));
        let proven = own.or(versions.shelf.proven());
        let works = set.uptake.works(&set.rules, &set.usage);
        let rejection = versions.active_rejection().filter(|_| works);
        let was_loaded = !matches!(
            set.uptake.loading.evidence(),
            Some(Evidence::InPlace | Evidence::Unread)
        );
        let is_news = works && !versions.newest.is_unknown() && (was_loaded || rejection.is_some());
        let running = versions.installed.filter(|it| is_news && !it.is_staged);
        let is_staged = versions.newest.built().is_some_and(|it| it.files.is_staged);
        Self {
            proven: proven.filter(|it| !it.is_staged).copied(),
            running: running.map(|it| (it, rejection.is_some_and(|it| it.is_second_step))),
            rejected: rejection
                .filter(|it| !it.is_harmless && !is_staged)
                .map(|it| it.revision),
        }
    }
}
