//! The newest files in the store: when to build them, and whether they may be installed now.

use std::time::Duration;

use holdfast_proto::Backoff;

use super::{Digest, Files, Rules, Turns};
use crate::{
    Time,
    time::{Clock, Retry},
};

/// The result of building the newest files.
#[derive(Clone, Debug)]
pub enum Offer {
    /// The files were built.
    Files(Built),
    /// They cannot be built.
    Unavailable {
        /// The revision of the values, or 0 if there are none.
        revision: u64,
        /// Whether a quorum has confirmed that revision.
        is_confirmed: bool,
        /// The cause, for the operator.
        why: String,
    },
    /// The cluster confirms that the installed certificate was deleted.
    Deleted,
}

/// The newest files.
#[derive(Clone, Debug, Default)]
pub struct Built {
    /// Their digest and their revisions.
    pub files: Files,
    /// Whether a quorum has confirmed their revision. Otherwise they may be from a cache.
    pub is_confirmed: bool,
    /// Whether they differ from the installed ones only by what the service has saved.
    pub is_save: bool,
    /// What they lack. They are installed nevertheless.
    pub shortcoming: Option<String>,
    /// Why the values no longer follow the cluster.
    pub interruption: Option<String>,
    /// For a new certificate that one node should try first.
    pub turns: Option<Turns>,
}

#[derive(Default)]
pub(super) struct Newest {
    offer: Option<Offer>,
    /// When files with this digest were first offered.
    offered_at: Time,
    built_at: Time,
    /// The first and the last change that the offer lacks.
    changes: Option<(Time, Time)>,
    refusal: Option<Refusal>,
}

/// The newest files were not installed.
struct Refusal {
    why: String,
    /// Whether the fault is that of this node, such as a full disk.
    is_local: bool,
    retry: Retry,
}

impl Newest {
    pub(super) fn is_unknown(&self) -> bool {
        self.offer.is_none()
    }

    pub(super) fn is_deleted(&self) -> bool {
        matches!(self.offer, Some(Offer::Deleted))
    }

    pub(super) fn built(&self) -> Option<&Built> {
        match &self.offer {
            Some(Offer::Files(built)) => Some(built),
            _ => None,
        }
    }

    pub(super) fn digest(&self) -> Option<Digest> {
        self.built().map(|built| built.files.digest)
    }

    pub(super) fn is_staged(&self) -> bool {
        self.built().is_some_and(|built| built.files.is_staged)
    }

    pub(super) fn revision(&self) -> u64 {
        self.offer.as_ref().map_or(0, Offer::revision)
    }

    pub(super) fn note_change(&mut self, now: Time) {
        let first = self.changes.map_or(now, |(first, _)| first);
        self.changes = Some((first, now));
    }

    pub(super) fn has_changes(&self) -> bool {
        self.changes.is_some()
    }

    /// Values that never stop changing are built after ten times `settle`. Templates are read again with each inspection.
    pub(super) fn is_build_due(&self, clock: &Clock, rules: &Rules, is_behind: bool) -> bool {
        let interval = if is_behind { RETRY } else { rules.inspect };
        let has_settled = |(first, last): (Time, Time)| {
            clock.has_reached((last + rules.settle).min(first + rules.settle * 10))
        };
        match self.changes {
            Some(changes) => has_settled(changes),
            None => clock.has_reached(self.built_at + interval),
        }
    }

    /// A change during the build leads to another one.
    pub(super) fn begin_build(&mut self) {
        self.changes = None;
    }

    pub(super) fn accept(&mut self, now: Time, offer: Offer) {
        let before = self.digest();
        self.offer = Some(offer);
        self.built_at = now;
        if self.digest() != before {
            self.offered_at = now;
            self.refusal = None;
        }
    }

    pub(super) fn refuse(&mut self, now: Time, why: String, is_local: bool) {
        let mut retry = self.refusal.take().map(|it| it.retry).unwrap_or_default();
        retry.fail(now, REFUSAL_BACKOFF);
        self.refusal = Some(Refusal {
            why,
            is_local,
            retry,
        });
    }

    /// If the removal fails, the next build leads to another attempt.
    pub(super) fn note_removal(&mut self) {
        self.offer = Some(Offer::Unavailable {
            revision: 0,
            is_confirmed: false,
            why: "the certificate was deleted from the cluster".to_owned(),
        });
    }

    pub(super) fn note_installed(&mut self) {
        self.refusal = None;
    }

    pub(super) fn has_local_fault(&self) -> bool {
        self.refusal.as_ref().is_some_and(|it| it.is_local)
    }

    /// The files, unless they are from an outdated cache or were refused a moment ago.
    pub(super) fn installable(&self, clock: &Clock, installed: Option<&Files>) -> Option<&Built> {
        let is_due = |refusal: &Refusal| refusal.retry.is_due(clock);
        let is_allowed = !self.is_outdated(installed) && self.refusal.as_ref().is_none_or(is_due);
        self.built().filter(|_| is_allowed)
    }

    /// The node that tries a new certificate before this one.
    pub(super) fn awaited_node(&self, is_spare: bool) -> Option<&str> {
        let turns = self.built()?.turns.as_ref()?;
        turns.awaited(is_spare, self.built_at.since(self.offered_at))
    }

    /// Why they are not installed, or not completely. With the revision that is to blame, or 0.
    pub(super) fn problem(&self, installed: Option<&Files>) -> Option<(u64, String)> {
        let revision = self.revision();
        if self.is_outdated(installed) {
            let why = format!(
                "the available values are of revision {revision}, which is older than the installed one; \
                 waiting for a server that is up to date"
            );
            return Some((0, why));
        }
        let why = match (self.offer.as_ref()?, &self.refusal) {
            (Offer::Unavailable { why, .. }, _) | (_, Some(Refusal { why, .. })) => why,
            (
                Offer::Files(Built {
                    shortcoming: Some(why),
                    ..
                }),
                None,
            ) => why,
            (Offer::Files(built), None) => return Some((0, built.interruption.clone()?)),
            (Offer::Deleted, None) => return None,
        };
        Some((revision, why.clone()))
    }

    /// An older revision than the installed one is accepted from a server only.
    pub(super) fn is_outdated(&self, installed: Option<&Files>) -> bool {
        let (Some(offer), Some(installed)) = (&self.offer, installed) else {
            return false;
        };
        let is_older = (1..installed.revision).contains(&offer.revision());
        is_older && !offer.is_confirmed() && self.digest() != Some(installed.digest)
    }
}

impl Offer {
    pub(super) fn revision(&self) -> u64 {
        match self {
            Self::Files(built) => built.files.revision,
            Self::Unavailable { revision, .. } => *revision,
            Self::Deleted => 0,
        }
    }

    pub(super) fn is_confirmed(&self) -> bool {
        match self {
            Self::Files(built) => built.is_confirmed,
            Self::Unavailable { is_confirmed, .. } => *is_confirmed,
            Self::Deleted => false,
        }
    }
}

const RETRY: Duration = Duration::from_secs(2);
const REFUSAL_BACKOFF: Backoff = Backoff::new(RETRY, Duration::from_secs(60));
