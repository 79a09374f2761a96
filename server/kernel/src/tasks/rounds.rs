//! When a task looks for work.

use std::time::Duration;

use holdfast_raft::{Leadership, StateChanges, ticks};
use tokio::{sync::watch, time::Interval};

use crate::context::NodeContext;

/// The rounds of a task that finds its work in the replicated state.
///
/// A round begins when the state or the leader has changed, and once a second for what depends on time. Writes cause at most one
/// round in each period.
pub struct Rounds {
    state: StateChanges,
    leadership: watch::Receiver<Leadership>,
    periods: Interval,
    seconds: Interval,
}

impl Rounds {
    /// The first round begins at once.
    pub fn new(context: &NodeContext, period: Duration) -> Self {
        Self {
            state: context.replica.state_changes(),
            leadership: context.replica.leadership(),
            periods: ticks(period),
            seconds: ticks(Duration::from_secs(1)),
        }
    }

    /// Waits for the next round.
    pub async fn next(&mut self) {
        tokio::select! {
            Ok(()) = self.leadership.changed() => return,
            () = self.state.next() => {}
            _ = self.seconds.tick() => {}
        }
        self.next_period().await;
    }

    /// Waits for the next round. If the task `has_work` left, that needs no change.
    pub async fn next_with(&mut self, has_work: bool) {
        if has_work {
            self.next_period().await;
        } else {
            self.next().await;
        }
    }

    async fn next_period(&mut self) {
        tokio::select! {
            Ok(()) = self.leadership.changed() => {}
            _ = self.periods.tick() => {}
        }
    }
}
