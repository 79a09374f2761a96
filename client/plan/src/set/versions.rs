//! Which files belong on the disk: the newest, or kept ones in their place.
//!
//! Invariants:
//! 1. Rejected files stay away only while there are others to use instead.
//! 2. Kept files replace newer ones only after a failure, or if those are damaged.

use holdfast_proto::Backoff;

use super::{
    Case, Digest, Files, Label, Memory, Newest, Offer, Origin, Search, Secrets, Shared, Shelf,
    Source, StepBack, Task,
};
use crate::{
    Time,
    time::{Clock, Retry},
};

#[derive(Default)]
pub(super) struct Versions {
    pub(super) installed: Option<Files>,
    /// What is wrong with the installed files on the disk.
    pub(super) damage: Option<String>,
    pub(super) newest: Newest,
    pub(super) shelf: Shelf,
    pub(super) search: Search,
    pub(super) secrets: Secrets,
    pub(super) shared: Shared,
    /// See [`Memory::last_stored`].
    pub(super) last_stored: [Option<Digest>; 2],
    /// The label with which to keep the installed files. Each build of them allows one attempt.
    unkept: Option<Label>,
    /// Why kept files could not be installed, and when to try again.
    obstacle: Option<(String, Retry)>,
    /// Whether the shelf has files of a history that the cluster no longer has.
    is_shelf_void: bool,
}

/// Files that are to be installed.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub(super) source: Source,
    pub(super) files: Files,
    pub(super) label: Label,
}

impl Versions {
    pub(super) fn resume(installed: Option<Files>, memory: &Memory) -> Self {
        Self {
            installed,
            shelf: Shelf::new(memory.kept.clone()),
            search: memory.search.clone(),
            secrets: Secrets::resume(memory.worked_secret),
            last_stored: memory.last_stored,
            unkept: Some(Label::Change),
            ..Self::default()
        }
    }

    pub(super) fn digest(&self) -> Option<Digest> {
        self.installed.map(|files| files.digest)
    }

    /// The kept or installed files with this digest.
    pub(super) fn files(&self, digest: Digest) -> Option<&Files> {
        let is_it = |files: &Files| files.digest == digest;
        self.shelf
            .find(is_it)
            .or(self.installed.as_ref().filter(|it| is_it(it)))
    }

    /// Whether the installed files belong to a push or a rollout that is not published yet.
    pub(super) fn is_on_trial(&self) -> bool {
        self.installed.is_some_and(|files| files.is_staged)
    }

    /// Whether the search has chosen other files than the installed ones.
    pub(super) fn is_stepping(&self) -> bool {
        self.search
            .files()
            .is_some_and(|files| self.digest() != Some(files))
    }

    /// Like [`Self::is_stepping`], unless an attempt to install those files has failed.
    pub(super) fn is_about_to_step(&self) -> bool {
        let needs_newest = self
            .search
            .files()
            .is_some_and(|it| self.shelf.slot_of(it).is_none());
        let is_stuck = self.obstacle.is_some() || (needs_newest && self.is_behind());
        self.is_stepping() && !is_stuck
    }

    /// If earlier files are installed because of a failure: its case, and how far the set has gone back.
    pub(super) fn step_back(&self) -> Option<(&Case, StepBack)> {
        let (case, files) = self.search.open()?;
        let step = if self.search.is_running() {
            StepBack::Unconfirmed
        } else if self.last_stored.contains(&Some(files)) {
            StepBack::First
        } else {
            StepBack::Second
        };
        (files != case.suspect && !self.is_stepping()).then_some((case, step))
    }

    /// The kept states before the installed files, newest first.
    pub(super) fn earlier(&self) -> impl Iterator<Item = Digest> {
        let states = || self.usable().map(|it| it.files.digest);
        let installed = states().position(|it| Some(it) == self.digest());
        states().skip(installed.map_or(0, |position| position + 1))
    }

