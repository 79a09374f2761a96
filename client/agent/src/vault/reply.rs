//! Responses and errors in Vault's format.

use axum::response::{AppendHeaders, IntoResponse, Response};
use holdfast_client::{ReadError, WriteError};
use holdfast_proto::reason::Reason;
use http::{StatusCode, header};
use serde_json::{Value as Json, json};
use tonic::{Code, Status};

/// A status with a body. With 204, only its warnings are sent, as headers.
pub(super) struct Reply(pub(super) StatusCode, pub(super) Json);

/// A status with the messages of `errors`.
#[derive(Debug)]
pub(super) struct Failure(pub(super) StatusCode, pub(super) Vec<String>);

impl Reply {
    /// The envelope of most responses.
    pub(super) fn data(data: Json) -> Self {
        let body = json!({
            "request_id": "", "lease_id": "", "renewable": false, "lease_duration": 0,
            "data": data, "wrap_info": null, "warnings": null, "auth": null,
        });
        Self(StatusCode::OK, body)
    }

    pub(super) fn empty() -> Self {
        Self(StatusCode::NO_CONTENT, Json::Null)
    }

    /// Says that a request has not had all its effect.
    pub(super) fn warn(mut self, warning: impl Into<String>) -> Self {
        match &mut self.1["warnings"] {
            Json::Array(warnings) => warnings.push(Json::String(warning.into())),
            none => *none = Json::from([warning.into()]),
        }
        self
    }

    /// Adds a warning if no quorum has confirmed the data.
    pub(super) fn stale_if(self, is_stale: bool) -> Self {
        if is_stale {
            self.warn("the cluster has no quorum or does not answer, so this may be outdated")
        } else {
            self
        }
    }
}

impl Failure {
    pub(super) fn new(status: StatusCode, why: impl ToString) -> Self {
        Self(status, vec![why.to_string()])
    }

    pub(super) fn invalid(why: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, why)
    }

    /// Clients look for its first words.
    pub(super) fn denied(why: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::FORBIDDEN, format!("permission denied: {why}"))
    }

    /// Clients take only an empty list for a missing secret.
    pub(super) fn not_found() -> Self {
        Self(StatusCode::NOT_FOUND, Vec::new())
    }

    /// Not 404, which clients would take for a missing secret.
    pub(super) fn unsupported() -> Self {
        let why = "unsupported operation: Holdfast serves what applications use of KV version 2, transit and AppRole, and none of Vault's \
                   administration; for a mount with another name, set kv_mounts or transit_mounts in [vault]";
        Self::new(StatusCode::METHOD_NOT_ALLOWED, why)
    }

    pub(super) fn unavailable(why: impl ToString) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, why)
    }
}

impl IntoResponse for Reply {
    fn into_response(self) -> Response {
        let headers = [
            (header::CONTENT_TYPE, "application/json"),
            (header::CACHE_CONTROL, "no-store"),
        ];
        if self.0 != StatusCode::NO_CONTENT {
            return (self.0, headers, self.1.to_string()).into_response();
        }
        // Clients insist on this status, which has no body.
        let warnings = self.1["warnings"].as_array().into_iter().flatten();
        let warnings = warnings.map(|warning| {
            tracing::warn!(%warning, "a request of a client of Vault has not had all its effect");
            (header::WARNING, format!("299 kvagent {warning}"))
        });
        (self.0, headers, AppendHeaders(warnings)).into_response()
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        Reply(self.0, json!({ "errors": self.1 })).into_response()
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        let why = status.message();
        match status.code() {
            _ if Reason::Destroyed.is_of(&status) => Self::new(StatusCode::NOT_FOUND, why),
            Code::PermissionDenied | Code::Unauthenticated => Self::denied(why),
            Code::Unavailable | Code::DeadlineExceeded | Code::Aborted => Self::unavailable(why),
            Code::NotFound | Code::OutOfRange => Self::not_found(),
            Code::InvalidArgument | Code::FailedPrecondition => Self::invalid(why),
            _ => Self::new(StatusCode::INTERNAL_SERVER_ERROR, why),
        }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Denied { .. } | ReadError::Unauthorized { .. } => Self::denied(error),
            ReadError::Unreachable { .. } => Self::unavailable(error),
            _ => Self::invalid(error),
        }
    }
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Denied { .. } | WriteError::Unauthorized { .. } => Self::denied(error),
            WriteError::Unreachable { .. } | WriteError::Unknown { .. } => Self::unavailable(error),
            _ => Self::invalid(error),
        }
    }
}
