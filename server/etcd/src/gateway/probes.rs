//! `/version`, `/health`, `/livez`, `/readyz` and `/metrics`.

use std::sync::OnceLock;

use http::{Response, StatusCode, Uri};
use serde_json::json;
use tonic::{Status, body::Body};

use super::{JSON, full, response};
use crate::maintenance::API_VERSION;

/// What a node reports about itself. Errors are the reasons.
pub struct Probes {
    /// Whether its process works.
    pub live: Probe<Result<(), String>>,
    /// Whether it serves requests.
    pub ready: Probe<Result<(), String>>,
    /// Set by the program, which owns the recorder of metrics.
    pub metrics: OnceLock<Probe<String>>,
}

type Probe<T> = Box<dyn Fn() -> T + Send + Sync>;

impl Probes {
    /// Answers the paths that need no certificate.
    pub(super) fn answer(&self, uri: &Uri) -> Option<Response<Body>> {
        let is_serializable = uri
            .query()
            .is_some_and(|query| query.contains("serializable=true"));
        let state = match uri.path() {
            "/version" => {
                let version = json!({ "etcdserver": API_VERSION, "etcdcluster": API_VERSION });
                return Some(response(StatusCode::OK, JSON, full(version.to_string())));
            }
            "/livez" => (self.live)(),
            "/health" if is_serializable => (self.live)(),
            "/health" | "/readyz" => (self.ready)(),
            _ => return None,
        };
        let status = if state.is_ok() {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        };
        Some(if uri.path() == "/health" {
            let health = json!({ "health": state.is_ok().to_string(), "reason": state.err().unwrap_or_default() });
            response(status, JSON, full(health.to_string()))
        } else {
            response(
                status,
                "text/plain; charset=utf-8",
                full(state.err().unwrap_or("ok".to_owned()) + "\n"),
            )
        })
    }

    pub(super) fn metrics(&self) -> Result<Response<Body>, Status> {
        let render = self.metrics.get().ok_or_else(|| {
            Status::not_found("the metrics of an embedded node are those of its program")
        })?;
        Ok(response(
            StatusCode::OK,
            "text/plain; version=0.0.4",
            full(render()),
        ))
    }
}
