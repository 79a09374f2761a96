//! What carries a request to a node: a connection, or a call within this process.

use std::{
    error::Error as _,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Either},
};
use holdfast_proto::v1;
use http::{Request, Response};
use tonic::{
    Code,
    body::Body,
    transport::{Channel, Error, channel::ResponseFuture},
};
use tower::Service;

use crate::{Reason, client::forward::refusal};

/// A node in this process.
pub trait InProcess: Send + Sync + 'static {
    /// Serves a request of gRPC. Dropping the future or the response cancels it.
    fn call(&self, request: Request<Body>) -> BoxFuture<'static, Response<Body>>;

    /// Serves a read on the caller's thread. `None`: it needs [`InProcess::call`].
    fn read_at_once(&self, request: &v1::RangeRequest) -> Option<v1::RangeResponse>;

    /// Why the node will never follow the cluster again: it has stopped, was removed, or is fenced.
    fn end(&self) -> Option<String>;
}

#[derive(Clone)]
pub(crate) enum Carrier {
    Connection(Channel),
    InProcess(Arc<dyn InProcess>),
    /// A connection whose task has ended with its runtime.
    Orphaned,
}

pub(crate) type Responding =
    Either<ResponseFuture, BoxFuture<'static, Result<Response<Body>, Error>>>;

impl From<Channel> for Carrier {
    fn from(channel: Channel) -> Self {
        Self::Connection(channel)
    }
}

impl Service<Request<Body>> for Carrier {
    type Response = Response<Body>;
    type Error = Error;
    type Future = Responding;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        if let Self::Connection(channel) = self {
            match ready!(channel.poll_ready(context)) {
                Err(error) if has_lost_its_task(&error) => *self = Self::Orphaned,
                ready => return Poll::Ready(ready),
            }
        }
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Responding {
        match self {
            Self::Connection(channel) => Either::Left(channel.call(request)),
            Self::InProcess(node) => Either::Right(node.call(request).map(Ok).boxed()),
            Self::Orphaned => {
                let status = refusal(Code::FailedPrecondition, RUNTIME_ENDED, ADVICE);
                Either::Right(std::future::ready(Ok(status.into_http())).boxed())
            }
        }
    }
}

fn has_lost_its_task(error: &Error) -> bool {
    error
        .source()
        .is_some_and(|source| source.is::<tower::buffer::error::Closed>())
}

/// Whether a refusal says that this client will never reach a node again.
pub(crate) fn has_ended(reason: &Reason) -> bool {
    matches!(reason.as_str(), RUNTIME_ENDED | STOPPED)
}

/// Whether a refusal says that the node in this process has stopped. The program knows that, so it is worth no warning.
pub(crate) fn has_stopped(reason: &Reason) -> bool {
    reason.as_str() == STOPPED
}

/// The reason of a refusal by [`Carrier::Orphaned`].
const RUNTIME_ENDED: &str = "runtime_ended";
/// The reason of a refusal by a node in this process. Other nodes send it with a code that allows another attempt.
const STOPPED: &str = crate::reason::Sent::Stopped.as_str();
const ADVICE: &str = "the tokio runtime in which this client was created has ended; create the client in a runtime that \
    outlives it, for example one client in each test";
