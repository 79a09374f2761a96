//! A running server. To stop, it accepts no new connections, asks clients to leave, and finally closes
//! the remaining connections.

use std::{fmt, future::Future, time::Duration};

use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// One running server.
pub struct Running {
    /// Cancelled to stop accepting connections and to ask clients to leave.
    stop: CancellationToken,
    /// Cancelled when the server has stopped.
    ended: CancellationToken,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl Running {
    /// Runs the server that `serve` creates from the stop signal. `what` names it in the log after an
    /// error.
    pub fn begin<F, E>(
        what: &'static str,
        serve: impl FnOnce(WaitForCancellationFutureOwned) -> F,
    ) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        let (stop, ended) = (CancellationToken::new(), CancellationToken::new());
        let (served, end) = (serve(stop.clone().cancelled_owned()), ended.clone());
        let task = tokio::spawn(async move {
            if let Err(error) = served.await {
                tracing::error!(%error, "{what} ended");
            }
            end.cancel();
        });
        Self {
            stop,
            ended,
            task: Mutex::new(Some(task)),
        }
    }

    /// Accepts no new connections and asks clients to leave. Open connections end with their requests.
    pub fn stop_accepting(&self) {
        self.stop.cancel();
    }

    /// Waits for the connections to close, for at most `most`.
    pub async fn end(&self, most: Duration) {
        self.stop.cancel();
        let Some(task) = self.task.lock().take() else {
            return;
        };
        let abort = task.abort_handle();
        if tokio::time::timeout(most, task).await.is_err() {
            abort.abort();
        }
        self.ended.cancel();
    }

    /// Waits until the server has stopped.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }
}
