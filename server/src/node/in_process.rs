//! The node's side of its embedded client: calls of the services, through the same gate as those from the network.
//!
//! A request and its response stream run on the node's threads, so a caller that stops polling blocks nothing. Each has a queue
//! of its own, so an unread stream delays no other call.

use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture, stream};
use holdfast_client::internal::InProcess;
use holdfast_kernel::{access::Caller, status::Reason};
use holdfast_model::advice::without_tools;
use holdfast_proto::{deadline, v1};
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Status, body::Body};
use tower::{Layer as _, ServiceExt as _};

use super::{
    handle::{NodeHandle, STOPPED},
    services::Api,
};
use crate::api::range;

pub(super) struct InProcessNode {
    pub(super) node: NodeHandle,
    pub(super) caller: Caller,
}

/// `None` is the end of a body.
type NextFrame = Option<Result<Frame<Bytes>, Status>>;

impl InProcess for InProcessNode {
    fn call(&self, request: Request<Body>) -> BoxFuture<'static, Response<Body>> {
        let (timeout, mut request) = with_timeout(request);
        request.extensions_mut().insert(self.caller.clone());
        let (respond, response) = oneshot::channel();
        let started = self.node.with(|node| {
            let is_open = !node.context.closing.is_cancelled();
            let serving = serve(node.api.clone(), request, timeout, respond);
            is_open.then(|| node.runtime.spawn(serving))
        });
        // Only a refusal with a reason says that nothing was applied.
        let failure = match started.flatten() {
            Some(_) => || Status::unavailable(STOPPED),
            None => stopped_for_good,
        };
        let response = response.map(move |it| it.unwrap_or_else(|_| failure().into_http()));
        response.boxed()
    }

    fn read_at_once(&self, request: &v1::RangeRequest) -> Option<v1::RangeResponse> {
        self.node.with(|node| {
            let read = || range::at_once(&node.context, request, &self.caller);
            node.api.gate.serve_at_once(RANGE, &self.caller, read)
        })?
    }

    fn end(&self) -> Option<String> {
        match self.node.with(|node| node.context.fence.reason()) {
            Some(fenced) => fenced.map(|why| without_tools(&why)),
            None => Some(format!("{STOPPED}; use the client of a running node")),
        }
    }
}

/// The client has no other node, and this one does not start again, so the code rules out another attempt.
fn stopped_for_good() -> Status {
    let metadata = Reason::Stopped.status(STOPPED).metadata().clone();
    let message = format!("{STOPPED}; use the client of a running node");
    Status::with_metadata(Code::FailedPrecondition, message, metadata)
}

/// Ends when the caller drops the request or its response.
async fn serve(
    api: Api,
    request: Request<Body>,
    timeout: Duration,
    mut respond: oneshot::Sender<Response<Body>>,
) {
    let calling = api.gate.layer(api.routes).oneshot(request);
    let response = tokio::select! {
        biased;
        response = tokio::time::timeout(timeout, calling) => match response {
            Ok(Ok(response)) => response,
            Err(_) => Status::cancelled("the deadline has passed").into_http(),
        },
        () = respond.closed() => return,
    };
    let (mut head, mut body) = response.into_parts();
    remove_tools(&mut head.headers);
    let (frames, received) = mpsc::channel(QUEUED_FRAMES);
    drop(respond.send(Response::from_parts(head, body_of(received))));
    loop {
        let mut frame = tokio::select! {
            biased;
            frame = body.frame() => frame,
            () = frames.closed() => return,
        };
        if let Some(Ok(frame)) = &mut frame
            && let Some(trailers) = frame.trailers_mut()
        {
            remove_tools(trailers);
        }
        let is_last = !matches!(frame, Some(Ok(_)));
        if frames.send(frame).await.is_err() || is_last {
            return;
        }
    }
}

/// The program shows a refusal to people who have none of our tools.
fn remove_tools(headers: &mut HeaderMap) {
    if headers.contains_key(MESSAGE)
        && let Some(status) = Status::from_header_map(headers)
    {
        let mut message = without_tools(status.message());
        // Only here is the caller known to embed the node.
        if Reason::NoKeyring.is_of(&status) {
            message += " (a program calls `Embedded::recovery_secret`)";
        }
        let reworded = Status::new(status.code(), message);
        // Cannot fail: the message is percent-encoded.
        drop(reworded.add_header(headers));
    }
}

/// A body that the node has cut off ends with an error.
fn body_of(frames: mpsc::Receiver<NextFrame>) -> Body {
    let frames = stream::unfold(Some(frames), |frames| async {
        let mut frames = frames?;
        match frames.recv().await {
            Some(frame) => Some((frame?, Some(frames))),
            None => Some((Err(Status::unavailable(STOPPED)), None)),
        }
    });
    Body::new(StreamBody::new(futures::StreamExt::fuse(frames)))
}

fn with_timeout(request: Request<Body>) -> (Duration, Request<Body>) {
    let (mut head, body) = request.into_parts();
    let metadata = tonic::metadata::MetadataMap::from_headers(head.headers);
    let timeout = deadline::timeout(&metadata).unwrap_or(Duration::MAX);
    head.headers = metadata.into_headers();
    (timeout, Request::from_parts(head, body))
}

const MESSAGE: &str = "grpc-message";
const RANGE: &str = "/holdfast.v1.Kv/Range";
/// The message, the trailers and the end of a single response.
const QUEUED_FRAMES: usize = 3;
