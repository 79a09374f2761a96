//! The calls with which the program that embeds a node waits for locks and elections.
//!
//! Other clients keep their places when a node stops, because they repeat their calls at another node. This program has no
//! other node, so its waiters would get their turns and block everyone behind them until their leases expire.

use tokio_util::{
    sync::CancellationToken,
    task::{TaskTracker, task_tracker::TaskTrackerToken},
};

#[derive(Default)]
pub struct OwnWaiters {
    dismissed: CancellationToken,
    waiters: TaskTracker,
}

impl OwnWaiters {
    /// Makes them leave their queues, now and in future. Returns when they have left.
    pub async fn dismiss(&self) {
        self.dismissed.cancel();
        self.waiters.close();
        self.waiters.wait().await;
    }

    /// Counts a waiter until the token is dropped.
    pub(crate) fn register(&self) -> TaskTrackerToken {
        self.waiters.token()
    }

    pub(crate) fn are_dismissed(&self) -> bool {
        self.dismissed.is_cancelled()
    }

    pub(crate) async fn until_dismissed(&self) {
        self.dismissed.cancelled().await;
    }
}
