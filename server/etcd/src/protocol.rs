//! The etcd API at the [gate](holdfast_kernel::gate).
//!
//! This is the hot path: there is no span per request, and KV requests bypass the router.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::future::Either;
use holdfast_kernel::{
    access::{Caller, Required},
    gate::{POLICY_TIMEOUT, Protocol, method::Method},
};
use holdfast_proto::etcd::etcdserverpb::kv_server::KvServer;
use http::HeaderMap;
use tonic::{Code, Status, body::Body};
use tower::Service;

use super::{
    EtcdApi, error,
    kv::KvService,
    methods::{KV_PATH, METHODS},
};

/// The rules of the etcd API.
pub(super) struct Etcd(pub(super) Arc<EtcdApi>);

impl Protocol for Etcd {
    const METHODS: &'static [Method] = METHODS;

    fn unlisted(path: &str) -> &'static Method {
        if path.starts_with("/grpc.") {
            &HEALTH_OR_REFLECTION
        } else {
            &UNKNOWN
        }
    }

    fn refusal(&self, method: &Method, _: &HeaderMap) -> Option<Status> {
        if method.required == Required::Open {
            return None;
        }
        if method.name == UNKNOWN.name {
            return Some(error::unimplemented(NOT_SERVED));
        }
        let why = self.0.context.fence.reason()?;
        Some(Status::new(Code::Unavailable, &*why))
    }

    /// The caller requires a leader, and this node knows none.
    fn must_wait(&self, _: &Method, _: &Caller, headers: &HeaderMap) -> bool {
        headers.get(NEEDS_LEADER).is_some_and(|it| it == "true") && !self.0.has_leader()
    }

    async fn confirm(
        &self,
        method: &Method,
        caller: &Caller,
        headers: &HeaderMap,
    ) -> Result<(), Status> {
        let required = method.required;
        if self.must_wait(method, caller, headers) && !self.finds_leader().await {
            return Err(error::no_leader());
        }
        if !required.is_of_the_policy() {
            return Ok(());
        }
        let deadline = Instant::now() + POLICY_TIMEOUT;
        self.0
            .permit(caller, deadline, |_, permit| permit.meets(required))
            .await
    }
}

impl Etcd {
    /// Waits for a leader, because there is none during a transfer of leadership.
    async fn finds_leader(&self) -> bool {
        let mut leadership = self.0.leadership.clone();
        let mut quorum = self.0.context.quorum.subscribe();
        let known = async {
            let is_led = leadership
                .wait_for(|now| now.leader.is_some())
                .await
                .is_ok();
            is_led && quorum.wait_for(|has_quorum| *has_quorum).await.is_ok()
        };
        tokio::time::timeout(LEADER_TIMEOUT, known).await == Ok(true)
    }
}

/// Passes KV requests directly to their service, and the others to the router.
#[derive(Clone)]
pub(super) struct KvFirst<S> {
    pub(super) kv: KvServer<KvService>,
    pub(super) router: S,
}

impl<S> Service<Request> for KvFirst<S>
where
    S: Service<Request, Response = http::Response<Body>, Error = Infallible>,
{
    type Response = S::Response;
    type Error = Infallible;
    type Future = Either<<KvServer<KvService> as Service<Request>>::Future, S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.router.poll_ready(context)
    }

    fn call(&mut self, request: Request) -> Self::Future {
        if request.uri().path().starts_with(KV_PATH) {
            Either::Left(self.kv.call(request))
        } else {
            Either::Right(self.router.call(request))
        }
    }
}

type Request = http::Request<Body>;

/// Metadata with which a client requires that the node knows a leader.
pub(super) const NEEDS_LEADER: &str = "hasleader";
pub(super) const UNKNOWN: Method = Method::new("other", Required::Certificate);
const HEALTH_OR_REFLECTION: Method = Method::new("other", Required::Open).uncounted();
const NOT_SERVED: &str =
    "this part of the etcd v3 API is not supported; docs/reference/etcd.md lists what is";
/// Longer than a transfer of leadership takes, and far shorter than clients' timeouts.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
