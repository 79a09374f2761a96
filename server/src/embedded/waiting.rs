//! Tells the operator what a start is waiting for.

use std::time::{Duration, Instant};

use crate::node::{Node, StartError};

/// A wait without a time limit.
pub(super) struct Waiting {
    /// The reason that was logged last.
    said: String,
    said_at: Instant,
}

impl Waiting {
    pub(super) fn new() -> Self {
        Self {
            said: String::new(),
            said_at: Instant::now(),
        }
    }

    /// Pauses before the next attempt. Logs the reason if it is new, and again from time to time.
    pub(super) async fn pause(&mut self, why: String) {
        let quiet = if why == self.said {
            REMINDER_INTERVAL
        } else {
            MIN_INTERVAL
        };
        if self.said_at.elapsed() >= quiet {
            tracing::warn!("this replica waits: {why}");
            self.said = why;
            self.said_at = Instant::now();
        }
        tokio::time::sleep(PAUSE).await;
    }

    /// Waits until a node is ready. Fails if it never will be.
    pub(super) async fn until_ready(&mut self, node: &Node) -> Result<(), StartError> {
        while let Err(why) = node.health().ready() {
            node.health().alive().map_err(StartError::Services)?;
            self.pause(why).await;
        }
        Ok(())
    }
}

const PAUSE: Duration = Duration::from_millis(100);
/// The steps of an ordinary start are no news.
const MIN_INTERVAL: Duration = Duration::from_secs(2);
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);
