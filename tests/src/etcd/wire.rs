//! Calls of the etcd v3 API with arbitrary fields, also those that no client library sets.

use etcd_client::proto::{PbLeaseKeepAliveRequest, PbLeaseKeepAliveResponse};
use prost::Message;
use tonic::{
    Code, Request, Status,
    client::Grpc,
    codegen::{http::uri::PathAndQuery, tokio_stream},
    transport::Channel,
};
use tonic_prost::ProstCodec;

use super::gateway::Gateway;

/// How calls reach a node.
pub enum Wire {
    /// Protobuf over HTTP/2.
    Grpc(Channel),
    /// JSON over HTTP/1.1.
    Json(Gateway),
}

/// The error of a call, as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The gRPC code.
    pub code: Code,
    /// The exact message.
    pub text: String,
}

/// Calls a method once.
pub async fn call<Q, A>(wire: &Wire, method: &'static str, request: Q) -> Result<A, Refusal>
where
    Q: Message + 'static,
    A: Message + Default + 'static,
{
    let channel = match wire {
        Wire::Grpc(channel) => channel,
        Wire::Json(gateway) => return gateway.call(method, request).await,
    };
    let mut grpc = Grpc::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES);
    grpc.ready().await.map_err(unreachable)?;
    let path = PathAndQuery::from_static(method);
    let codec = ProstCodec::<Q, A>::default();
    let answered = grpc.unary(Request::new(request), path, codec).await;
    Ok(answered?.into_inner())
}

/// Renews a lease once, on a new stream.
pub async fn keep_alive(
    wire: &Wire,
    request: PbLeaseKeepAliveRequest,
) -> Result<PbLeaseKeepAliveResponse, Refusal> {
    const METHOD: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
    let Wire::Grpc(channel) = wire else {
        return call(wire, METHOD, request).await;
    };
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.map_err(unreachable)?;
    let path = PathAndQuery::from_static(METHOD);
    let requests = Request::new(tokio_stream::once(request));
    let answers = grpc
        .streaming(requests, path, ProstCodec::default())
        .await?;
    let first = answers.into_inner().message().await?;
    first.ok_or_else(|| Status::unavailable("the stream ended without an answer").into())
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Self {
        Self {
            code: status.code(),
            text: status.message().to_owned(),
        }
    }
}

fn unreachable(error: tonic::transport::Error) -> Refusal {
    Status::unavailable(error.to_string()).into()
}

/// Enough for a complete range in one response.
const MESSAGE_BYTES: usize = 64 << 20;
