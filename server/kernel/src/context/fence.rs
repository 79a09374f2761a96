//! Fencing: a node whose state differs from its peers' refuses every request with the reason.

use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A flag that, once set, stays set until the node is replaced.
#[derive(Clone, Debug)]
pub struct Fence {
    reason: Arc<watch::Sender<Option<Arc<str>>>>,
    /// Cancelled if the reason is the removal of this member.
    pub(crate) removed: CancellationToken,
    /// For other reasons: cancelled when the node has stored what it must, and has tried to tell its peers. Its process may then end.
    pub settled: CancellationToken,
}

impl Fence {
    /// Creates a fence that is not active.
    pub(crate) fn down() -> Self {
        Self {
            reason: Arc::new(watch::Sender::new(None)),
            removed: CancellationToken::new(),
            settled: CancellationToken::new(),
        }
    }

    /// Activates the fence. Returns `false` if it was active; the first reason is kept.
    pub(crate) fn raise(&self, why: &str) -> bool {
        self.reason.send_if_modified(|reason| {
            let first = reason.is_none();
            if first {
                *reason = Some(why.into());
            }
            first
        })
    }

    /// Why the node is fenced, if it is.
    pub fn reason(&self) -> Option<Arc<str>> {
        self.reason.borrow().clone()
    }

    /// Waits until the fence is active.
    pub async fn raised(&self) -> Arc<str> {
        let mut reason = self.reason.subscribe();
        loop {
            if let Some(reason) = reason.borrow_and_update().clone() {
                return reason;
            }
            if reason.changed().await.is_err() {
                // Unreachable: `self` owns the sender.
                std::future::pending::<()>().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_reason_stays() {
        let fence = Fence::down();
        assert_eq!(fence.reason(), None);
        assert!(fence.raise("first"));
        assert!(!fence.raise("second"));
        assert_eq!(&*fence.raised().await, "first");
    }
}
