//! Forwarding of encoded requests by method path, for the agent.
//!
//! Not part of the public API. Invariants:
//! 1. Messages are forwarded unchanged. A write keeps the request id of its original client, and is
//!    applied once however often either side retries.
//! 2. The result of a write (not applied, or unknown) takes all attempts of this client into
//!    account.

mod stream;

use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::{limits, v1};
use http::uri::PathAndQuery;
use prost::Message as _;
use tonic::{
    Code, Response, Status,
    metadata::{MetadataMap, MetadataValue},
};

use crate::{
    Client,
    client::call::Call,
    error::Failure,
    reason::{describe, is_from_stranger},
    transport::{
        attempt::Attempt,
        generation::CheckedChannel,
        header::HasHeader,
        node::{Needs, Route},
    },
};
pub use holdfast_proto::bytes_codec::BytesCodec;

/// How to forward a call.
#[derive(Clone, Copy, Debug)]
pub struct Forwarding {
    /// Send it to the leader if known, otherwise to any server.
    pub to_leader: bool,
    /// A single server can answer it without a majority.
    pub is_local: bool,
    /// The call blocks on purpose, so a silent server is not considered frozen.
    pub waits: bool,
    /// For a stream that the caller may stop reading: it gets a connection of its own.
    pub is_isolated: bool,
    /// Limit for all attempts together.
    pub timeout: Duration,
}

/// Why a call could not be forwarded.
#[derive(Debug)]
pub enum NotForwarded {
    /// The server refused the request.
    Refused(Status),
    /// Not applied: no server or no majority accepted it. Holds the last failure.
    Unreachable(String),
    /// May have been applied. Holds the last failure.
    Unknown(String),
    /// The TLS or identity check failed between this client and the servers.
    Untrusted(String),
}

/// An encoded response and its decoded header.
struct EncodedResponse {
    header: Option<v1::Header>,
    metadata: MetadataMap,
    message: Bytes,
}

/// The header field that all responses share.
#[derive(prost::Message)]
struct ResponseHeader {
    #[prost(message, optional, tag = "1")]
    header: Option<v1::Header>,
}

impl HasHeader for EncodedResponse {
    fn header(&self) -> Option<&v1::Header> {
        self.header.as_ref()
    }
}

impl Client {
    /// Forwards a unary call.
    #[doc(hidden)]
    pub async fn forward(
        &self,
        path: &PathAndQuery,
        message: Bytes,
        options: Forwarding,
    ) -> Result<Response<Bytes>, NotForwarded> {
        let attempt_timeout = if options.waits {
            options.timeout
        } else {
            self.options().attempt_timeout.min(options.timeout)
        };
        let call = Call {
            route: options.route(self),
            needs: options.needs(),
            timeout: options.timeout,
            attempt_timeout,
            hedge: !options.waits,
            bytes: 0,
            is_budgeted: true,
        };
        let answer = self
            .call(call.carrying(message.len()), |attempt| {
                let request = attempt.request(message.clone());
                let path = path.clone();
                async move {
                    send(&attempt, path, request)
                        .await
                        .map_err(stranger_as_down)
                }
            })
            .await?;
        let mut response = Response::new(answer.message.message);
        *response.metadata_mut() = answer.message.metadata;
        Ok(response)
    }
}

async fn send(
    attempt: &Attempt,
    path: PathAndQuery,
    request: tonic::Request<Bytes>,
) -> Result<Response<EncodedResponse>, Status> {
    let mut grpc = grpc_client(attempt).await?;
    let response = grpc.unary(request, path, BytesCodec).await?;
    let (metadata, message, extensions) = response.into_parts();
    // A response that this version cannot decode is still forwarded.
    let header = ResponseHeader::decode(message.clone()).ok();
    let raw = EncodedResponse {
        header: header.and_then(|response| response.header),
        metadata: metadata.clone(),
        message,
    };
    Ok(Response::from_parts(metadata, raw, extensions))
}

/// A server of another cluster, as on a reinstalled host, must not keep the agent from using its mirrors.
fn stranger_as_down(status: Status) -> Status {
    if is_from_stranger(&status) {
        refusal(Code::Unavailable, "wrong_cluster", describe(&status))
    } else {
        status
    }
}

/// A gRPC client for encoded messages.
async fn grpc_client(attempt: &Attempt) -> Result<tonic::client::Grpc<CheckedChannel>, Status> {
    let mut grpc = tonic::client::Grpc::new(attempt.channel())
        .max_decoding_message_size(limits::MESSAGE_BYTES)
        .max_encoding_message_size(limits::MESSAGE_BYTES);
    // The same status as from the generated clients; it is classified by its source.
    grpc.ready()
        .await
        .map_err(|error| Status::unknown(format!("the connection was not ready: {error}")))?;
    Ok(grpc)
}

impl Forwarding {
    fn route(&self, client: &Client) -> Route {
        if self.to_leader {
            Route::Leader
        } else {
            client.read_call().route
        }
    }

    fn needs(&self) -> Needs {
        if self.is_local {
            Needs::Node
        } else {
            Needs::Majority
        }
    }
}

impl From<Failure> for NotForwarded {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(status) => Self::Refused(status),
            Failure::Unreachable { last, .. } => Self::Unreachable(last),
            Failure::Unknown { last, .. } => Self::Unknown(last),
            Failure::Untrusted { message } => Self::Untrusted(message),
        }
    }
}

/// A status with a machine-readable reason.
pub fn refusal(code: Code, reason: &'static str, message: impl Into<String>) -> Status {
    let mut status = Status::new(code, message);
    status
        .metadata_mut()
        .insert(crate::reason::REASON, MetadataValue::from_static(reason));
    status
}
