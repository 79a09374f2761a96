//! Which files belong on the disk: the newest, or kept ones in their place.
//!
//! Invariants:
//! 1. Rejected files stay away only while there are others to use instead.
//! 2. Kept files replace newer ones only after a failure, or if those are damaged.

use holdfast_proto::Backoff;

use super::{
    Digest, Fallback, Files, Newest, Offer, Origin, Rejection, Shared, Shelf, Slot, Source, Step,
    Stored, Task,
};
use crate::{
    Time,
    time::{Clock, Retry},
};

#[derive(Default)]
pub(super) struct Versions {
    pub(super) installed: Option<Files>,
    /// What is wrong with them on the disk.
    pub(super) damage: Option<String>,
    pub(super) newest: Newest,
    pub(super) shelf: Shelf,
    pub(super) fallback: Fallback,
    /// Why kept files could not be installed, and when to try again.
    obstacle: Option<(String, Retry)>,
    /// The last revision that the holder has rejected, with its files if they could be found out.
    rejected_by_holder: (u64, Option<Digest>),
    /// The revision that the holder uses, with its files once they are fetched. The shelf may know them by a later revision.
    used_by_holder: (u64, Option<Digest>),
    /// Files that the service has not read, and the same with a request to restart. A failure of these is one of those.
    restart: Option<(Digest, Digest)>,
    /// Whether the shelf has files of a history that the cluster no longer has.
    is_shelf_void: bool,
}

/// Files that are to be installed.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub(super) source: Source,
    pub(super) files: Files,
}

impl Versions {
    pub(super) fn resume(
        installed: Option<Files>,
        previous: Option<Slot>,
        rejection: Option<Rejection>,
    ) -> Self {
        Self {
            installed,
            shelf: Shelf::new(previous),
            fallback: Fallback::new(rejection),
            ..Self::default()
        }
    }

    pub(super) fn digest(&self) -> Option<Digest> {
        self.installed.map(|files| files.digest)
    }

    /// The kept or installed files with this digest.
    pub(super) fn files(&self, digest: Digest) -> Option<&Files> {
        let kept = self
            .shelf
            .slot_of(digest)
            .and_then(|slot| self.shelf.get(slot));
        kept.or(self.installed.as_ref().filter(|it| it.digest == digest))
    }

    pub(super) fn rejection(&self) -> Option<&Rejection> {
        self.fallback.rejection.as_ref()
    }

    /// The rejection, once other files are installed.
    pub(super) fn active_rejection(&self) -> Option<&Rejection> {
        let instead = self.shelf.get(self.rejection()?.instead)?;
        self.rejection()
            .filter(|_| self.digest() == Some(instead.digest))
    }

    /// Whether other files are about to replace the installed ones after a failure.
    pub(super) fn is_stepping(&self) -> bool {
        match self.rejection() {
            Some(_) => self.active_rejection().is_none(),
            None => self.newest.digest().is_some_and(|newest| {
                self.fallback.has_tried(newest) && self.digest() != Some(newest)
            }),
        }
    }

