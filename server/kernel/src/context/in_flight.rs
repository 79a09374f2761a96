//! Counts requests without a response.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use tokio::sync::Notify;

/// Counts requests without a response, so that a stopping node can wait for them.
#[derive(Clone, Default)]
pub struct InFlight {
    inner: Arc<Waiting>,
}

#[derive(Default)]
struct Waiting {
    count: AtomicUsize,
    none_left: Notify,
}

/// A request without a response. Dropping it completes the request.
pub(crate) struct Ticket(InFlight);

impl InFlight {
    pub(crate) fn enter(&self) -> Ticket {
        self.inner.count.fetch_add(1, Ordering::AcqRel);
        Ticket(self.clone())
    }

    /// Waits until all current requests have a response.
    pub async fn drained(&self) {
        loop {
            let notified = self.inner.none_left.notified();
            if self.inner.count.load(Ordering::Acquire) == 0 {
                return;
            }
            notified.await;
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if self.0.inner.count.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.inner.none_left.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn draining_waits_for_the_last_request() {
        let in_flight = InFlight::default();
        let ticket = in_flight.enter();
        let waiting = tokio::spawn({
            let in_flight = in_flight.clone();
            async move { in_flight.drained().await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        drop(ticket);
        waiting.await.unwrap();
    }
}
