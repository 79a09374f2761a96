//! The metrics and the HTTP port of a process, which can be open before its node runs.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use holdfast_model::advice::without_calls;
use metrics_exporter_prometheus::PrometheusHandle;

use crate::{
    embedded::WaitReason,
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
        wait_reason: WaitReason,
    ) -> Result<Self, HttpError> {
        let vitals = Arc::new(ProcessVitals {
            node: OnceLock::new(),
            wait_reason,
        });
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

    pub(super) fn vitals(&self) -> Arc<dyn Vitals> {
        self.vitals.clone()
    }

    /// From now on, the answers are those of this node.
    pub(super) fn follow(&self, node: &Node) {
        self.vitals.node.get_or_init(|| NodeVitals::of(node));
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
struct ProcessVitals {
    node: OnceLock<NodeVitals>,
    wait_reason: WaitReason,
}

impl Vitals for ProcessVitals {
    fn live(&self) -> Result<(), String> {
        self.node.get().map_or(Ok(()), Vitals::live)
    }

    fn ready(&self) -> Result<(), String> {
        match (self.node.get(), self.wait_reason.get()) {
            (Some(node), _) => node.ready(),
            (None, Some(why)) => Err(format!("the node waits: {}", without_calls(&why))),
            (None, None) => Err("the node is starting".to_owned()),
        }
    }

    fn measure(&self) {
        if let Some(node) = self.node.get() {
            node.measure();
        }
    }

    fn findings(&self) -> String {
        self.node.get().map(Vitals::findings).unwrap_or_default()
    }
}
