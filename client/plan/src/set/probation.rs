//! Rule 1: files are proven when the service has started with them and stayed healthy for ten minutes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Digest;
use crate::{Time, time::Clock};

/// How the service has got the installed files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    /// The service has started with the files.
    Started,
    /// A check has passed, and the reload has succeeded.
    Checked,
    /// The reload has succeeded. Many reloads only send a signal, so the service may still use earlier files.
    Signalled,
    /// The files were on the disk already, as after a save.
    InPlace,
    /// The service reads the files at its next start.
    Unread,
}

/// What the service finds on the disk when it reads its files.
#[derive(Clone, Copy)]
pub(super) struct Subject {
    pub(super) digest: Digest,
    /// Files that are loaded beside edits prove nothing.
    pub(super) has_edits: bool,
    /// Whether no other files are known to have worked, so that these are proven at once.
    pub(super) is_first: bool,
}

/// The time since the service was last given files.
pub(super) struct Probation {
    subject: Subject,
    /// The files that the service has, with what it has saved since.
    pub(super) digest: Digest,
    /// `None` until the hook has succeeded.
    pub(super) evidence: Option<Evidence>,
    began_at: Time,
    pub(super) healthy_since: Option<Time>,
    /// The longest time for which the service has been healthy in a row, since it last ended.
    pub(super) lasted: Duration,
}

impl Evidence {
    /// Whether the service is known to use the files.
    pub fn is_acceptance(self) -> bool {
        matches!(self, Self::Started | Self::Checked)
    }
}

impl Probation {
    pub(super) fn begin(now: Time, subject: Subject, evidence: Option<Evidence>) -> Self {
        Self {
            subject,
            digest: subject.digest,
            evidence,
            began_at: now,
            healthy_since: None,
            lasted: Duration::ZERO,
        }
    }

    /// How the service has got exactly the files of [`Self::digest`]. `None` if it has read edits instead.
    pub(super) fn known(&self) -> Option<Evidence> {
        let evidence = self.evidence.filter(|_| !self.subject.has_edits)?;
        Some(if self.has_saves() {
            Evidence::InPlace
        } else {
            evidence
        })
    }

    pub(super) fn note_health(&mut self, clock: &Clock, is_healthy: bool) {
        if let Some(since) = self.healthy_since {
            let has_passed = clock.has_reached(since + PROOF_TIME);
            let streak = if has_passed {
                PROOF_TIME
            } else {
                clock.now.since(since)
            };
            self.lasted = self.lasted.max(streak);
        }
        self.healthy_since = is_healthy.then(|| self.healthy_since.unwrap_or(clock.now));
    }

    /// The files that this probation can prove.
    pub(super) fn candidate(&self) -> Option<Digest> {
        let has_started = self.evidence == Some(Evidence::Started);
        (has_started && !self.subject.has_edits).then_some(self.subject.digest)
    }

    /// The files that it has proven.
    pub(super) fn proven(&self) -> Option<Digest> {
        let is_proven = self.healthy_since.is_some() && (self.subject.is_first || self.is_over());
        self.candidate().filter(|_| is_proven)
    }

    pub(super) fn is_over(&self) -> bool {
        self.lasted >= PROOF_TIME
    }

    /// Whether a save at this time may be the result of the reload.
    pub(super) fn may_echo(&self, now: Time) -> bool {
        let was_loaded = self.evidence != Some(Evidence::InPlace) && !self.has_saves();
        was_loaded && now.since(self.began_at) < ECHO_TIME
    }

    fn has_saves(&self) -> bool {
        self.digest != self.subject.digest
    }
}

pub(super) const PROOF_TIME: Duration = Duration::from_secs(10 * 60);
const ECHO_TIME: Duration = Duration::from_secs(5);
