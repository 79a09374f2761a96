//! The state of a call across its attempts.

use std::time::{Duration, Instant};

use tonic::Status;

use super::is_timeout;
use crate::{
    error::Failure,
    reason::{FailureClass, REASON, Reason, describe},
    transport::circuit::jittered,
};

pub(super) struct Progress {
    pub(super) started: Instant,
    pub(super) failures: u32,
    failing_since: Option<Instant>,
    /// When an attempt failed, until the next one starts.
    pub(super) failed_at: Option<Instant>,
    pub(super) untrusted: usize,
    pub(super) may_be_applied: bool,
    pub(super) last: String,
    /// `last` without a node's message, if that may say that its own attempt had no effect.
    neutral: Option<String>,
    /// How much `last` explains.
    weight: u8,
}

impl Progress {
    pub(super) fn new(started: Instant) -> Self {
        Self {
            started,
            failures: 0,
            failing_since: None,
            failed_at: None,
            untrusted: 0,
            may_be_applied: false,
            last: String::new(),
            neutral: None,
            weight: 0,
        }
    }

    /// The delay before the next attempt. Zero until every node was tried once, then a part of the outage so far, so
    /// that a short one is not prolonged.
    pub(super) fn pause(&mut self, nodes: usize) -> Duration {
        let outage = self
            .failing_since
            .get_or_insert_with(Instant::now)
            .elapsed();
        if (self.failures as usize) < nodes {
            Duration::ZERO
        } else {
            jittered((outage / 4).clamp(MIN_BACKOFF, MAX_BACKOFF))
        }
    }

    /// Keeps the failure that explains most. A node's own reason says more than a failed connection, and that more than a
    /// timeout.
    pub(super) fn note(&mut self, address: &str, status: &Status, class: FailureClass) {
        self.may_be_applied |= class == FailureClass::RetryUnknown;
        let has_reason = status.metadata().contains_key(REASON);
        let weight = if is_timeout(status) {
            0
        } else {
            1 + u8::from(has_reason)
        };
        if self.last.is_empty() || weight >= self.weight.max(1) || class == FailureClass::Untrusted
        {
            self.weight = weight;
            self.last = format!("{address}: {}", describe(status));
            let is_refusal = has_reason && class != FailureClass::RetryUnknown;
            self.neutral = is_refusal.then(|| format!("{address}: {}", Reason::of(status)));
        }
    }

    pub(super) fn give_up(self, in_flight: bool) -> Failure {
        let waited = self.started.elapsed();
        let last = self.last;
        if self.untrusted > 0 && !self.may_be_applied {
            Failure::Untrusted { message: last }
        } else if self.may_be_applied || in_flight {
            let last = self.neutral.unwrap_or(last);
            Failure::Unknown { waited, last }
        } else {
            Failure::Unreachable { waited, last }
        }
    }
}

const MIN_BACKOFF: Duration = Duration::from_millis(4);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reason::Sent;

    #[test]
    fn an_unknown_outcome_does_not_quote_the_refusal_of_another_attempt() {
        let mut progress = Progress::new(Instant::now());
        let refusal = Sent::NoQuorum.status("no leader was found; nothing was written");
        progress.note(
            "n1",
            &Status::unavailable("reset"),
            FailureClass::RetryUnknown,
        );
        progress.note("n2", &refusal, FailureClass::RetryNotApplied);
        let failure = progress.give_up(false);
        assert!(matches!(failure, Failure::Unknown { last, .. } if last == "n2: no_quorum"));
    }
}
