//! The identities that may sign overrides, as last reported by the cluster.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tokio::sync::watch;

use crate::{Client, transport::circuit::jittered};

/// The identities of the administrators; `None`: not known.
pub(crate) struct Administrators {
    known: watch::Sender<Option<Arc<[String]>>>,
}

impl Administrators {
    pub(crate) fn unknown() -> Self {
        Self {
            known: watch::Sender::new(None),
        }
    }

    /// Restores cached names, unless the cluster has already reported some.
    pub(crate) fn set_if_unknown(&self, names: &[String]) {
        self.known.send_if_modified(|known| {
            let is_new = known.is_none() && !names.is_empty();
            if is_new {
                *known = Some(names.into());
            }
            is_new
        });
    }

    /// Sets the names as if the cluster had reported them.
    #[cfg(test)]
    pub(crate) fn set(&self, names: &[&str]) {
        let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
        self.known.send_replace(Some(names.into()));
    }

    pub(crate) fn known(&self) -> Option<Arc<[String]>> {
        self.known.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<[String]>>> {
        self.known.subscribe()
    }

    /// Waits until the names are known, up to `timeout`.
    pub(crate) async fn wait_until_known(&self, timeout: Duration) {
        let mut known = self.known.subscribe();
        let waiting = known.wait_for(Option::is_some);
        drop(tokio::time::timeout(timeout, waiting).await);
    }

    /// Refreshes the names from the cluster at regular intervals.
    pub(crate) fn follow(self: Arc<Self>, client: Client) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                let pause = match client.fleet().administrators().await {
                    Ok(names) => {
                        self.known.send_if_modified(|known| {
                            let is_new = known.as_deref() != Some(&names);
                            if is_new {
                                *known = Some(names.into());
                            }
                            is_new
                        });
                        REFRESH_INTERVAL
                    }
                    Err(error) => {
                        tracing::debug!(%error, "the list of administrators could not be refreshed");
                        RETRY_DELAY
                    }
                };
                tokio::time::sleep(pause / 2 + jittered(pause / 2)).await;
            }
        })
    }
}

const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_secs(2);
