//! The job that only one instance may run. Its lock is below the prefix of the settings.

use std::time::{Duration, SystemTime};

use holdfast_server::client::{Client, LockGuard, LockOptions};

use super::{POLL_INTERVAL, send};
use crate::product::protocol::{Event, Output, Work};

/// Never returns.
pub(super) async fn run(client: Client) {
    loop {
        let options = LockOptions {
            ttl: TTL,
            ..LockOptions::default()
        };
        match client.lock(LOCK, options).await {
            Ok(lock) => work(&lock).await,
            Err(error) => eprintln!("the job waits again: {error}"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn work(lock: &LockGuard) {
    loop {
        // Before the question, so that a pause of this process cannot move the time past the end of the hold.
        let at = SystemTime::now();
        if !lock.is_held() {
            return;
        }
        let token = lock.token().get();
        send(&Output::Event(Event::Works(Work { at, token })));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

const LOCK: &str = "app/job";
/// Short, so that the lock changes hands within a history.
const TTL: Duration = Duration::from_secs(2);
