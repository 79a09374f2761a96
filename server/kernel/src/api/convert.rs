//! Conversions between the messages of the API and the store's types.

use bytes::Bytes;
use holdfast_core::{State, VersionMeta};
use holdfast_proto::{Key, KeyRange, LeaseId, Value, limits, v1};
use tonic::Status;

use crate::status::{Reason, invalid};

/// Converts a version for clients.
pub fn version(state: &State, key: &Key, meta: &VersionMeta, value: Option<Value>) -> v1::Entry {
    // Also without values, so that clients can tell secrets.
    let value = if state.serves_as_secret(key, meta) {
        Some(Value::Sealed(Bytes::new()))
    } else {
        value
    };
    v1::Entry {
        value: value.map(Into::into),
        ..meta.to_wire(key)
    }
}

/// Returns an upper bound for the encoded size of an entry.
pub fn size(entry: &v1::Entry) -> usize {
    prost::Message::encoded_len(entry) + 8
}

/// Parses the range of a request.
pub fn range(wire: Option<v1::KeyRange>) -> Result<KeyRange, Status> {
    let wire = wire.ok_or_else(|| invalid("the request has no key range"))?;
    if wire.end.is_empty() {
        key(wire.key.clone())?;
    }
    if wire.key.len() > limits::KEY_BYTES + 1 || wire.end.len() > limits::KEY_BYTES + 1 {
        return Err(Reason::TooLarge.status(format!(
            "a bound of the range exceeds the maximum length of a key, {} bytes",
            limits::KEY_BYTES
        )));
    }
    Ok(KeyRange::from(wire))
}

/// Parses the key of a request.
pub fn key(bytes: bytes::Bytes) -> Result<Key, Status> {
    Key::new(bytes).map_err(|error| match error {
        holdfast_proto::KeyError::TooLong { .. } => Reason::TooLarge.status(error.to_string()),
        _ => invalid(error),
    })
}

/// Parses the lease of a request.
pub(crate) fn lease(number: u64) -> Result<LeaseId, Status> {
    LeaseId::new(number).ok_or_else(|| invalid("the request has no lease; grant one first"))
}

/// The result has the wrong type, because the request id was used for two requests.
pub fn unexpected() -> Status {
    Reason::Invalid.status(
        "this request id was already used for another kind of request; use a new sequence number for \
         each request",
    )
}
