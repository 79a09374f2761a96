//! Tells the operator what a start is waiting for.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use crate::node::{Node, StartError};

/// A wait without a time limit.
pub(super) struct Waiting {
    why: String,
    /// When the reason is logged, if it still holds.
    due: Instant,
    logged_at: Instant,
    shown: WaitReason,
}

/// What a start has last waited for. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct WaitReason(Arc<Mutex<Option<String>>>);

impl WaitReason {
    #[cfg(feature = "programs")]
    pub(crate) fn get(&self) -> Option<String> {
        self.0.lock().ok()?.clone()
    }

    fn set(&self, why: &str) {
        if let Ok(mut reason) = self.0.lock() {
            *reason = Some(why.to_owned());
        }
    }
}

impl Waiting {
    pub(super) fn new() -> Self {
        Self::shown_in(&WaitReason::default())
    }

    pub(super) fn shown_in(reason: &WaitReason) -> Self {
        Self {
            shown: reason.clone(),
            why: String::new(),
            due: Instant::now(),
            logged_at: Instant::now(),
        }
    }

    /// Pauses before the next attempt. Logs a reason that lasts, and again from time to time.
    pub(super) async fn pause(&mut self, why: String) {
        let now = Instant::now();
        if why != self.why {
            self.shown.set(&why);
            self.why = why;
            self.due = (now + MIN_DURATION).min(self.logged_at + REMINDER_INTERVAL);
        }
        if now >= self.due {
            tracing::warn!("this replica waits: {}", self.why);
            self.logged_at = now;
            self.due = now + REMINDER_INTERVAL;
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
const MIN_DURATION: Duration = Duration::from_secs(2);
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);
