//! Rule 1: files are proven when the service has accepted them and stayed healthy for ten minutes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Digest;
use crate::{Time, time::Clock};

/// What is known about the service and the installed files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Evidence {
    /// It has started with them.
    Started,
    /// A check has passed, and the reload has succeeded.
    Checked,
    /// The reload has succeeded. Many reloads only send a signal, so the service may still use earlier files.
    Signalled,
    /// They were on the disk already, as after a save.
    InPlace,
    /// It reads them at its next start.
    Unread,
}

/// The time since the service was last given files.
pub(super) struct Trial {
    /// The files that the service has, with what it has saved since.
    pub(super) digest: Digest,
    /// `None` until the hook has succeeded.
    pub(super) evidence: Option<Evidence>,
    /// Whether it has saved something since.
    has_saves: bool,
    /// See [`Written::echoes`](super::Written::echoes).
    echoes: u8,
    began_at: Time,
    ends_at: Time,
    /// The files that were loaded. `None` if there were edits beside them, so that the trial proves nothing.
    loaded: Option<Digest>,
    /// Whether no files are known to have worked, so that these need not wait.
    is_first: bool,
    is_accepted: bool,
    healthy_since: Option<Time>,
    /// Whether the service has started or been healthy since the disk was last changed.
    has_had_effect: bool,
}

impl Evidence {
    /// Whether the service has accepted the files.
    pub fn is_acceptance(self) -> bool {
        matches!(self, Self::Started | Self::Checked)
    }
}

impl Trial {
    pub(super) fn begin(now: Time, digest: Digest, has_edits: bool, is_first: bool) -> Self {
        Self {
            digest,
            evidence: None,
            has_saves: false,
            echoes: 0,
            began_at: now,
            ends_at: now + TRIAL_TIME,
            loaded: (!has_edits).then_some(digest),
            is_first,
            is_accepted: false,
            healthy_since: None,
            has_had_effect: false,
        }
    }

    pub(super) fn with_echoes(self, echoes: u8) -> Self {
        Self { echoes, ..self }
    }

    /// The files were loaded long before this agent started. They can still be proven.
    pub(super) fn already_over(self) -> Self {
        Self {
            ends_at: self.began_at,
            ..self
        }
    }

    pub(super) fn confirm(&mut self, evidence: Evidence) {
        self.evidence = Some(evidence);
        self.is_accepted = evidence.is_acceptance();
        self.has_had_effect |= evidence == Evidence::Started;
    }

    pub(super) fn note_save(&mut self, digest: Digest) {
        self.digest = digest;
        self.has_saves = true;
    }

    /// What is known about the files of [`Self::digest`] as a whole.
    pub(super) fn known(&self) -> Option<Evidence> {
        self.evidence.map(|it| {
            if self.has_saves {
                Evidence::InPlace
            } else {
                it
            }
        })
    }

    /// Whether the service has read edits instead of some of the files.
    pub(super) fn has_edits(&self) -> bool {
        self.loaded.is_none()
    }

    pub(super) fn note_health(&mut self, now: Time, is_healthy: bool) {
        self.has_had_effect |= is_healthy;
        self.healthy_since = is_healthy.then(|| self.healthy_since.unwrap_or(now));
    }

    /// Whether a failure now may be due to these files, and not to those before them.
    pub(super) fn has_had_effect(&self) -> bool {
        self.has_had_effect
    }

    pub(super) fn note_effect(&mut self) {
        self.has_had_effect = true;
    }

    /// The disk has other files for now, which a start by someone else would read.
    pub(super) fn interrupt(&mut self) {
        self.has_had_effect = false;
    }

    /// The files that this trial can prove.
    pub(super) fn candidate(&self) -> Option<Digest> {
        self.loaded.filter(|_| self.is_accepted)
    }

    /// The files that it has proven.
    pub(super) fn proven(&self, clock: &Clock) -> Option<Digest> {
        let candidate = self.candidate()?;
        let since = self.healthy_since?;
        (self.is_first || clock.has_reached(since + TRIAL_TIME)).then_some(candidate)
    }

    /// Whether an end or ill health is no longer taken for a result of the files.
    pub(super) fn is_over(&self, clock: &Clock) -> bool {
        clock.has_reached(self.ends_at)
    }

    /// For a save at this time: how many reloads in a row have led to it.
    pub(super) fn echoes(&self, now: Time) -> Option<u8> {
        let was_loaded = self.known() != Some(Evidence::InPlace) && self.ends_at > now;
        let may_be_echo = was_loaded && now.since(self.began_at) < ECHO_TIME;
        may_be_echo.then(|| self.echoes.saturating_add(1))
    }
}

const TRIAL_TIME: Duration = Duration::from_secs(10 * 60);
/// A save within this time after a reload may be its result.
const ECHO_TIME: Duration = Duration::from_secs(5);
