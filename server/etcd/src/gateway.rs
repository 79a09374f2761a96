//! etcd's HTTP interface on the same port: `POST /v3/…` with JSON, and probes such as `/health`.
//!
//! A JSON request becomes a gRPC call of the same caller to the services below this layer, so it passes the same access
//! checks, audit log and metrics. Messages are converted by their protobuf descriptors.

mod json;
mod probes;
mod routes;

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    future::{BoxFuture, Either},
    stream,
};
use holdfast_kernel::{
    access::{Caller, Required},
    context::NodeContext,
    gate::authentication,
};
use holdfast_proto::{bytes_codec::BytesCodec, limits};
use http::{
    HeaderValue, Method, Request, Response, StatusCode,
    header::{CONTENT_TYPE, ORIGIN},
};
use http_body_util::{BodyExt as _, Full, Limited, StreamBody};
use hyper::body::Frame;
use prost_reflect::MethodDescriptor;
use tonic::{Status, Streaming, body::Body, client::Grpc, metadata::MetadataMap};
use tower::{BoxError, Service};

use super::{
    error,
    protocol::{NEEDS_LEADER, UNKNOWN},
};

pub use self::probes::Probes;

/// Serves HTTP requests, and passes gRPC on.
#[derive(Clone)]
pub(super) struct Gateway<S> {
    grpc: S,
    context: Arc<NodeContext>,
    probes: Arc<Probes>,
}

impl<S> Service<Request<Body>> for Gateway<S>
where
    S: Service<
            Request<Body>,
            Response = Response<Body>,
            Future: Send,
            Error: Into<BoxError> + Send,
        > + Clone
        + Send
        + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.grpc.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let content = request.headers().get(CONTENT_TYPE);
        let is_grpc =
            content.is_some_and(|content| content.as_bytes().starts_with(b"application/grpc"));
        if is_grpc && request.version() == http::Version::HTTP_2 {
            return Either::Left(self.grpc.call(request));
        }
        let serving = self.clone().serve(request);
        Either::Right(Box::pin(async move {
            Ok(serving
                .await
                .unwrap_or_else(|status| refusal(&status, json::error(&status))))
        }))
    }
}

impl<S> Gateway<S>
where
    S: Service<
            Request<Body>,
            Response = Response<Body>,
            Future: Send,
            Error: Into<BoxError> + Send,
        > + Clone
        + Send
        + 'static,
{
    pub(super) fn new(grpc: S, context: Arc<NodeContext>, probes: Arc<Probes>) -> Self {
        Self {
            grpc,
            context,
            probes,
        }
    }

    async fn serve(self, request: Request<Body>) -> Result<Response<Body>, Status> {
        if let Some(response) = self.probes.answer(request.uri()) {
            return Ok(response);
        }
        let path = request.uri().path();
        if path == "/metrics" {
            self.admit(&request)?;
            return self.probes.metrics();
        }
        let method = routes::find(path).ok_or_else(|| {
            Status::not_found("Not Found; docs/reference/etcd.md lists the supported paths")
        })?;
        self.admit(&request)?;
        if request.method() != Method::POST {
            return Err(error::unimplemented("Method Not Allowed"));
        }
        let (output, is_stream) = (method.output(), method.is_server_streaming());
        let mut messages = match self.call_grpc(&method, request).await {
            Err(status) if is_stream => return Ok(refusal(&status, json::stream_error(&status))),
            result => result?,
        };
        if !is_stream {
            let message = messages.message().await?.ok_or_else(error::unexpected)?;
            return Ok(response(
                StatusCode::OK,
                JSON,
                full(json::response(output, message).await?),
            ));
        }
        // Clients take a renewal with status 200 and no TTL for an expired lease, so a failure needs its own status.
        let mut first = None;
        if method.name() == "LeaseKeepAlive" {
            first = messages.next().await;
        }
        if let Some(Err(status)) = &first {
            return Ok(refusal(status, json::stream_error(status)));
        }
        let messages = stream::iter(first).chain(messages);
        let results = messages.and_then(move |message| json::response(output.clone(), message));
        // One chunk for each line, because some clients parse chunks.
        let lines = results.map(|result| {
            let line = result.map_or_else(
                |status| json::stream_error(&status),
                |json| format!("{{\"result\":{json}}}"),
            );
            Ok::<_, Infallible>(Frame::data(Bytes::from(line + "\n")))
        });
        Ok(response(
            StatusCode::OK,
            JSON,
            Body::new(StreamBody::new(lines)),
        ))
    }

    /// Refuses unknown callers before their body is read, and records that.
    fn admit(&self, request: &Request<Body>) -> Result<(), Status> {
        let (context, path) = (&self.context, request.uri().path());
        let caller = Caller::among(request.extensions());
        let check = || {
            // Any web page can make a browser post to loopback, or use its client certificate.
            if request.headers().contains_key(ORIGIN) {
                return Err(Status::permission_denied(
                    "requests of web pages are refused; send no Origin header",
                ));
            }
            authentication::admit(context, &UNKNOWN, path, &caller)?;
            let met = caller.permit_now(context).meets(Required::Certificate);
            met.map_err(|denied| error::denied(&denied))
        };
        check().inspect_err(|refusal| context.audit.note_refusal(|| caller.who(), path, refusal))
    }

    async fn call_grpc(
        self,
        method: &MethodDescriptor,
        request: Request<Body>,
    ) -> Result<Streaming<Bytes>, Status> {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, MAX_BODY_BYTES).collect().await;
        let messages = json::requests(
            method.clone(),
            body.map_err(|_| error::too_large())?.to_bytes(),
        )
        .await?;
        let mut metadata = http::HeaderMap::new();
        for (from, to) in [
            ("grpc-metadata-hasleader", NEEDS_LEADER),
            ("grpc-timeout", "grpc-timeout"),
        ] {
            if let Some(value) = head.headers.get(from) {
                metadata.insert(to, value.clone());
            }
        }
        let request = tonic::Request::from_parts(
            MetadataMap::from_headers(metadata),
            head.extensions,
            stream::iter(messages),
        );
        let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
        let path = path
            .try_into()
            .expect("names in protobuf are valid in paths");
        let mut grpc = Grpc::new(self.grpc).max_decoding_message_size(usize::MAX);
        grpc.ready().await.map_err(|_| error::stopped())?;
        Ok(grpc
            .streaming(request, path, BytesCodec)
            .await?
            .into_inner())
    }
}

fn refusal(status: &Status, json: String) -> Response<Body> {
    response(json::http_status(status.code()), JSON, full(json))
}

fn response(status: StatusCode, content_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn full(text: String) -> Body {
    Body::new(Full::new(Bytes::from(text)))
}

const JSON: &str = "application/json";
/// The largest request fits as base64.
const MAX_BODY_BYTES: usize = limits::REQUEST_BYTES * 3 / 2;
