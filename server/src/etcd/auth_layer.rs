//! Authorizes, audits and counts every request of the etcd API.
//!
//! This is the hot path: metrics are looked up once at the start, there is no span per request, and
//! KV requests bypass the router.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::{FutureExt as _, future::Either};
use holdfast_proto::etcd::etcdserverpb::kv_server::KvServer;
use metrics::{Counter, Histogram};
use tonic::{Code, Status, body::Body};
use tower::{Layer, Service};

use super::{EtcdApi, error, kv::KvService, permit::METHODS};
use crate::{
    access::{Caller, Required},
    audit::{Audit, Class, Who},
    gate::{authentication, ca_rotation, code_name, in_flight::InFlight},
};

/// Wraps the services of the etcd API.
#[derive(Clone)]
pub(super) struct AuthLayer {
    inner: Arc<Inner>,
    kv: KvServer<KvService>,
}

struct Inner {
    api: Arc<EtcdApi>,
    in_flight: InFlight,
    /// In the order of [`METHODS`].
    methods: Vec<Counted>,
}

/// A method's metrics.
struct Counted {
    ok: Counter,
    seconds: Histogram,
}

impl AuthLayer {
    pub(super) fn new(api: Arc<EtcdApi>, kv: KvServer<KvService>, in_flight: InFlight) -> Self {
        let methods = METHODS.iter().map(|(path, _)| {
            let method = path.trim_start_matches('/');
            Counted {
                ok: metrics::counter!(
                    "holdfast_requests_total", "method" => method, "code" => code_name(Code::Ok)
                ),
                seconds: metrics::histogram!("holdfast_request_seconds", "method" => method),
            }
        });
        let inner = Arc::new(Inner {
            methods: methods.collect(),
            api,
            in_flight,
        });
        Self { inner, kv }
    }

    fn audit(&self) -> &Audit {
        &self.inner.api.context.audit
    }

    /// Returns why the request is refused regardless of the caller's rights, if it is.
    fn refusal(
        &self,
        request: &http::Request<Body>,
        caller: &Caller,
        method: Option<usize>,
    ) -> Option<Status> {
        let path = request.uri().path();
        if path.starts_with("/grpc.") {
            return None;
        }
        let context = &self.inner.api.context;
        let is_removed = |key: &[u8]| context.is_removed(key);
        let admitted = authentication::admit_identity(caller, &context.cluster, is_removed);
        if let Err(refusal) = admitted {
            return Some(refusal);
        }
        if let Some(refusal) = ca_rotation::refusal(context, path, caller) {
            return Some(refusal);
        }
        if method.is_none() {
            return Some(error::unimplemented(NOT_SERVED));
        }
        if let Some(why) = context.fence.reason() {
            return Some(Status::new(Code::Unavailable, &*why));
        }
        None
    }

    /// Returns whether the caller requires a leader and this node knows none.
    fn lacks_leader(&self, request: &http::Request<Body>) -> bool {
        let wants = request.headers().get(NEEDS_LEADER);
        wants.is_some_and(|it| it == "true") && !self.inner.api.has_leader()
    }
}

impl AuthLayer {
    /// Records and counts a refusal, and returns the response.
    fn refuse(
        &self,
        path: &str,
        caller: &Caller,
        method: Option<usize>,
        refusal: Status,
    ) -> http::Response<Body> {
        self.audit().note_refusal(|| caller.who(), path, &refusal);
        self.inner.api.context.note_if_refused(caller);
        count_refused(method, refusal.code());
        refusal.into_http()
    }
}

impl<S> Layer<S> for AuthLayer {
    type Service = AuthorizedService<S>;

    fn layer(&self, inner: S) -> Self::Service {
        AuthorizedService {
            layer: self.clone(),
            inner,
        }
    }
}

type Answer<S> = <AuthorizedService<S> as Service<http::Request<Body>>>::Future;

/// A service wrapped by the [`AuthLayer`].
#[derive(Clone)]
pub(super) struct AuthorizedService<S> {
    layer: AuthLayer,
    inner: S,
}

impl<S> Service<http::Request<Body>> for AuthorizedService<S>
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
        let path = request.uri().path();
        let caller = Caller::among(request.extensions());
        let method = METHODS.iter().position(|(name, _)| *name == path);
        if let Some(refusal) = self.layer.refusal(&request, &caller, method) {
            let answer = self.layer.refuse(path, &caller, method, refusal);
            return Box::pin(std::future::ready(Ok(answer)));
        }
        if self.layer.lacks_leader(&request) {
            return self.call_with_leader(caller, method, request);
        }
        let required = method.map_or(Required::Open, |method| METHODS[method].1);
        let permit = caller.permit_now(&self.layer.inner.api.context);
        if permit.meets(required).is_err() {
            return self.call_after_policy_sync(caller, method, required, request);
        }
        if let class @ (Class::Admin(_) | Class::BestEffort(_)) = Class::of(path) {
            return self.call_audited(class, caller.who(), permit.rule(required), request);
        }
        self.call_service(caller, request)
    }
}

