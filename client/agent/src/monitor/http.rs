//! The HTTP port for monitoring systems.
//!
//! | path | response |
//! |---|---|
//! | `/metrics` | metrics of the sets in the Prometheus text format |
//! | `/healthz` | 200 while the process responds, and a line for each certificate |
//! | `/readyz` | 200 if all sets are installed, no hook fails and the cluster does not refuse the agent; otherwise 503 with a line for each problem |
//! | `/services/NAME` | 200 if this node holds the service and it is healthy; otherwise 503 |
//!
//! Plain HTTP without authentication, as in `kvd`. Responses contain no keys and values,
//! apart from the public part and the problems of certificates.

mod metrics;

use std::{io, sync::Arc, time::SystemTime};

use axum::{
    Router,
    extract::{Path, State},
    http::StatusCode,
    routing::get,
};
use holdfast_os::net;
use tokio::{
    sync::{oneshot, watch},
    task::JoinSet,
};

use self::metrics::Metrics;
use super::{Health, acceptance::Acceptance};
use crate::{error::CommandError, service::Activities, settings::HttpSettings, values::MirrorPool};

/// The running HTTP server. Dropping it stops it.
pub(crate) struct HttpServer {
    _stop: oneshot::Sender<()>,
    _asking: JoinSet<()>,
}

/// Why the HTTP server cannot be started.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on the HTTP address {address}; {} (listen in [http])", net::listen_advice(.source))]
pub(crate) struct HttpError {
    address: String,
    source: io::Error,
}

impl HttpServer {
    /// Serves until dropped.
    pub(crate) async fn start(
        settings: &HttpSettings,
        health: Health,
        mirrors: Arc<MirrorPool>,
        services: Activities,
    ) -> Result<Self, HttpError> {
        let failed = |source| HttpError {
            address: settings.listen.clone(),
            source,
        };
        let listener = net::listen(&settings.listen).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let (stop, stopped) = oneshot::channel();
        let (answer, acceptance) = watch::channel(Acceptance::NotAsked);
        let mut asking = JoinSet::new();
        asking.spawn(Acceptance::follow(Arc::clone(&mirrors), answer));
        let router = router(health, mirrors, acceptance, services);
        tokio::spawn(async move {
            let server = axum::serve(listener, router).with_graceful_shutdown(async {
                // Returns an error if the sender was dropped, which also stops the server.
                let _: Result<(), _> = stopped.await;
            });
            if let Err(error) = server.await {
                tracing::error!(%error, "the HTTP server stopped");
            }
        });
        tracing::info!(%address, "serving health and metrics");
        Ok(Self {
            _stop: stop,
            _asking: asking,
        })
    }
}

impl From<HttpError> for CommandError {
    fn from(error: HttpError) -> Self {
        Self::from_error(crate::error::Exit::Failed, &error)
    }
}

#[derive(Clone)]
struct Shared {
    health: Health,
    mirrors: Arc<MirrorPool>,
    acceptance: watch::Receiver<Acceptance>,
    metrics: Arc<Metrics>,
}

fn router(
    health: Health,
    mirrors: Arc<MirrorPool>,
    acceptance: watch::Receiver<Acceptance>,
    services: Activities,
) -> Router {
    let metrics = Arc::new(Metrics::new(health.clone()));
    Router::new()
        .route(
            "/metrics",
            get(async |State(shared): State<Shared>| {
                let text = shared
                    .metrics
                    .render(&shared.health, shared.mirrors.counts());
                ([("content-type", "text/plain; version=0.0.4")], text)
            }),
        )
        .route(
            "/healthz",
            get(async |State(shared): State<Shared>| health_page(&shared.health)),
        )
        .route(
            "/readyz",
            get(async |State(shared): State<Shared>| readiness(&shared)),
        )
        .route(
            "/services/{name}",
            get(
                async move |Path(name): Path<String>| match services.is_serving(&name) {
                    Some(true) => (StatusCode::OK, "active\n"),
                    Some(false) => (StatusCode::SERVICE_UNAVAILABLE, "not active\n"),
                    None => (StatusCode::NOT_FOUND, "this agent has no such service\n"),
                },
            ),
        )
        .with_state(Shared {
            health,
            mirrors,
            acceptance,
            metrics,
        })
}

fn health_page(health: &Health) -> String {
    let certificates = health.certificates(SystemTime::now());
    let lines = ["ok".to_owned()].into_iter().chain(certificates);
    lines.map(|line| line + "\n").collect()
}

fn readiness(shared: &Shared) -> (StatusCode, String) {
    let mut not_ready = shared.health.not_ready();
    if shared.mirrors.meets_other_cluster() {
        not_ready.push(OTHER_CLUSTER.to_owned());
    } else if let Some(problem) = shared.acceptance.borrow().problem() {
        not_ready.push(problem.to_owned());
    }
    match not_ready.as_slice() {
        [] => (StatusCode::OK, "ok\n".to_owned()),
        lines => (StatusCode::SERVICE_UNAVAILABLE, lines.join("\n") + "\n"),
    }
}

/// After the retirement of the agent's CA, its own cluster looks like another one.
const OTHER_CLUSTER: &str = "only a server of another cluster or CA answers, so the agent keeps its last state and gets no changes; \
    if its CA was retired, give the agent a new identity; otherwise start the nodes of its cluster; if that cluster is lost, \
    restore a backup with `kvd restore --keep-identity`, or give the agent a new identity and an empty state";