    pub(super) fn accept(&mut self, now: Time, offer: Offer) {
        let before = self.newest.digest();
        if let Some(installed) = &mut self.installed
            && offer.is_confirmed()
            && offer.revision() < installed.revision
        {
            // After a revert of the cluster, that revision would hide that the set is behind.
            installed.since = offer.revision();
            installed.revision = offer.revision();
            self.void_shelf();
        }
        self.newest.accept(now, offer);
        let Some(built) = self.newest.built() else {
            return;
        };
        let files = built.files;
        // A cache may lack the revision that has failed.
        let is_current = built.is_confirmed
            || self
                .search
                .case()
                .is_none_or(|it| files.revision >= it.revision);
        if is_current && !files.is_staged {
            self.shelf.extend(&files, before);
            self.search.follow_revert(&files);
            if self.last_stored[0] != Some(files.digest) {
                self.last_stored = [Some(files.digest), self.last_stored[0]];
            }
        }
        if let Some(installed) = self
            .installed
            .as_mut()
            .filter(|it| it.digest == files.digest)
        {
            installed.extend(&files, before);
            self.unkept.get_or_insert(Label::Change);
            if is_current && !self.is_suspect(files.digest) {
                self.search.dismiss();
            }
        }
    }

    /// The files to install now. `waits` says that another node tries the newest files first.
    pub(super) fn wanted(&self, clock: &Clock, waits: bool) -> Option<Wanted> {
        let is_allowed = |digest| !self.is_suspect(digest) || self.search.files() == Some(digest);
        let newest = self.newest.installable(clock, self.installed.as_ref());
        let wanted = match newest.filter(|it| !waits && is_allowed(it.files.digest)) {
            Some(built) => Wanted {
                source: Source::Newest,
                files: built.files,
                label: if built.is_save {
                    Label::Save
                } else {
                    Label::Change
                },
            },
            None => self.stand_in(clock)?,
        };
        let is_in_place = self.digest() == Some(wanted.files.digest) && self.damage.is_none();
        (!is_in_place).then_some(wanted)
    }

    /// Whether these files come from the store, and are no step of a search.
    pub(super) fn is_change(&self, wanted: &Wanted) -> bool {
        wanted.source == Source::Newest && !self.is_suspect(wanted.files.digest)
    }

    pub(super) fn note_installed(&mut self, wanted: Wanted) {
        // Files from a cache may not know the latest revision that gives them.
        let same = self.installed.filter(|it| it.digest == wanted.files.digest);
        let later = same.filter(|it| it.revision > wanted.files.revision);
        self.installed = Some(later.unwrap_or(wanted.files));
        self.damage = None;
        self.obstacle = None;
        self.unkept = Some(wanted.label);
        if self.newest.digest() == Some(wanted.files.digest) {
            self.newest.note_installed();
        }
        if self.is_change(&wanted) {
            self.search.dismiss();
        }
    }

    /// Files were not installed. `is_local` says that this node is at fault, and not the files.
    pub(super) fn refuse(&mut self, now: Time, source: Source, why: String, is_local: bool) {
        if source == Source::Newest {
            return self.newest.refuse(now, why, is_local);
        }
        let mut retry = self.obstacle.take().map(|(_, it)| it).unwrap_or_default();
        retry.fail(now, OBSTACLE_BACKOFF);
        self.obstacle = Some((why, retry));
    }

    /// The disk has neither the old files nor the new ones.
    pub(super) fn note_interruption(&mut self) {
        if let Some(installed) = &mut self.installed {
            installed.digest = Digest::default();
            self.damage = Some("the installation was interrupted".to_owned());
        }
    }

    pub(super) fn note_removed(&mut self) {
        self.installed = None;
        self.damage = None;
        self.void_shelf();
    }

    /// Whether the newest files cannot be built or installed.
    pub(super) fn is_behind(&self) -> bool {
        self.newest.problem(self.installed.as_ref()).is_some()
    }

    /// Why the set is not up to date, with the revision that is to blame, or 0.
    pub(super) fn problem(&self) -> Option<(u64, String)> {
        let of_search = || {
            let case = self.search.case()?;
            let why = match &self.search {
                _ if self.digest() != Some(case.suspect) => &case.why,
                Search::Confirming(..) => SECOND_TRY,
                _ => &self.obstacle.as_ref()?.0,
            };
            // A correction that is about to be installed is not to blame.
            let is_newest = self.newest.digest() == Some(case.suspect);
            let revision = if is_newest {
                self.newest.revision()
            } else {
                case.revision
            };
            Some((revision, why.to_owned()))
        };
        self.newest
            .problem(self.installed.as_ref())
            .or_else(of_search)
    }