impl<S> AuthorizedService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    /// Waits for a leader for [`LEADER_TIMEOUT`], because there is none during a transfer of leadership.
    fn call_with_leader(
        &mut self,
        caller: Caller,
        method: Option<usize>,
        request: http::Request<Body>,
    ) -> Answer<S> {
        // The service that was asked whether it is ready is the one that is called.
        let next = self.clone();
        let mut service = std::mem::replace(self, next);
        Box::pin(async move {
            let mut leadership = service.layer.inner.api.leadership.clone();
            let mut quorum = service.layer.inner.api.context.quorum.subscribe();
            let known = async {
                let is_led = leadership
                    .wait_for(|now| now.leader.is_some())
                    .await
                    .is_ok();
                is_led && quorum.wait_for(|has_quorum| *has_quorum).await.is_ok()
            };
            if tokio::time::timeout(LEADER_TIMEOUT, known).await == Ok(true) {
                return service.call(request).await;
            }
            let path = request.uri().path();
            Ok(service
                .layer
                .refuse(path, &caller, method, error::no_leader()))
        })
    }

    /// Refuses a request only after this node has confirmed that it has the newest policy.
    fn call_after_policy_sync(
        &mut self,
        caller: Caller,
        method: Option<usize>,
        required: Required,
        request: http::Request<Body>,
    ) -> Answer<S> {
        // The service that was asked whether it is ready is the one that is called.
        let next = self.clone();
        let mut service = std::mem::replace(self, next);
        Box::pin(async move {
            let api = service.layer.inner.api.clone();
            let met = api.permit(&caller, Instant::now() + POLICY_TIMEOUT, |_, permit| {
                permit.meets(required)
            });
            match met.await {
                // Start again, because the request may have to be audited.
                Ok(()) => service.call(request).await,
                Err(refusal) => {
                    let audit = &api.context.audit;
                    audit.note_unread(caller.who(), request, &refusal).await;
                    api.context.note_if_refused(&caller);
                    count_refused(method, refusal.code());
                    Ok(refusal.into_http())
                }
            }
        })
    }

    /// Writes an administrative request to the audit log before it reaches its service.
    fn call_audited(
        &mut self,
        class: Class,
        who: Who,
        rule: Option<String>,
        request: http::Request<Body>,
    ) -> Answer<S> {
        // The service that was asked whether it is ready is the one that is called.
        let next = self.clone();
        let mut service = std::mem::replace(self, next);
        Box::pin(async move {
            let caller = Caller::among(request.extensions());
            let audit = service.layer.audit();
            match audit.admit(class, &who, rule, request).await {
                Ok((request, _)) => service.call_service(caller, request).await,
                Err(refusal) => Ok(refusal.into_http()),
            }
        })
    }

    fn call_service(&mut self, caller: Caller, request: http::Request<Body>) -> Answer<S> {
        let path = request.uri().path();
        let method = METHODS.iter().position(|(name, _)| *name == path);
        let response = if path.starts_with(KV) {
            let response = self.layer.kv.call(request);
            Either::Left(response.map(|response| response.map_err(|never| match never {})))
        } else {
            Either::Right(self.inner.call(request))
        };
        let Some(method) = method else {
            return Box::pin(response);
        };
        self.layer
            .inner
            .api
            .context
            .traffic
            .count(METHODS[method].0);
        let ticket = self.layer.inner.in_flight.enter();
        let begun = Instant::now();
        let layer = self.layer.clone();
        Box::pin(async move {
            let response = response.await;
            if let Ok(response) = &response {
                let counted = &layer.inner.methods[method];
                match Status::from_header_map(response.headers()) {
                    None => counted.ok.increment(1),
                    Some(status) if status.code() == Code::Ok => counted.ok.increment(1),
                    Some(status) => {
                        let (audit, path) = (layer.audit(), METHODS[method].0);
                        audit.note_refusal(|| caller.who(), path, &status);
                        count_refused(Some(method), status.code());
                    }
                }
                counted.seconds.record(begun.elapsed());
            }
            drop(ticket);
            response
        })
    }
}

fn count_refused(method: Option<usize>, code: Code) {
    let method = method.map_or("other", |method| METHODS[method].0.trim_start_matches('/'));
    let code = code_name(code);
    metrics::counter!("holdfast_requests_total", "method" => method, "code" => code).increment(1);
}

/// The service that bypasses the router.
const KV: &str = "/etcdserverpb.KV/";
/// Metadata with which a client requires that the node knows a leader.
pub(super) const NEEDS_LEADER: &str = "hasleader";
const NOT_SERVED: &str =
    "this part of the etcd v3 API is not supported; docs/etcd.md lists what is";
/// Longer than a transfer of leadership takes, and far shorter than clients' timeouts.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Limits how long a node confirms that it has the newest policy before it refuses a request.
const POLICY_TIMEOUT: Duration = Duration::from_secs(2);
