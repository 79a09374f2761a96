//! The metrics of requests.

use std::time::Duration;

use metrics::{Counter, Histogram};
use tonic::Code;

use super::{Call, method::Method};

/// For each method of a table, the counter of successes and the histogram of times. Without them, each request looks them up.
#[derive(Default)]
pub(super) struct Counts(Vec<(Counter, Histogram)>);

impl Counts {
    pub(super) fn registered(methods: &[Method]) -> Self {
        let each = methods
            .iter()
            .map(|method| (counter(method, Code::Ok), histogram(method)));
        Self(each.collect())
    }

    pub(super) fn add(&self, call: &Call, code: Code) {
        match self.of(call).filter(|_| code == Code::Ok) {
            Some((successes, _)) => successes.increment(1),
            None => counter(call.method, code).increment(1),
        }
    }

    pub(super) fn add_time(&self, call: &Call, time: Duration) {
        match self.of(call) {
            Some((_, times)) => times.record(time),
            None => histogram(call.method).record(time),
        }
    }

    fn of(&self, call: &Call) -> Option<&(Counter, Histogram)> {
        self.0.get(call.index?)
    }
}

fn counter(method: &Method, code: Code) -> Counter {
    metrics::counter!("holdfast_requests_total", "method" => method.name, "code" => code_name(code))
}

fn histogram(method: &Method) -> Histogram {
    metrics::histogram!("holdfast_request_seconds", "method" => method.name)
}

fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::Cancelled => "cancelled",
        Code::InvalidArgument => "invalid_argument",
        Code::DeadlineExceeded => "deadline_exceeded",
        Code::NotFound => "not_found",
        Code::AlreadyExists => "already_exists",
        Code::PermissionDenied => "permission_denied",
        Code::ResourceExhausted => "resource_exhausted",
        Code::FailedPrecondition => "failed_precondition",
        Code::Aborted => "aborted",
        Code::OutOfRange => "out_of_range",
        Code::Unimplemented => "unimplemented",
        Code::Internal => "internal",
        Code::Unavailable => "unavailable",
        Code::DataLoss => "data_loss",
        Code::Unauthenticated => "unauthenticated",
        Code::Unknown => "unknown",
    }
}
