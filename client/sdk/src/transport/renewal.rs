//! Decides when the client's certificate is renewed: in the last third of its validity, and during a planned rotation of the CA.
//!
//! The cluster decides whether it may. The key stays, so caches stay readable.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant, SystemTime},
};

use holdfast_proto::v1;
use tokio::sync::{Mutex, Notify};

use crate::transport::credentials::Credentials;

pub(crate) struct Renewal {
    pub(crate) credentials: Arc<Credentials>,
    /// The generation of the newest CA that a server has offered, and of the one that was asked for.
    pub(crate) offered: AtomicU64,
    pub(crate) followed: AtomicU64,
    pub(crate) is_due: Notify,
    /// Locked during an attempt.
    pub(crate) last: Mutex<Option<LastAttempt>>,
}

/// An attempt after which a renewal is still due.
pub(crate) struct LastAttempt {
    pub(crate) result: Result<(), String>,
    pub(crate) number: u32,
    pub(crate) next: Instant,
}

impl Renewal {
    pub(crate) fn new(credentials: Arc<Credentials>) -> Self {
        Self {
            credentials,
            offered: AtomicU64::new(0),
            followed: AtomicU64::new(0),
            is_due: Notify::new(),
            last: Mutex::default(),
        }
    }

    /// Timers stand still while a machine sleeps, so each response is a reason to look at the clock.
    pub(crate) fn observe(&self, header: &v1::Header) {
        if header.next_authority != 0 {
            self.offered.fetch_max(header.next_authority, Relaxed);
        }
        if self.is_due() {
            self.is_due.notify_one();
        }
    }

    pub(crate) fn is_due(&self) -> bool {
        let (validity, left) = self.validity();
        left <= validity / 3 || self.offered.load(Relaxed) > self.followed.load(Relaxed)
    }

    /// The whole validity of the certificate, and what is left of it: nothing if it was signed in the future.
    pub(crate) fn validity(&self) -> (Duration, Duration) {
        let Some((start, end)) = self.credentials.in_use().validity else {
            return (Duration::MAX, Duration::MAX);
        };
        let until_end = |from| end.duration_since(from).unwrap_or_default();
        let now = SystemTime::now();
        let left = if now < start {
            Duration::ZERO
        } else {
            until_end(now)
        };
        (until_end(start + BACKDATED), left)
    }

    pub(crate) fn interval(&self) -> Duration {
        match self.validity() {
            (_, Duration::ZERO) => EXPIRED_INTERVAL,
            (validity, _) => (validity / 20).clamp(MIN_INTERVAL, MAX_INTERVAL),
        }
    }
}

/// Certificates are valid from an hour before they are issued.
const BACKDATED: Duration = Duration::from_secs(60 * 60);
pub(crate) const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60 * 60);
const EXPIRED_INTERVAL: Duration = Duration::from_secs(30);
