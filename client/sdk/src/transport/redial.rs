//! Keeps the number of handshakes low while a node is down or overloaded.
//!
//! A handshake goes on when its caller gives up, and the next caller takes it over. Otherwise a busy node would only ever
//! answer clients that have left. After each failure, the pause before the next handshake grows.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::transport::{circuit::jittered, silence::SILENCE_TIMEOUT};

/// Opens the successive connections of one channel.
pub(crate) struct Redial<T> {
    backoff: DialBackoff,
    pending: Option<Handshake<T>>,
}

/// Its result, and when it ended.
type Handshake<T> = AbortOnDropHandle<(io::Result<T>, Instant)>;

/// The last failure to connect to a node, for all its channels.
#[derive(Clone, Default)]
pub(crate) struct DialBackoff(Arc<Mutex<Option<Failure>>>);

struct Failure {
    kind: io::ErrorKind,
    text: String,
    pause: Duration,
    retry_at: Instant,
}

impl<T: Send + 'static> Redial<T> {
    pub(crate) fn new(backoff: DialBackoff) -> Self {
        Self {
            backoff,
            pending: None,
        }
    }

    /// Waits up to `limit` for the pending handshake or for a new one. During a pause, repeats the last error at once.
    pub(crate) async fn connect<F>(
        &mut self,
        limit: Duration,
        dial: impl Fn() -> F,
    ) -> io::Result<T>
    where
        F: Future<Output = io::Result<T>> + Send + 'static,
    {
        loop {
            let pending = match &mut self.pending {
                Some(pending) => pending,
                none => none.insert(self.backoff.start(dial(), limit.max(SILENCE_TIMEOUT))?),
            };
            let began = Instant::now();
            let ended = timeout(limit, pending).await.map_err(|_| too_slow(limit));
            let ended = ended.inspect_err(|error| self.backoff.record(Some(error), began))?;
            self.pending = None;
            let (result, ended_at) = ended?;
            // The caller may be a much later one than that which started it.
            let max_age = if result.is_ok() {
                SILENCE_TIMEOUT
            } else {
                MAX_ERROR_AGE
            };
            if ended_at.elapsed() < max_age {
                return result;
            }
        }
    }
}

impl DialBackoff {
    pub(crate) fn has_failed(&self) -> bool {
        self.0.lock().is_some()
    }

    pub(crate) fn is_pausing(&self) -> bool {
        self.0
            .lock()
            .as_ref()
            .is_some_and(|last| Instant::now() < last.retry_at)
    }

    /// Whether the node's machine has refused the last connection, and that answer was still valid at `then`.
    pub(crate) fn is_refused_since(&self, then: std::time::Instant) -> bool {
        self.0.lock().as_ref().is_some_and(|last| {
            last.kind == io::ErrorKind::ConnectionRefused && last.retry_at.into_std() > then
        })
    }

    fn start<T: Send + 'static>(
        &self,
        dial: impl Future<Output = io::Result<T>> + Send + 'static,
        limit: Duration,
    ) -> io::Result<Handshake<T>> {
        let (backoff, began) = (self.clone(), Instant::now());
        if let Some(last) = self.0.lock().as_ref().filter(|last| began < last.retry_at) {
            return Err(io::Error::new(last.kind, last.text.clone()));
        }
        Ok(AbortOnDropHandle::new(tokio::spawn(async move {
            let result = timeout(limit, dial)
                .await
                .unwrap_or_else(|_| Err(too_slow(limit)));
            backoff.record(result.as_ref().err(), began);
            (result, Instant::now())
        })))
    }

    fn record(&self, error: Option<&io::Error>, began: Instant) {
        let mut last = self.0.lock();
        // By an eighth, so that a pause prolongs an outage by about as much, and leases survive short ones.
        let pause = last
            .as_ref()
            .map_or(MIN_PAUSE, |last| (last.pause * 9 / 8).min(MAX_PAUSE));
        // An error of TLS is an answer, and callers need its type.
        let error = error.filter(|error| error.kind() != io::ErrorKind::InvalidData);
        *last = error.map(|error| Failure {
            kind: error.kind(),
            text: error.to_string(),
            pause,
            retry_at: began + jittered(pause),
        });
    }
}

fn too_slow(limit: Duration) -> io::Error {
    io::Error::new(
        io::ErrorKind::TimedOut,
        format!("no connection within {limit:?}"),
    )
}

const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(3);
const MAX_ERROR_AGE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use tokio::time::sleep;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(2);

    #[tokio::test(start_paused = true)]
    async fn a_slow_handshake_serves_a_later_caller() {
        let mut redial = Redial::new(DialBackoff::default());
        let slow = || async {
            sleep(LIMIT * 3 / 2).await;
            Ok(())
        };
        redial.connect(LIMIT, slow).await.unwrap_err();
        redial.connect(LIMIT, slow).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_grow_and_end_with_a_success() {
        static DIALS: AtomicU32 = AtomicU32::new(0);
        let refused = || async {
            DIALS.fetch_add(1, Relaxed);
            Err(io::ErrorKind::ConnectionRefused.into())
        };
        let mut redial = Redial::new(DialBackoff::default());
        for _ in 0..6_000 {
            let error = redial.connect(LIMIT, refused).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
            sleep(MIN_PAUSE).await;
        }
        assert!(DIALS.load(Relaxed) < 100, "{DIALS:?}");
        for pause in [MAX_PAUSE, MIN_PAUSE] {
            sleep(pause).await;
            redial.connect(LIMIT, || async { Ok(()) }).await.unwrap();
            redial.connect(LIMIT, refused).await.unwrap_err();
        }
    }
}
