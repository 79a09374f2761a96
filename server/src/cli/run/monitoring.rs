//! The metrics and the HTTP port of a process, which can be open before its node runs.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use metrics_exporter_prometheus::PrometheusHandle;

use crate::{
    http::{self, HttpError, HttpServer, NodeVitals, Vitals},
    node::Node,
};

pub(super) struct Monitoring {
    metrics: PrometheusHandle,
    vitals: Arc<ProcessVitals>,
    http: Option<HttpServer>,
}

impl Monitoring {
    pub(super) async fn open(
        address: Option<&str>,
        metrics: PrometheusHandle,
    ) -> Result<Self, HttpError> {
        let vitals = Arc::new(ProcessVitals(OnceLock::new()));
        let http = match address {
            Some(address) => {
                Some(HttpServer::start(address, vitals.clone(), metrics.clone()).await?)
            }
            None => None,
        };
        Ok(Self {
            metrics,
            vitals,
            http,
        })
    }

    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.http.as_ref().map(HttpServer::address)
    }

    /// From now on, the answers are those of this node.
    pub(super) fn follow(&self, node: &Node) {
        self.vitals.0.get_or_init(|| NodeVitals::of(node));
        let vitals = self.vitals.clone();
        let metrics = self.metrics.clone();
        node.serve_metrics(move || http::render(&*vitals, &metrics));
        if self.http.is_none() {
            let metrics = self.metrics.clone();
            node.run_in_background(|context| http::run_upkeep(metrics, context.closing.clone()));
        }
    }
}

/// A process that waits for its cluster is alive, but not ready.
struct ProcessVitals(OnceLock<NodeVitals>);

impl Vitals for ProcessVitals {
    fn live(&self) -> Result<(), String> {
        self.0.get().map_or(Ok(()), Vitals::live)
    }

    fn ready(&self) -> Result<(), String> {
        self.0.get().ok_or(WAITING)?.ready()
    }

    fn measure(&self) {
        if let Some(node) = self.0.get() {
            node.measure();
        }
    }

    fn findings(&self) -> String {
        self.0.get().map(Vitals::findings).unwrap_or_default()
    }
}

pub(super) const WAITING: &str = "the node waits for the other members; its log says why";
