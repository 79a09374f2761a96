//! Notifications to systemd. Without systemd, they have no effect.

use std::time::Duration;

use sd_notify::NotifyState;
use tokio::{
    task::JoinHandle,
    time::{Instant, interval, sleep_until},
};

use super::Health;

/// Notifies systemd until it is dropped.
pub(crate) struct Notifier(Vec<JoinHandle<()>>);

impl Notifier {
    /// Reports readiness once every set has been tried, then status changes. Sends watchdog notifications if the
    /// unit requests them.
    pub(crate) fn start(health: Health) -> Self {
        let mut tasks = vec![tokio::spawn(report_status(health))];
        if let Some(timeout) = sd_notify::watchdog_enabled() {
            tasks.push(tokio::spawn(send_watchdog(timeout)));
        }
        Self(tasks)
    }

    /// Reports that the agent is stopping.
    pub(crate) fn stopping() {
        notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
    }
}

impl Drop for Notifier {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

async fn report_status(mut health: Health) {
    // Units ordered after this one must not wait forever for an unreachable cluster.
    let deadline = Instant::now() + STARTUP_TIMEOUT;
    while !health.is_all_tried() {
        tokio::select! {
            changed = health.changed() => {
                if !changed {
                    return;
                }
            }
            () = sleep_until(deadline) => break,
        }
    }
    let mut reported = health.summary();
    notify(&[NotifyState::Ready, NotifyState::Status(&reported)]);
    while health.changed().await {
        let summary = health.summary();
        if summary != reported {
            notify(&[NotifyState::Status(&summary)]);
            reported = summary;
        }
    }
}

/// Sends two notifications per watchdog timeout.
async fn send_watchdog(timeout: Duration) {
    let mut ticks = interval((timeout / 2).max(MIN_INTERVAL));
    loop {
        ticks.tick().await;
        notify(&[NotifyState::Watchdog]);
    }
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "could not notify systemd");
    }
}

/// The agent reports readiness after this time even if sets are not installed yet.
pub(crate) const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
const MIN_INTERVAL: Duration = Duration::from_millis(1);
