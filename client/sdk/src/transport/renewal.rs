//! Renews the client's certificate in the last third of its validity, and during a planned rotation of the CA.
//!
//! The cluster decides whether it may. The key stays, so caches stay readable.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant, SystemTime},
};

use holdfast_proto::{Backoff, v1};
use tokio::sync::{Mutex, Notify};

use crate::{
    Client, WriteError,
    certificates::pem,
    client::Inner,
    transport::{
        circuit::jittered,
        credentials::{Credentials, Source},
    },
};

pub(crate) struct Renewal {
    pub(crate) credentials: Arc<Credentials>,
    /// The generation of the newest CA that a server has offered, and of the one that was asked for.
    offered: AtomicU64,
    followed: AtomicU64,
    is_due: Notify,
    /// Locked during an attempt.
    last: Mutex<Option<LastAttempt>>,
}

/// An attempt after which a renewal is still due.
struct LastAttempt {
    result: Result<(), String>,
    number: u32,
    next: Instant,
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

    fn is_due(&self) -> bool {
        let (validity, left) = self.validity();
        left <= validity / 3 || self.offered.load(Relaxed) > self.followed.load(Relaxed)
    }

    /// The whole validity of the certificate, and what is left of it: nothing if it was signed in the future.
    fn validity(&self) -> (Duration, Duration) {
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

    fn interval(&self) -> Duration {
        match self.validity() {
            (_, Duration::ZERO) => EXPIRED_INTERVAL,
            (validity, _) => (validity / 20).clamp(MIN_INTERVAL, MAX_INTERVAL),
        }
    }

    /// Runs until the client is dropped.
    pub(crate) async fn run(self: Arc<Self>, client: Weak<Inner>) {
        loop {
            if self.is_due() {
                let Some(client) = client.upgrade().map(Client::of) else {
                    return;
                };
                drop(client.renew_certificate().await);
            }
            if self.is_due() {
                tokio::time::sleep(MIN_INTERVAL).await;
            } else {
                drop(tokio::time::timeout(self.interval(), self.is_due.notified()).await);
            }
        }
    }
}

impl Client {
    /// When the certificate in use expires.
    #[doc(hidden)]
    pub fn certificate_expiry(&self) -> Option<SystemTime> {
        Some(self.nodes().renewal()?.credentials.in_use().validity?.1)
    }

    /// Renews the certificate now if that is due, for programs that end before it happens in the background. An error
    /// says why it was not renewed, or not written to the context's files.
    #[doc(hidden)]
    pub async fn renew_certificate(&self) -> Result<(), String> {
        let Some(renewal) = self.nodes().renewal() else {
            return Ok(());
        };
        let mut last = renewal.last.lock().await;
        let is_paused = last.as_ref().is_some_and(|last| Instant::now() < last.next);
        if is_paused || !renewal.is_due() {
            return last.as_ref().map_or(Ok(()), |last| last.result.clone());
        }
        let result = self.attempt_renewal(renewal).await;
        if let Err(why) = &result
            && last.as_ref().is_none_or(|last| last.result != result)
        {
            tracing::warn!(why, "the certificate of the context was not renewed");
        }
        let (number, pause) = match (renewal.is_due(), &*last) {
            (false, _) => (0, Duration::ZERO),
            (true, last) => {
                let number = last
                    .as_ref()
                    .map_or(1, |last| last.number.saturating_add(1));
                (
                    number,
                    jittered(BACKOFF.pause(number).min(renewal.interval())),
                )
            }
        };
        *last = Some(LastAttempt {
            result: result.clone(),
            number,
            next: Instant::now() + pause,
        });
        result
    }

    /// Gives the renewal of an expired certificate a head start, because every other request would be refused.
    pub(crate) async fn renew_if_expired(&self, limit: Duration) {
        if self
            .nodes()
            .renewal()
            .is_some_and(|it| it.validity().1.is_zero())
        {
            drop(tokio::time::timeout(limit / 2, Box::pin(self.renew_certificate())).await);
        }
    }

    async fn attempt_renewal(&self, renewal: &Renewal) -> Result<(), String> {
        let (offered, mut stored) = (renewal.offered.load(Relaxed), Ok(()));
        // The second call tells the cluster that the new certificate is stored.
        for _ in 0..2 {
            // Another process may have renewed the same files.
            let in_use = blocking(&renewal.credentials, Credentials::reloaded).await?;
            if !renewal.is_due() {
                break;
            }
            let request = v1::IdentityRenewRequest {
                stored: in_use.source != Source::Memory,
            };
            let response = self.call_as_is(self.write_call(), |attempt| {
                let request = attempt.request(request);
                async move { attempt.access().identity_renew(request).await }
            });
            let response = response
                .await
                .map_err(|failure| match WriteError::from(failure) {
                    WriteError::Refused { message, .. } | WriteError::Denied { message } => message,
                    error => error.to_string(),
                });
            let response = response?.message;
            if response.certificate.is_empty() {
                renewal.followed.fetch_max(offered, Relaxed);
                break;
            }
            let [ca, cert] =
                [response.authority, response.certificate].map(|der| pem("CERTIFICATE", &der));
            stored = blocking(&renewal.credentials, move |it| {
                it.renew(&in_use, &ca, &cert)
            })
            .await?;
            tracing::info!("the certificate of this client was renewed");
        }
        match renewal.credentials.in_use().source {
            Source::Fallback => Ok(()),
            _ => stored,
        }
    }
}

async fn blocking<R: Send + 'static>(
    credentials: &Arc<Credentials>,
    work: impl FnOnce(&Credentials) -> R + Send + 'static,
) -> Result<R, String> {
    let credentials = Arc::clone(credentials);
    let done = tokio::task::spawn_blocking(move || work(&credentials));
    done.await.map_err(|error| error.to_string())
}

/// Certificates are valid from an hour before they are issued.
const BACKDATED: Duration = Duration::from_secs(60 * 60);
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60 * 60);
const EXPIRED_INTERVAL: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::from_millis(500, 3_600_000);
