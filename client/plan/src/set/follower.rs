//! Follows what the node that runs the service has found out: which files are proven, and which are rejected.

use holdfast_proto::Backoff;

use super::{Digest, Files, Origin, Shared, StepBack, Task, Versions};
use crate::time::{Clock, Retry};

/// The other node names revisions, so this one has to find out which files they give.
#[derive(Default)]
pub(super) struct Follower {
    proven: Lookup,
    running: Lookup,
    rejected: Lookup,
}

#[derive(Default)]
struct Lookup {
    revision: u64,
    templates: Option<u64>,
    /// The templates on the disk, which the executor uses if it lacks the wanted ones.
    local_templates: Option<u64>,
    digest: Option<Digest>,
    retry: Retry,
}

impl Follower {
    /// Keeps the files that are proven on another node.
    pub(super) fn follow_proof(&mut self, clock: &Clock, versions: &mut Versions) -> Option<Task> {
        let Shared {
            proven,
            templates,
            is_proven_by_start,
            ..
        } = versions.shared;
        self.proven.ask(versions, proven, templates);
        let shelf = &mut versions.shelf;
        let is_current =
            |own: &Files| own.since > proven || (own.are_of(proven) && own.templates == templates);
        let is_covered = shelf.is_full() || shelf.find(|it| it.since <= proven).is_some();
        if proven == 0
            || shelf.proven().is_some_and(is_current)
            || (is_covered && !is_proven_by_start)
        {
            return None;
        }
        // This node may have missed a change and its undoing, so it asks the history before it relies on a range of revisions.
        let has_asked = self.proven.retry.failures > 0;
        let known = shelf.find(|it| it.are_of(proven) && it.templates == templates && has_asked);
        let digest = self.proven.digest.or(known.map(|it| it.digest));
        let Some(files) = shelf.find(|it| Some(it.digest) == digest).copied() else {
            return self.proven.next(clock, versions);
        };
        if is_proven_by_start {
            shelf.prove(files.digest);
            shelf.extend(
                &Files {
                    revision: proven,
                    ..files
                },
                digest,
            );
        }
        None
    }

    /// Lets a spare use the holder's files while the newest have failed there, or cannot be installed here.
    pub(super) fn follow_holder(&mut self, clock: &Clock, versions: &mut Versions) -> Option<Task> {
        let shared = versions.shared;
        if versions
            .search
            .case()
            .is_some_and(|it| shared.running >= it.revision)
        {
            versions.search.dismiss();
        }
        self.rejected.ask(versions, shared.rejected, None);
        self.running.ask(versions, shared.running, shared.templates);
        if shared.has_gone_back()
            && self.rejected.digest.is_none()
            && let Some(task) = self.rejected.next(clock, versions)
        {
            return Some(task);
        }
        let rejected = self
            .rejected
            .digest
            .filter(|it| shared.has_gone_back() && versions.newest.digest() == Some(*it));
        // The holder may know the same files by a later revision, and a spare must not seem to be behind it.
        if let Some(installed) = &mut versions.installed
            && self.running.digest == Some(installed.digest)
            && installed.revision < shared.running
        {
            (installed.since, installed.revision) = (shared.running, shared.running);
        }
        let installed = versions.installed.unwrap_or_default();
        let is_behind = installed.revision < shared.running && versions.is_behind();
        if rejected.is_none() && !is_behind {
            return None;
        }
        let is_used =
            |it: &Files| it.are_of(shared.running) || Some(it.digest) == self.running.digest;
        let Some(used) = versions.shelf.find(is_used).map(|it| it.digest) else {
            return self.running.next(clock, versions);
        };
        let suspect = rejected.filter(|it| *it != used)?;
        versions.search.adopt(&shared, suspect, used);
        versions.last_stored[1] = (shared.step_back != StepBack::Second).then_some(used);
        None
    }

    pub(super) fn note_identified(&mut self, revision: u64, digest: Digest) {
        for lookup in [&mut self.proven, &mut self.running, &mut self.rejected] {
            if lookup.revision == revision {
                (lookup.digest, lookup.retry) = (Some(digest), Retry::default());
            }
        }
    }
}

impl Lookup {
    /// Forgets the answer to any other question.
    fn ask(&mut self, versions: &Versions, revision: u64, templates: Option<u64>) {
        let local_templates = versions.newest.built().and_then(|it| it.files.templates);
        if (self.revision, self.templates, self.local_templates)
            != (revision, templates, local_templates)
        {
            *self = Self {
                revision,
                templates,
                local_templates,
                ..Self::default()
            };
        }
    }

    /// Identifies the files, and then puts them on the shelf.
    fn next(&mut self, clock: &Clock, versions: &mut Versions) -> Option<Task> {
        if !self.retry.is_due(clock) {
            return None;
        }
        self.retry.fail(clock.now, BACKOFF);
        match self.digest {
            None => Some(Task::Identify(self.revision, self.templates)),
            Some(_) => versions
                .shelf
                .keep(Origin::History(self.revision, self.templates), None),
        }
    }
}

const BACKOFF: Backoff = Backoff::from_millis(500, 300_000);