    /// Ends a search whose files are no longer available.
    pub(super) fn review_search(&mut self) {
        let (Some(files), Some(newest)) = (self.search.files(), self.newest.digest()) else {
            return;
        };
        let is_kept = self.usable().any(|it| it.files.digest == files);
        let is_in_place = self.is_suspect(files) && !self.is_stepping();
        if !is_kept && !is_in_place && files != newest {
            self.search.dismiss();
        }
    }

    /// Discards the states that are no longer needed. Then keeps the installed files, if the service `has_got` them.
    pub(super) fn tidy(&mut self, has_got: bool, candidate: Option<Digest>) -> Option<Task> {
        let installed = self
            .digest()
            .filter(|_| !self.search.is_running() && !self.is_on_trial())?;
        let is_chosen = self.search.files().or(self.newest.digest()) == Some(installed);
        if let Some(slot) = self
            .shelf
            .needless(is_chosen.then_some(installed), candidate)
        {
            return Some(Task::Discard(slot));
        }
        let is_new = self.shelf.slot_of(installed).is_none() && !self.is_stepping();
        let label = self.unkept.take_if(|_| has_got && is_new)?;
        self.shelf.keep(Origin::Installed, Some(label))
    }

    /// Empties the shelf after the cluster has lost its history, or the certificate.
    pub(super) fn discard_void(&mut self) -> Option<Task> {
        let filled = self.shelf.filled().next().filter(|_| self.is_shelf_void);
        self.is_shelf_void = filled.is_some();
        filled.map(|(slot, _)| Task::Discard(slot))
    }

    fn is_suspect(&self, files: Digest) -> bool {
        self.search.case().is_some_and(|case| case.suspect == files)
    }

    /// The kept states that may replace the installed files, newest first. None is older than what is proven on any node, or
    /// has an outdated secret.
    fn usable(&self) -> impl Iterator<Item = Wanted> {
        let installed = self.installed.unwrap_or_default();
        let proven = self.shelf.proven();
        let limit = self.shared.limit().max(proven.map_or(0, |it| it.since));
        self.shelf.states().filter_map(move |(slot, files)| {
            let goes_back = files.digest != installed.digest && files.revision < installed.revision;
            let is_barred = goes_back && (files.is_irreversible || installed.is_irreversible);
            let is_duplicate = self.shelf.slot_of(files.digest) != Some(slot);
            let is_recent = files.revision >= limit
                && (files.digest == installed.digest || self.secrets.allow(files));
            let is_usable = is_recent && !is_barred && !is_duplicate;
            is_usable.then_some(Wanted {
                source: Source::Kept(slot),
                files: *files,
                label: Label::Change,
            })
        })
    }

    /// The kept files that belong on the disk while the newest do not.
    fn stand_in(&self, clock: &Clock) -> Option<Wanted> {
        let must_wait = self
            .obstacle
            .as_ref()
            .is_some_and(|(_, it)| !it.is_due(clock));
        if self.is_shelf_void || must_wait {
            return None;
        }
        if let Some(chosen) = self
            .usable()
            .find(|it| self.search.files() == Some(it.files.digest))
        {
            return Some(chosen);
        }
        // The shelf shares its disk with the cache, so it may be as outdated.
        if self.newest.is_outdated(self.installed.as_ref()) {
            return None;
        }
        let best = self.usable().next()?;
        let is_newer = best.files.revision > self.installed.unwrap_or_default().revision;
        (self.damage.is_some() || is_newer).then_some(best)
    }

    fn void_shelf(&mut self) {
        self.is_shelf_void = true;
        self.search.dismiss();
    }
}

const SECOND_TRY: &str = "the service has failed with the newest files, and tries them once more";
const OBSTACLE_BACKOFF: Backoff = Backoff::from_millis(2_000, 60_000);
