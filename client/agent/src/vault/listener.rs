//! Accepts connections, within limits, so that its clients cannot use up the agent's file descriptors.

use std::{sync::Arc, time::Duration};

use axum::{body::Body, response::IntoResponse as _};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{net::TcpListener, task::JoinSet};

use super::Api;

/// Never returns. Dropping it closes the connections.
pub(super) async fn serve(listener: TcpListener, api: Arc<Api>) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => accepted,
            Some(_) = connections.join_next() => continue,
        };
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a client of Vault");
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };
        // Without it, small responses would only be slower.
        let _ = stream.set_nodelay(true);
        // The others serve one request each, so that waiting clients get their turn.
        let may_stay = connections.len() < MAX_CONNECTIONS / 2;
        let api = Arc::clone(&api);
        connections.spawn(async move {
            let respond = |request: http::Request<Incoming>| async {
                Ok::<_, !>(api.route(request.map(Body::new)).await.into_response())
            };
            let served = http1::Builder::new()
                .timer(TokioTimer::new())
                .keep_alive(may_stay)
                .header_read_timeout(if may_stay {
                    IDLE_TIMEOUT
                } else {
                    CROWDED_TIMEOUT
                })
                .serve_connection(TokioIo::new(stream), service_fn(respond));
            if let Err(error) = served.await {
                tracing::debug!(%error, "a client of Vault has left");
            }
        });
    }
}

const MAX_CONNECTIONS: usize = 512;
/// No usual interval of polling, at which a request would meet the end of its connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(317);
const CROWDED_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(100);
