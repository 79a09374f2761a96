//! Cluster time, derived from the leaders' clocks in the log.
//!
//! `now` is the newest time stamped by any leader. Only a [correction](crate::Body::TimeCorrect) sets it back.
//! `steady` ignores jumps: each command advances it by at most [`MAX_STEP_MS`]. Use `steady` for anything that must
//! not expire early, such as client sessions.
//!
//! A wrong clock looks like a cluster that was switched off, so `now` follows every jump at once. But nothing is
//! deleted for its age by a time that the cluster has not run with for [`SETTLING_MS`]: see [`State::settled_time`].

use std::sync::Arc;

use holdfast_proto::{Timestamp, limits::CLOCK_APART_MS, log::v1 as wire};

use crate::{
    State,
    hash::RowBuffer,
    reply::{Cause, Refusal},
    version,
};

/// Cluster time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Clock {
    pub(crate) now: Timestamp,
    pub(crate) steady_ms: u64,
    /// The latest jumps, oldest first.
    pub(crate) jumps: Arc<[TimeJump]>,
}

/// A change of cluster time by more than [`CLOCK_APART_MS`] in one command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeJump {
    /// Cluster time before it.
    pub from: Timestamp,
    /// Cluster time after it.
    pub to: Timestamp,
    /// The newest revision before it.
    pub revision: u64,
    steady_ms: u64,
}

impl State {
    /// The latest jumps of cluster time, oldest first.
    pub fn time_jumps(&self) -> &[TimeJump] {
        &self.clock.jumps
    }

    /// The jumps after which the cluster has run for less than six hours, oldest first.
    pub fn unsettled_jumps(&self) -> &[TimeJump] {
        let (jumps, steady_ms) = (self.time_jumps(), self.clock.steady_ms);
        &jumps[jumps.partition_point(|jump| jump.is_settled(steady_ms))..]
    }

    /// The time by which things are deleted for their age: cluster time, but no later than before any unsettled jump.
    pub fn settled_time(&self) -> Timestamp {
        let before = self.unsettled_jumps().iter().map(|jump| jump.from);
        before.fold(self.clock.now, Ord::min)
    }

    /// The time from which the age of something with this stamp counts. A stamp of a wrong time counts as the moment
    /// when the clocks were right again. Stamps of keys are never rewritten, because clients compare them.
    pub fn corrected_time(&self, stamp: Timestamp) -> Timestamp {
        let jumps = self.time_jumps();
        let Some(place) = jumps.iter().rposition(TimeJump::is_correction) else {
            return stamp;
        };
        let correction = jumps[place];
        if stamp > self.clock.now {
            return correction.to;
        }
        // The clocks that the correction followed may have been the wrong ones.
        let undone = jumps.get(place + 1).filter(|next| {
            !correction.is_settled(next.steady_ms) && (correction.to..=next.from).contains(&stamp)
        });
        undone.map_or(stamp, |next| next.to)
    }

    /// Processes the timestamp of a command.
    pub(crate) fn advance_time(&mut self, at: Timestamp) {
        let passed = at.millis_since(self.clock.now);
        if passed > CLOCK_APART_MS && version::records_time_jumps(self.version) {
            self.clock.jump(at, self.revision);
        }
        self.clock.now = self.clock.now.max(at);
        self.clock.steady_ms += passed.min(MAX_STEP_MS);
    }

    /// Sets cluster time back. Whatever has ended stays so.
    pub(crate) fn correct_time(&mut self, to: Timestamp) -> Result<(), Refusal> {
        if !version::records_time_jumps(self.version) {
            return Err(Cause::TimeNeedsVersion.into());
        }
        if self.clock.now.millis_since(to) <= CLOCK_APART_MS {
            return Ok(());
        }
        let jump = self.clock.jump(to, self.revision);
        let rotation = self.authorities().rev().find_map(|one| one.cause.as_ref());
        let rotated_at = rotation.map(|cause| cause.at);
        self.access.correct_time(jump, rotated_at);
        self.authorities.correct_time(to);
        self.tokens.correct_time(jump);
        self.fleet.correct_time(to);
        Ok(())
    }
}

impl Clock {
    fn jump(&mut self, to: Timestamp, revision: u64) -> TimeJump {
        let jump = TimeJump {
            from: self.now,
            to,
            revision,
            steady_ms: self.steady_ms,
        };
        let mut jumps = self.jumps.to_vec();
        jumps.push(jump);
        if jumps.len() > MAX_JUMPS {
            let oldest = jumps.remove(0);
            // Clocks that keep jumping must not advance the settled time.
            if !oldest.is_settled(self.steady_ms) {
                jumps[0].from = jumps[0].from.min(oldest.from);
            }
        }
        (self.now, self.jumps) = (to, jumps.into());
        jump
    }
}

impl TimeJump {
    /// Whether it has set the time back.
    pub fn is_correction(&self) -> bool {
        self.to < self.from
    }

    fn is_settled(&self, steady_ms: u64) -> bool {
        steady_ms.saturating_sub(self.steady_ms) >= SETTLING_MS
    }

    /// The expiry that leaves as much time after a correction as was left before it.
    pub(crate) fn shift(&self, expires: Timestamp) -> Timestamp {
        let left_ms = expires.millis_since(self.from);
        expires.min(Timestamp::from_millis(self.to.as_millis() + left_ms))
    }

    pub(crate) fn add_to_row(&self, row: RowBuffer) -> RowBuffer {
        row.number(self.from.as_millis())
            .number(self.to.as_millis())
            .number(self.revision)
            .number(self.steady_ms)
    }

    pub(crate) fn to_wire(self) -> wire::TimeJump {
        wire::TimeJump {
            from_ms: self.from.as_millis(),
            to_ms: self.to.as_millis(),
            revision: self.revision,
            steady_ms: self.steady_ms,
        }
    }

    pub(crate) fn from_wire(wire: &wire::TimeJump) -> Self {
        Self {
            from: Timestamp::from_millis(wire.from_ms),
            to: Timestamp::from_millis(wire.to_ms),
            revision: wire.revision,
            steady_ms: wire.steady_ms,
        }
    }
}

/// Maximum advance of `steady` per command, in ms.
const MAX_STEP_MS: u64 = 10_000;
/// How long the cluster runs with a new time before that time deletes anything, in ms of `steady`.
const SETTLING_MS: u64 = 6 * 60 * 60 * 1_000;
const MAX_JUMPS: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_never_sets_the_time_back() {
        let mut state = State::new();
        state.advance_time(Timestamp::from_millis(5_000));
        state.advance_time(Timestamp::from_millis(4_000));
        assert_eq!(state.clock.now, Timestamp::from_millis(5_000));
        assert_eq!(state.clock.steady_ms, 5_000);
    }

    #[test]
    fn clock_jump_barely_advances_steady_time() {
        let mut state = State::new();
        state.advance_time(Timestamp::from_millis(1_000));
        state.advance_time(Timestamp::from_millis(1_000_000_000));
        assert_eq!(state.clock.steady_ms, 11_000);
    }
}
