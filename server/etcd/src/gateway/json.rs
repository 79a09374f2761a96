//! Messages and errors as JSON: field names as in protobuf, bytes as base64, 64-bit numbers as strings, no default values.

use bytes::Bytes;
use holdfast_kernel::api::history::on_blocking_thread;
use http::StatusCode;
use prost::Message as _;
use prost_reflect::{
    DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use serde_json::json;
use tonic::{Code, Status};

use crate::error;

/// Encodes the body of a request. For a stream it may contain several messages, one after the other.
pub(super) async fn requests(method: MethodDescriptor, body: Bytes) -> Result<Vec<Bytes>, Status> {
    let converting = convert(body, move |body| {
        let options = DeserializeOptions::new().deny_unknown_fields(false);
        let max = if method.is_client_streaming() {
            MAX_MESSAGES
        } else {
            1
        };
        let mut documents =
            serde_json::Deserializer::from_slice(&body).into_iter::<&serde_json::value::RawValue>();
        let messages = documents.by_ref().take(max).map(|document| {
            let mut json = serde_json::Deserializer::from_str(document?.get());
            let message =
                DynamicMessage::deserialize_with_options(method.input(), &mut json, &options)?;
            Ok(Bytes::from(message.encode_to_vec()))
        });
        let mut messages = messages
            .collect::<serde_json::Result<Vec<_>>>()
            .map_err(|error| {
                Status::invalid_argument(format!(
                    "invalid {}: {error}; keys and values are base64",
                    method.input().name()
                ))
            })?;
        if documents.next().is_some() {
            return Err(Status::invalid_argument(format!(
                "the body has more than {max} JSON documents; send several requests"
            )));
        }
        if messages.is_empty() && !method.is_client_streaming() {
            messages.push(Bytes::new());
        }
        Ok(messages)
    });
    converting.await
}

/// Decodes a response.
pub(super) async fn response(
    descriptor: MessageDescriptor,
    message: Bytes,
) -> Result<String, Status> {
    let converting = convert(message, |message| {
        let message =
            DynamicMessage::decode(descriptor, message).map_err(|_| error::unexpected())?;
        let options = SerializeOptions::new().use_proto_field_name(true);
        if is_at_revision_zero(&message) {
            // etcd starts at revision 1, so clients expect the field even in an empty store.
            let json = message.serialize_with_options(serde_json::value::Serializer, &options);
            let mut json = json.map_err(|_| error::unexpected())?;
            json["header"]["revision"] = "0".into();
            return Ok(json.to_string());
        }
        let mut json = serde_json::Serializer::new(Vec::new());
        message
            .serialize_with_options(&mut json, &options)
            .map_err(|_| error::unexpected())?;
        String::from_utf8(json.into_inner()).map_err(|_| error::unexpected())
    });
    converting.await
}

fn is_at_revision_zero(message: &DynamicMessage) -> bool {
    let header = message.get_field_by_name("header");
    let header = header.as_ref().and_then(|header| header.as_message());
    message.has_field_by_name("header")
        && header.is_some_and(|header| !header.has_field_by_name("revision"))
}

/// Has the fields of all versions of etcd: clients for 3.5 and earlier read `error`.
pub(super) fn error(status: &Status) -> String {
    json!({ "error": status.message(), "code": status.code() as i32, "message": status.message() })
        .to_string()
}

/// Like [`error()`], for the end of a stream.
pub(super) fn stream_error(status: &Status) -> String {
    let (code, http) = (status.code() as i32, http_status(status.code()));
    let error = json!({
        "code": code,
        "message": status.message(),
        "grpc_code": code,
        "http_code": http.as_u16(),
        "http_status": http.canonical_reason(),
    });
    json!({ "error": error }).to_string()
}

pub(super) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}

/// Converts large messages on another thread, so that they delay no heartbeat.
async fn convert<T: Send + 'static>(
    bytes: Bytes,
    work: impl FnOnce(Bytes) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if bytes.len() > MAX_INLINE_BYTES {
        on_blocking_thread(move || work(bytes)).await
    } else {
        work(bytes)
    }
}

/// As many as a stream can have watches.
const MAX_MESSAGES: usize = 10_000;
const MAX_INLINE_BYTES: usize = 32 * 1024;
