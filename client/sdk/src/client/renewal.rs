//! Renews the client's certificate when that is [due](Renewal).

use std::{
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
    time::{Duration, Instant, SystemTime},
};

use futures::future::BoxFuture;
use holdfast_pki::pem;
use holdfast_proto::{Backoff, v1};

use super::{Client, Inner};
use crate::{
    Context, WriteError,
    transport::{
        circuit::jittered,
        credentials::{Credentials, Source},
        renewal::{LastAttempt, MIN_INTERVAL, Renewal},
    },
};

impl Renewal {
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

    /// Takes new credentials from `issuer` when a renewal is due, instead of asking the cluster. `issuer` may block.
    #[doc(hidden)]
    pub fn renew_with(&self, issuer: impl Fn() -> Result<Context, String> + Send + Sync + 'static) {
        if let Some(renewal) = self.nodes().renewal() {
            renewal.credentials.issuer.get_or_init(|| Box::new(issuer));
        }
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

    fn attempt_renewal<'a>(&'a self, renewal: &'a Renewal) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let (offered, mut stored) = (renewal.offered.load(Relaxed), Ok(()));
            if renewal.credentials.issuer.get().is_some() {
                blocking(&renewal.credentials, |it| it.reissue(|_| true)).await??;
                renewal.followed.fetch_max(offered, Relaxed);
                return Ok(());
            }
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
                        WriteError::Refused { message, .. } | WriteError::Denied { message } => {
                            message
                        }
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
                _ => stored.map_err(|error| error.to_string()),
            }
        })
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

const BACKOFF: Backoff = Backoff::from_millis(500, 3_600_000);
