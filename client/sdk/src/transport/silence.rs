//! Notices that a node sends nothing, not even answers to pings.
//!
//! A silent node is often only busy, and the handshakes of returning clients would keep it so. Calls therefore leave it
//! soon, and its connections stay open much longer.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep, sleep_until};

/// When a node last sent anything, on any connection.
#[derive(Clone)]
pub(crate) struct NodeSilence {
    since: Arc<Mutex<Instant>>,
    limit: Duration,
}

impl NodeSilence {
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            since: Arc::new(Mutex::new(Instant::now())),
            limit,
        }
    }

    /// Returns the limit when the node has been silent for that long, counted from now at the earliest.
    pub(crate) async fn exceeded(&self) -> Duration {
        let mut deadline = Instant::now() + self.limit;
        while deadline > Instant::now() {
            sleep_until(deadline).await;
            if deadline.elapsed() > MOMENT {
                // This process was paused, and has not read what arrived meanwhile.
                sleep(MOMENT).await;
            }
            deadline = *self.since.lock() + self.limit;
        }
        self.limit
    }
}

/// Ends a connection on which nothing arrives. Unlike the timeout of hyper's pings, it starts again with any data.
pub(crate) struct ConnectionSilence {
    node: NodeSilence,
    limit: Duration,
    /// The last read, or the first request after it.
    since: Instant,
    has_asked: bool,
    timer: Pin<Box<Sleep>>,
}

impl ConnectionSilence {
    pub(crate) fn new(node: NodeSilence, limit: Duration) -> Self {
        Self {
            node,
            limit,
            since: Instant::now(),
            has_asked: false,
            timer: Box::pin(sleep(limit)),
        }
    }

    pub(crate) fn record_read(&mut self) {
        (self.since, self.has_asked) = (Instant::now(), false);
        *self.node.since.lock() = self.since;
    }

    /// The first request after an idle time gets the whole limit. An earlier write may be a mere acknowledgement.
    pub(crate) fn record_write(&mut self) {
        if !self.has_asked && self.since.elapsed() > MOMENT {
            (self.since, self.has_asked) = (Instant::now(), true);
        }
    }

    pub(crate) fn poll_exceeded(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            let was_paused = self.timer.deadline().elapsed() > MOMENT;
            let deadline = if was_paused {
                Instant::now() + MOMENT
            } else {
                self.since + self.limit
            };
            if deadline <= Instant::now() {
                let text = format!("the node has sent nothing for {:?}", self.limit);
                return Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            self.timer.as_mut().reset(deadline);
        }
    }
}

/// How long a shared connection or a handshake waits for a silent node. Nodes ping idle connections more often.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
const MOMENT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn data_keeps_a_connection_open_and_only_the_first_request_prolongs_silence() {
        let mut silence = ConnectionSilence::new(NodeSilence::new(MOMENT), SILENCE_TIMEOUT);
        let ends_soon = async |silence: &mut ConnectionSilence| {
            let ended = poll_fn(|context| silence.poll_exceeded(context));
            timeout(SILENCE_TIMEOUT * 2 / 3, ended).await.is_ok()
        };
        for _ in 0..10 {
            silence.record_read();
            silence.record_write();
            assert!(!ends_soon(&mut silence).await);
        }
        silence.record_write();
        assert!(!ends_soon(&mut silence).await);
        silence.record_write();
        assert!(ends_soon(&mut silence).await);
    }
}
