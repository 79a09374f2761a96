//! The layer around all services: authentication, access control, fencing, tracing and metrics.

pub(crate) mod authentication;
pub(crate) mod ca_rotation;
pub(crate) mod generation;
pub(crate) mod in_flight;
pub(crate) mod witness;

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::future::Either;
use tonic::{Status, body::Body};
use tower::{Layer, Service};
use tracing::Instrument as _;

use self::in_flight::InFlight;
use crate::{
    access::{Caller, Required, table::METHODS},
    audit::Class,
    context::NodeContext,
    status::Reason,
};

/// Metadata with which a client names its cluster.
pub const CLUSTER: &str = "holdfast-cluster";

/// Metadata of every response: the member id of the leader according to this node.
pub const LEADER: &str = "holdfast-leader";

/// Wraps the services of one node.
#[derive(Clone)]
pub(crate) struct Observe {
    context: Arc<NodeContext>,
    in_flight: InFlight,
}

impl Observe {
    pub(crate) fn new(context: Arc<NodeContext>, in_flight: InFlight) -> Self {
        Self { context, in_flight }
    }

    /// Returns why the request is refused regardless of the caller's rights, if it is.
    fn refusal(
        &self,
        request: &http::Request<Body>,
        caller: &Caller,
        method: &Method,
    ) -> Option<Status> {
        let (path, cluster) = (request.uri().path(), &*self.context.cluster);
        if let Some(refusal) = generation::refusal(&self.context, caller, request.headers()) {
            return Some(refusal);
        }
        let is_removed = |key: &[u8]| {
            self.context.is_removed(key) && !(is_consensus(path) && self.context.is_voter(key))
        };
        if let Err(refusal) = authentication::admit(method.required, caller, cluster, is_removed) {
            return Some(refusal);
        }
        if method.required != Required::Open
            && let Some(refusal) = ca_rotation::refusal(&self.context, path, caller)
        {
            return Some(refusal);
        }
        if let Some(why) = self.context.fence.reason()
            && !method.served_when_fenced
        {
            return Some(Reason::Fenced.status(why.to_string()));
        }
        if let Some(meant) = request.headers().get(CLUSTER)
            && meant.as_bytes() != cluster.as_bytes()
        {
            return Some(Reason::WrongCluster.status(format!(
                "this node belongs to cluster {cluster}, not to the requested one; use a context or endpoints \
                 of that cluster"
            )));
        }
        (self.context.is_witness && witness::is_closed(path))
            .then(|| witness::refusal(&self.context))
    }

    /// Records and counts a refusal, and returns the response.
    async fn refuse(
        &self,
        request: http::Request<Body>,
        caller: &Caller,
        method: &Method,
        refusal: &Status,
    ) -> http::Response<Body> {
        let audit = &self.context.audit;
        audit.note_unread(caller.who(), request, refusal).await;
        self.context.note_if_refused(caller);
        count(method.name, refusal.code());
        let mut response = refusal.clone().into_http();
        generation::name(&self.context, response.headers_mut());
        response
    }

    fn name_leader(&self, response: &mut http::Response<Body>) {
        if let Some(leader) = self.context.leadership().leader {
            response.headers_mut().insert(LEADER, leader.0.into());
        }
    }
}

impl<S> Layer<S> for Observe {
    type Service = Observed<S>;

    fn layer(&self, inner: S) -> Self::Service {
        Observed {
            observe: self.clone(),
            inner,
        }
    }
}

/// A service wrapped by [`Observe`].
#[derive(Clone)]
pub(crate) struct Observed<S> {
    observe: Observe,
    inner: S,
}

impl<S> Service<http::Request<Body>> for Observed<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let method = Method::of(request.uri().path());
        let caller = Caller::among(request.extensions());
        if let Some(refusal) = self.observe.refusal(&request, &caller, &method) {
            let observe = self.observe.clone();
            return Box::pin(async move {
                Ok(observe.refuse(request, &caller, &method, &refusal).await)
            });
        }
        let context = &self.observe.context;
        if !method.required.is_of_the_policy()
            || caller.permit_now(context).meets(method.required).is_ok()
        {
            return self.serve(method, caller, request);
        }
        // Calls the clone that `poll_ready` was called on.
        let next = self.clone();
        let mut observed = std::mem::replace(self, next);
        Box::pin(async move {
            let context = observed.observe.context.clone();
            let required = method.required;
            let met = context.permit(&caller, Instant::now() + POLICY_TIMEOUT, |_, permit| {
                permit.meets(required)
            });
            match met.await {
                Ok(()) => observed.serve(method, caller, request).await,
                Err(refusal) => {
                    let observe = observed.observe;
                    Ok(observe.refuse(request, &caller, &method, &refusal).await)
                }
            }
        })
    }
}

