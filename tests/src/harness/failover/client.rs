//! A client that keeps asking a floating address which node answers.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::harness::{http, wait};

/// Asks until it is dropped.
pub struct FloatingClient {
    seen: Arc<Mutex<Seen>>,
    _asking: JoinSet<()>,
}

struct Seen {
    answer: String,
    at: Instant,
    longest_gap: Duration,
}

impl FloatingClient {
    /// Opens a connection to port 80 every 20 ms, without waiting for the earlier ones.
    pub fn start(address: &str) -> Self {
        let address = if address.contains(':') {
            format!("[{address}]:80")
        } else {
            format!("{address}:80")
        };
        let seen = Arc::new(Mutex::new(Seen {
            answer: String::new(),
            at: Instant::now(),
            longest_gap: Duration::ZERO,
        }));
        let (mut asking, shared) = (JoinSet::new(), Arc::clone(&seen));
        asking.spawn(async move {
            let mut requests = JoinSet::new();
            loop {
                requests.spawn(ask(address.clone(), Arc::clone(&shared)));
                while requests.try_join_next().is_some() {}
                tokio::time::sleep(INTERVAL).await;
            }
        });
        Self {
            seen,
            _asking: asking,
        }
    }

    /// Waits for a new answer that fits. Returns the longest time without an answer since the last call.
    pub async fn gap_until(&self, fits: impl Fn(&str) -> bool) -> anyhow::Result<Duration> {
        let began = Instant::now();
        let is_answered = || {
            let seen = self.seen.lock();
            seen.at > began && fits(&seen.answer)
        };
        wait::until_true("an answer at the floating address", TIMEOUT, is_answered).await?;
        Ok(std::mem::take(&mut self.seen.lock().longest_gap))
    }
}

async fn ask(address: String, seen: Arc<Mutex<Seen>>) {
    let request = tokio::time::timeout(REQUEST_TIMEOUT, http::request(&address, "GET", "/", ""));
    if let Ok(Ok((200, answer))) = request.await {
        let mut seen = seen.lock();
        seen.longest_gap = seen.longest_gap.max(seen.at.elapsed());
        (seen.answer, seen.at) = (answer, Instant::now());
    }
}

const INTERVAL: Duration = Duration::from_millis(20);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(40);
