//! Which files have failed, what is used instead, and how often that was tried.

use holdfast_proto::Backoff;
use serde::{Deserialize, Serialize};

use super::{Digest, Files, Slot};
use crate::{
    Time,
    time::{Clock, Retry},
};

/// Files that have failed, and what is used instead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejection {
    /// Of the files that have failed.
    pub digest: Digest,
    /// The first revision that is known to give them.
    pub revision: u64,
    /// For the operator.
    pub why: String,
    /// The files in their place.
    pub instead: Slot,
    /// Whether those lack more than the last change. Nothing is then captured.
    pub is_second_step: bool,
    /// Whether another attempt would leave the service running.
    pub is_harmless: bool,
    /// Whether the service is known to work with earlier files, here or on another node.
    pub is_confirmed: bool,
}

/// What has gone wrong with the installed files, as the end of a sentence.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// A check, a hook or a probe has refused them.
    Refusal { why: String, is_harmless: bool },
    /// The service has not become healthy after a start.
    Start(String),
    /// It has ended after it was healthy.
    End(String),
    /// It is unhealthy for long.
    Illness(String),
}

#[derive(Default)]
pub(super) struct Fallback {
    pub(super) rejection: Option<Rejection>,
    /// The files that were last rejected. The counts below are theirs.
    subject: Option<Digest>,
    /// The attempts after a harmless rejection.
    attempts: Retry,
    /// The rounds in which nothing has worked.
    rounds: Retry,
    /// Whether earlier files have worked in their place.
    was_confirmed: bool,
}

impl Failure {
    pub(super) fn why(&self) -> &str {
        match self {
            Self::Refusal { why, .. } | Self::Start(why) | Self::End(why) | Self::Illness(why) => {
                why
            }
        }
    }
}

impl Fallback {
    pub(super) fn new(rejection: Option<Rejection>) -> Self {
        Self {
            subject: rejection.as_ref().map(|it| it.digest),
            rejection,
            ..Self::default()
        }
    }

    pub(super) fn rejects(&self, digest: Digest) -> bool {
        let rejection = self.rejection.as_ref();
        rejection.is_some_and(|it| it.digest == digest)
    }

    /// Whether these files were installed, and have failed, before.
    pub(super) fn has_tried(&self, digest: Digest) -> bool {
        self.subject == Some(digest)
    }

    pub(super) fn rounds(&self, digest: Digest) -> u32 {
        match self.has_tried(digest) || self.rejection.is_some() {
            true => self.rounds.failures,
            false => 0,
        }
    }

    /// Whether a failure may lead to the next step. A hook that fails with all files only says that the service is stopped.
    pub(super) fn heeds(&self, clock: &Clock, installed: Digest, failure: &Failure) -> bool {
        match (&self.rejection, failure) {
            (Some(rejection), Failure::Refusal { .. }) => !rejection.is_confirmed,
            (Some(_), _) => true,
            (None, _) if self.rounds(installed) == 0 => true,
            (None, Failure::Refusal { .. }) => self.was_confirmed,
            (None, _) => self.rounds.is_due(clock),
        }
    }

    /// Puts the files of `instead` in the place of `failed`, or of an earlier step.
    pub(super) fn reject(&mut self, now: Time, failed: &Files, step: Step, why: String) {
        if let Some(rejection) = &mut self.rejection {
            rejection.is_confirmed = false;
        } else {
            self.focus(failed.digest);
            self.attempts.fail(now, ATTEMPT_BACKOFF);
        }
        let rejection = self.rejection.get_or_insert(Rejection {
            digest: failed.digest,
            revision: failed.since,
            why,
            instead: step.slot,
            is_second_step: false,
            is_harmless: true,
            is_confirmed: self.was_confirmed,
        });
        rejection.instead = step.slot;
        rejection.is_second_step = step.is_second;
        rejection.is_harmless &= step.is_harmless;
    }

    /// The rejection is now one of these files.
    pub(super) fn blame(&mut self, files: &Files) {
        if let Some(rejection) = &mut self.rejection {
            (rejection.digest, rejection.revision) = (files.digest, files.since);
            self.subject = Some(files.digest);
        }
    }

    /// The service works with earlier files than these.
    pub(super) fn confirm(&mut self, failed: Digest) {
        self.focus(failed);
        self.was_confirmed = true;
        if let Some(rejection) = &mut self.rejection {
            rejection.is_confirmed = true;
        }
    }

    /// Whether harmlessly rejected files get another attempt now.
    pub(super) fn is_attempt_due(&self, clock: &Clock, most: Option<u32>) -> bool {
        let is_harmless = self.rejection.as_ref().is_some_and(|it| it.is_harmless);
        let has_more = most.is_none_or(|most| self.attempts.failures < most);
        is_harmless && has_more && self.attempts.is_due(clock)
    }

    /// Nothing has worked in the place of these files.
    pub(super) fn end_round(&mut self, now: Time, newest: Digest) {
        self.focus(newest);
        self.was_confirmed = false;
        self.rounds.fail(now, ROUND_BACKOFF);
    }

    /// The newest files work, or others have replaced them.
    pub(super) fn forget(&mut self) {
        *self = Self::default();
    }

    fn focus(&mut self, digest: Digest) {
        if self.subject != Some(digest) {
            *self = Self {
                subject: Some(digest),
                rejection: self.rejection.take(),
                ..Self::default()
            };
        }
    }
}

/// Where a set goes after a failure.
#[derive(Clone, Copy)]
pub(super) struct Step {
    pub(super) slot: Slot,
    pub(super) is_second: bool,
    pub(super) is_harmless: bool,
}

/// Each attempt runs the hook twice.
const ATTEMPT_BACKOFF: Backoff = Backoff::from_millis(2_000, 600_000);
const ROUND_BACKOFF: Backoff = Backoff::from_millis(5_000, 60_000);