impl<S> Observed<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    /// Calls the service and records metrics of its response.
    fn serve(
        &mut self,
        method: Method,
        caller: Caller,
        request: http::Request<Body>,
    ) -> <Self as Service<http::Request<Body>>>::Future {
        if !method.counted {
            return Box::pin(self.inner.call(request));
        }
        let span = tracing::info_span!("request", method = method.name, author = %caller.author());
        self.observe.context.traffic.count(method.name);
        let ticket = self.observe.in_flight.enter();
        let begun = Instant::now();
        let observe = self.observe.clone();
        let response = match Class::of(request.uri().path()) {
            Class::Other => Either::Left(self.inner.call(request)),
            class => {
                // See `call`.
                let next = self.inner.clone();
                let mut inner = std::mem::replace(&mut self.inner, next);
                let (context, who) = (observe.context.clone(), caller.who());
                let rule = caller.permit_now(&context).rule(method.required);
                Either::Right(async move {
                    let (request, entry) =
                        match context.audit.admit(class, &who, rule, request).await {
                            Ok(admitted) => admitted,
                            Err(refusal) => return Ok(refusal.into_http()),
                        };
                    let response = inner.call(request).await?;
                    let status = Status::from_header_map(response.headers());
                    match entry.zip(status.filter(|status| status.code() != tonic::Code::Ok)) {
                        Some((entry, status)) => {
                            Ok(context.audit.note_failure(entry, status).into_http())
                        }
                        None => Ok(response),
                    }
                })
            }
        };
        let answer = async move {
            let mut response = response.await;
            if let Ok(response) = &mut response {
                observe.name_leader(response);
                generation::name(&observe.context, response.headers_mut());
                let status = Status::from_header_map(response.headers());
                let code = status.as_ref().map_or(tonic::Code::Ok, Status::code);
                count(method.name, code);
                if let Some(status) = status {
                    let audit = &observe.context.audit;
                    audit.note_refusal(|| caller.who(), method.name, &status);
                }
            }
            metrics::histogram!("holdfast_request_seconds", "method" => method.name)
                .record(begun.elapsed());
            drop(ticket);
            response
        };
        Box::pin(answer.instrument(span))
    }
}

/// Whether a method only elects or follows a leader. A removed voter may use these until the quorum no longer
/// counts it: it may have the longest log, and then nobody else can be elected to complete its removal.
fn is_consensus(path: &str) -> bool {
    path.strip_prefix(RAFT)
        .is_some_and(|method| !["Forward", "ReadIndex"].contains(&method))
}

fn count(method: &'static str, code: tonic::Code) {
    let code = code_name(code);
    metrics::counter!("holdfast_requests_total", "method" => method, "code" => code).increment(1);
}

pub(crate) fn code_name(code: tonic::Code) -> &'static str {
    use tonic::Code;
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

/// A method with its metric name.
struct Method {
    name: &'static str,
    /// What the caller needs.
    required: Required,
    /// Raft messages are counted elsewhere.
    counted: bool,
    /// A fenced node still reports its status.
    served_when_fenced: bool,
}

impl Method {
    /// Metric names come from a fixed list, so that callers cannot create new ones.
    fn of(path: &str) -> Self {
        let row = METHODS
            .iter()
            .find(|(name, _)| path.strip_prefix('/') == Some(name));
        match row {
            Some(&(name, required)) => Self {
                name,
                required,
                counted: true,
                served_when_fenced: name.ends_with("/Status") || name.ends_with("/Health"),
            },
            None if path.starts_with(RAFT) => Self {
                name: "holdfast.peer.v1.Raft",
                required: Required::Node,
                counted: false,
                // A removed node may be needed for the change that removes it, and a node with a
                // diverged state has stopped its replica.
                served_when_fenced: true,
            },
            None => {
                let is_grpc = path.starts_with("/grpc.");
                Self {
                    name: "other",
                    required: match is_grpc {
                        true => Required::Open,
                        // Unknown methods are reported as not found.
                        false => Required::Certificate,
                    },
                    counted: true,
                    served_when_fenced: is_grpc,
                }
            }
        }
    }
}

const RAFT: &str = "/holdfast.peer.v1.Raft/";
/// Limits how long a node confirms that it has the newest policy before it refuses a request.
const POLICY_TIMEOUT: Duration = Duration::from_secs(2);