    /// Returns whether the offer ends a rejection.
    pub(super) fn accept(&mut self, now: Time, offer: Offer) -> bool {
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
            return false;
        };
        self.shelf.extend(&built.files, before);
        if let Some((unread, restarted)) = self.restart
            && unread == built.files.digest
            && self.fallback.rejects(restarted)
        {
            self.fallback.blame(&built.files);
        }
        let installed = self.installed.as_mut();
        let Some(installed) = installed.filter(|it| it.digest == built.files.digest) else {
            return false;
        };
        installed.extend(&built.files, before);
        self.shelf.note_values();
        // A cache may lack the rejected revision.
        let ends = |it: &mut Rejection| {
            it.digest != built.files.digest
                && (built.is_confirmed || built.files.revision >= it.revision)
        };
        self.fallback.rejection.take_if(ends).is_some()
    }

    pub(super) fn note_restart(&mut self, unread: Digest, restarted: Digest) {
        self.restart = Some((unread, restarted));
    }

    pub(super) fn shelved(&mut self, slots: [Stored; 3]) {
        for slot in slots {
            if let Stored::Files(files) = slot
                && files.are_of(self.used_by_holder.0)
            {
                self.used_by_holder.1 = Some(files.digest);
            }
        }
        self.shelf.update(slots);
        // Files that have become proven move to their slot.
        if let Some(rejection) = &mut self.fallback.rejection
            && let Some(instead) = self.shelf.get(rejection.instead)
        {
            rejection.instead = self
                .shelf
                .slot_of(instead.digest)
                .unwrap_or(rejection.instead);
        }
        let kept = Slot::ALL.into_iter().filter_map(|it| self.shelf.get(it));
        // After a restart, only the shelf knows whether the installed files are those of a trial.
        for files in kept {
            if let Some(installed) = &mut self.installed
                && (files.revision > installed.revision || files.is_staged)
            {
                installed.extend(files, None);
            }
        }
    }

    /// `waits`: another node tries the newest files first.
    pub(super) fn wanted(&self, clock: &Clock, shared: &Shared, waits: bool) -> Option<Wanted> {
        let newest = self.newest.installable(clock, self.installed.as_ref());
        let newest = newest.filter(|it| !waits && !self.fallback.rejects(it.files.digest));
        let wanted = match newest {
            Some(built) => Wanted {
                source: Source::Newest,
                files: built.files,
            },
            None => self.stand_in(clock, shared)?,
        };
        let is_in_place = self.digest() == Some(wanted.files.digest) && self.damage.is_none();
        (!is_in_place).then_some(wanted)
    }

    /// Returns whether the installation ends a rejection.
    pub(super) fn note_installed(&mut self, wanted: Wanted) -> bool {
        // Files from a cache may not know the latest revision that gives them.
        let same = self.installed.filter(|it| it.digest == wanted.files.digest);
        let later = same.filter(|it| it.revision > wanted.files.revision);
        self.installed = Some(later.unwrap_or(wanted.files));
        self.damage = None;
        self.obstacle = None;
        if self.newest.digest() == Some(wanted.files.digest) {
            self.newest.note_installed();
        }
        if wanted.source != Source::Newest {
            return false;
        }
        self.shelf.note_values();
        self.fallback.rejection.take().is_some()
    }

    /// `is_local`: the fault is that of this node, and not of the files.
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
        let of_rejection = self.rejection().and_then(|rejection| {
            // A correction that is about to be installed is not to blame.
            let revision = match self.newest.digest() == Some(rejection.digest) {
                true => self.newest.revision(),
                false => rejection.revision,
            };
            let is_replaced = self.digest() != Some(rejection.digest);
            let obstacle = self.obstacle.as_ref().map(|(why, _)| why);
            let why = is_replaced.then_some(&rejection.why).or(obstacle)?;
            Some((revision, why.clone()))
        });
        self.newest
            .problem(self.installed.as_ref())
            .or(of_rejection)
    }

    /// The next files to try after a failure of the installed ones.
    pub(super) fn next_step(&self, shared: &Shared, is_harmless: bool) -> Option<Step> {
        let installed = self.installed.as_ref()?;
        let step = |slot: Slot, is_second: bool| {
            let files = self.shelf.usable(slot, installed, shared)?;
            let is_other = files.digest != installed.digest && !self.fallback.rejects(files.digest);
            is_other.then_some(Step {
                slot,
                is_second,
                is_harmless,
            })
        };
        match (self.rejection(), self.shelf.previous) {
            (Some(_), _) => step(Slot::Proven, true),
            (None, Some(previous)) => step(previous, false).or_else(|| step(Slot::Proven, true)),
            (None, None) => step(Slot::Proven, false),
        }
    }

    /// Lets the rejected files return if nothing can take their place any more.
    pub(super) fn review_rejection(&mut self, shared: &Shared) {
        let installed = self.installed.unwrap_or_default();
        let shelf = &self.shelf;
        let newest = self.newest.digest();
        self.fallback.rejection.take_if(|it| {
            let instead = shelf.usable(it.instead, &installed, shared);
            newest == Some(it.digest) && instead.is_none_or(|files| files.digest == it.digest)
        });
    }

    /// Makes the installed files the first step back, before a change replaces them. They may have to be kept first.
    pub(super) fn make_previous(&mut self, candidate: Option<Digest>) -> Option<Task> {
        let Some(slot) = self.shelf.slot_of(self.digest()?) else {
            let free = self.shelf.free_slot(&[candidate])?;
            return self.shelf.keep_installed(free);
        };
        self.shelf.previous = Some(slot).filter(|slot| *slot != Slot::Proven);
        None
    }

    /// Puts proven files into their slot.
    pub(super) fn prove(&mut self, clock: &Clock, digest: Digest) -> Option<Task> {
        match self.shelf.slot_of(digest) {
            Some(Slot::Proven) => None,
            Some(slot) => self.shelf.copy(clock, Slot::Proven, Origin::Slot(slot)),
            None if self.digest() == Some(digest) => self.shelf.keep_installed(Slot::Proven),
            None => None,
        }
    }

    /// Keeps the installed files if they are `worth_keeping`, and drops what is no longer needed.
    pub(super) fn tidy(&mut self, worth_keeping: bool, candidate: Option<Digest>) -> Option<Task> {
        let instead = self.rejection().and_then(|it| self.shelf.get(it.instead));
        let wanted = [self.digest(), candidate, instead.map(|files| files.digest)];
        let is_kept = self
            .digest()
            .is_none_or(|it| self.shelf.slot_of(it).is_some());
        let free = self.shelf.free_slot(&wanted);
        if let Some(free) = free.filter(|slot| self.shelf.previous != Some(*slot))
            && worth_keeping
            && !is_kept
            && let Some(task) = self.shelf.keep_installed(free)
        {
            return Some(task);
        }
        self.shelf.needless_slot(&wanted).map(Task::Discard)
    }

    /// Empties the shelf after the cluster has lost its history, or the certificate.
    pub(super) fn discard_void(&mut self) -> Option<Task> {
        let slot = self.shelf.filled_slot().filter(|_| self.is_shelf_void);
        self.is_shelf_void = slot.is_some();
        slot.map(Task::Discard)
    }

    /// Fetches the files that are proven on another node.
    pub(super) fn follow_proof(&mut self, clock: &Clock, shared: &Shared) -> Option<Task> {
        let local_templates = self.newest.built().map(|built| built.files.templates);
        let is_known = |proven: &Files| {
            let has_templates = proven.templates == shared.templates
                || local_templates != Some(shared.templates)
                || proven.since > shared.proven;
            proven.revision >= shared.proven && has_templates
        };
        if shared.proven == 0 || self.shelf.proven().is_some_and(is_known) {
            return None;
        }
        // This node may have missed a change and its undoing, so the history knows better about the revisions in between.
        let is_sure = |it: &Files| it.since == shared.proven || self.shelf.has_failed();
        let is_it = |it: &Files| {
            it.are_of(shared.proven) && is_sure(it) && it.templates == shared.templates
        };
        let origin = match self.shelf.find(is_it) {
            Some(slot) => Origin::Slot(slot),
            None => Origin::History(shared.proven, shared.templates),
        };
        self.shelf.copy(clock, Slot::Proven, origin)
    }

    /// Lets a spare use the holder's files while the newest have failed there, or cannot be installed here.
    pub(super) fn follow_holder(&mut self, clock: &Clock, shared: &Shared) -> Option<Task> {
        let running = shared.running.max(shared.proven);
        self.fallback.rejection.take_if(|it| running >= it.revision);
        let has_rejected = shared.rejected > running && running > 0;
        if has_rejected && self.rejected_by_holder.0 != shared.rejected {
            self.rejected_by_holder = (shared.rejected, None);
            return Some(Task::Identify(shared.rejected));
        }
        let newest = self.newest.built().map(|built| built.files);
        let rejected =
            newest.filter(|it| has_rejected && Some(it.digest) == self.rejected_by_holder.1);
        let is_behind = self.installed.is_none_or(|it| it.revision < running)
            && running > 0
            && self.is_behind();
        if rejected.is_none() && !is_behind {
            return None;
        }
        let is_used =
            |it: &Files| it.are_of(running) || self.used_by_holder == (running, Some(it.digest));
        let Some(slot) = self.shelf.find(is_used) else {
            self.used_by_holder = (running, None);
            let free = self.shelf.free_slot(&[self.digest()])?;
            let task = self
                .shelf
                .copy(clock, free, Origin::History(running, shared.templates))?;
            self.shelf.previous = Some(free);
            return Some(task);
        };
        self.shelf.previous = Some(slot).filter(|slot| *slot != Slot::Proven);
        let rejected = rejected.filter(|it| self.shelf.slot_of(it.digest) != Some(slot))?;
        let why =
            "the last good files were restored, because the service failed on the active node";
        let earlier = self.fallback.rejection.take();
        let earlier = earlier.filter(|it| it.digest == rejected.digest);
        self.fallback.rejection = Some(Rejection {
            digest: rejected.digest,
            revision: shared.rejected,
            why: earlier.map_or_else(|| why.to_owned(), |it| it.why),
            instead: slot,
            is_second_step: shared.is_second_step,
            is_harmless: false,
            is_confirmed: true,
        });
        None
    }

    pub(super) fn note_identified(&mut self, digest: Digest) {
        self.rejected_by_holder.1 = Some(digest);
    }

    /// The kept files that belong on the disk while the newest do not.
    fn stand_in(&self, clock: &Clock, shared: &Shared) -> Option<Wanted> {
        let must_wait = self
            .obstacle
            .as_ref()
            .is_some_and(|(_, it)| !it.is_due(clock));
        if self.is_shelf_void || must_wait {
            return None;
        }
        let installed = self.installed.unwrap_or_default();
        let usable = |slot: Slot| {
            let files = *self.shelf.usable(slot, &installed, shared)?;
            let source = Source::Kept(slot);
            (!self.fallback.rejects(files.digest)).then_some(Wanted { source, files })
        };
        if let Some(instead) = self.rejection().and_then(|it| usable(it.instead)) {
            return Some(instead);
        }
        // The shelf shares its disk with the cache, so it may be as outdated.
        if self.newest.is_outdated(self.installed.as_ref()) {
            return None;
        }
        let same = self.shelf.slot_of(installed.digest);
        let slots = [Some(Slot::Proven), self.shelf.previous, same];
        let all = slots.into_iter().flatten().filter_map(usable);
        let best = all.max_by_key(|wanted| wanted.files.revision)?;
        (self.damage.is_some() || best.files.revision > installed.revision).then_some(best)
    }

    fn void_shelf(&mut self) {
        self.is_shelf_void = true;
        self.shelf.previous = None;
        self.fallback.forget();
    }
}

const OBSTACLE_BACKOFF: Backoff = Backoff::from_millis(2_000, 60_000);
