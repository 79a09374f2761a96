//! Forwards calls to the servers, and describes failures to the caller.

use std::time::Duration;

use bytes::Bytes;
use holdfast_client::internal::forward::{Forwarding, NotForwarded};
use holdfast_proto::{Key, KeyRange, reason::Reason, v1};
use http::uri::PathAndQuery;
use prost::Message as _;
use tonic::{
    Code, Response, Status,
    metadata::{KeyAndValueRef, MetadataMap},
};

use super::{
    Shared,
    access::{self, AuthenticatedPeer, Route},
    offline,
    reachability::show_last_error,
};

/// Forwards a request and returns the server's response unchanged.
pub(super) async fn forward(
    shared: &Shared,
    path: &PathAndQuery,
    route: Route,
    message: Bytes,
    timeout: Duration,
) -> Result<Response<Bytes>, Status> {
    let how = Forwarding {
        to_leader: matches!(route, Route::Write | Route::WriteAndWait),
        is_local: route == Route::ReadLocal,
        waits: route == Route::WriteAndWait,
        is_isolated: false,
        timeout: match route {
            // Clients start with such a call, so it should fail fast during an outage.
            Route::ReadLocal if shared.reachability.is_unreachable() => timeout.min(OUTAGE_TIMEOUT),
            _ => timeout,
        },
    };
    send(shared, path, message, how)
        .await
        .map_err(|error| failed(shared, error, how.to_leader, String::new()))
}

/// Reads a range from a server. With local consistency, the agent's mirrors answer if no server does, or if the server
/// has missed a change that they have.
pub(super) async fn range(
    shared: &Shared,
    path: &PathAndQuery,
    message: Bytes,
    timeout: Duration,
) -> Result<Response<Bytes>, Status> {
    let request = v1::RangeRequest::decode(message.clone())
        .map_err(|_| Reason::Invalid.status("the request is malformed"))?;
    let is_local = request.consistency() == v1::Consistency::Local;
    let range = KeyRange::from(request.range.clone().unwrap_or_default());
    if is_local {
        shared.mirrors.until_started(&range).await;
    }
    let of_mirror = || offline::range(shared, &request).map(|copy| encode(&copy));
    let is_behind = |response: &Response<Bytes>| {
        v1::RangeResponse::decode(response.get_ref().clone())
            .is_ok_and(|page| shared.mirrors.is_ahead_of(&range, page.revision))
    };
    match send_unless_offline(shared, path, message, is_local, timeout).await {
        Ok(response) if is_local && request.revision == 0 && is_behind(&response) => of_mirror(),
        Ok(response) => Ok(response),
        Err(NotForwarded::Refused(status)) if is_local && status.code() == Code::OutOfRange => {
            of_mirror().map_err(|_| server_error(&status))
        }
        Err(NotForwarded::Refused(status)) => Err(server_error(&status)),
        Err(NotForwarded::Unreachable(_) | NotForwarded::Unknown(_)) if is_local => of_mirror(),
        Err(error) => {
            let alternative = offline::alternative(shared, &range);
            Err(failed(shared, error, false, alternative))
        }
    }
}

/// Opens a secret on a server, which records the caller or, if no server responds with it, from the agent's mirrors.
pub(super) async fn reveal(
    shared: &Shared,
    path: &PathAndQuery,
    message: Bytes,
    caller: &AuthenticatedPeer,
    timeout: Duration,
) -> Result<Response<Bytes>, Status> {
    let mut request: v1::RevealRequest =
        access::decode(&message).map_err(|denial| denial.status(caller))?;
    // A specific version is the same everywhere.
    let is_local = request.consistency() == v1::Consistency::Local || request.revision != 0;
    if request.consistency() == v1::Consistency::Local {
        shared
            .mirrors
            .until_started(&KeyRange::prefix(&request.key))
            .await;
    }
    let caller = caller.peer.to_string();
    let response = reveal_for(shared, path, request.clone(), &caller, is_local, timeout).await;
    if request.consistency() != v1::Consistency::Local || !is_outdated(shared, &request, &response)
    {
        return response;
    }
    // A quorum comes first, because only servers write the audit log.
    request.set_consistency(v1::Consistency::Linearizable);
    match reveal_for(shared, path, request.clone(), &caller, false, LOCAL_TIMEOUT).await {
        Err(status) if status.code() == Code::Unavailable => {
            // "Not found" has no revision: the node may also be ahead of the copy.
            if response.is_err() && request.revision == 0 && is_deleted(shared, &request.key).await
            {
                return response;
            }
            name_caller(&mut request, &caller);
            offline::reveal(shared, &request).map(|copy| encode(&copy))
        }
        response => response,
    }
}

/// Whether a key is missing in the newest state that is available without a quorum.
async fn is_deleted(shared: &Shared, key: &Bytes) -> bool {
    let request = v1::RangeRequest {
        range: Some(v1::KeyRange {
            key: key.clone(),
            end: Bytes::new(),
        }),
        count_only: true,
        consistency: v1::Consistency::Local.into(),
        ..v1::RangeRequest::default()
    };
    let path = PathAndQuery::from_static("/holdfast.v1.Kv/Range");
    let response = range(shared, &path, request.encode_to_vec().into(), LOCAL_TIMEOUT).await;
    response.is_ok_and(|it| {
        v1::RangeResponse::decode(it.into_inner()).is_ok_and(|page| page.count == 0)
    })
}

/// Whether a node has missed a change of a secret that the agent's mirrors have.
fn is_outdated(
    shared: &Shared,
    request: &v1::RevealRequest,
    response: &Result<Response<Bytes>, Status>,
) -> bool {
    let Ok(key) = Key::new(&request.key) else {
        return false;
    };
    let Some((view, _)) = shared.mirrors.copy(&KeyRange::single(&key), 0) else {
        return false;
    };
    let known = view.get(key.as_bytes()).map(|entry| entry.modified.get());
    match response {
        Ok(response) => v1::RevealResponse::decode(response.get_ref().clone()).is_ok_and(|it| {
            let reached = it.header.unwrap_or_default().revision;
            // A key that the copy lacks was deleted by its last change at the latest.
            request.revision == 0 && reached < known.unwrap_or(view.changed())
        }),
        Err(status) => {
            known.is_some() && matches!(status.code(), Code::OutOfRange | Code::NotFound)
        }
    }
}

/// Adds the caller to the reason for the audit log.
pub(super) fn name_caller(request: &mut v1::RevealRequest, caller: &str) {
    request.reason_is_generated = request.reason.trim().is_empty();
    request.reason = match request.reason.trim() {
        "" => caller.to_owned(),
        reason => format!("{caller}: {reason}"),
    };
}

fn encode(message: &impl prost::Message) -> Response<Bytes> {
    Response::new(message.encode_to_vec().into())
}

/// Like [`reveal`], for a caller with this description. `is_local`: a mirror may answer.
pub(super) async fn reveal_for(
    shared: &Shared,
    path: &PathAndQuery,
    mut request: v1::RevealRequest,
    caller: &str,
    is_local: bool,
    timeout: Duration,
) -> Result<Response<Bytes>, Status> {
    name_caller(&mut request, caller);
    let message = request.encode_to_vec().into();
    let response = send_unless_offline(shared, path, message, is_local, timeout).await;
    match response {
        Ok(response) => Ok(response),
        Err(NotForwarded::Refused(status)) => Err(server_error(&status)),
        // The audit log does not record secrets that are opened from a mirror, so a short timeout of the caller is
        // not enough: the servers must be known to be unreachable.
        Err(NotForwarded::Unreachable(_) | NotForwarded::Unknown(_))
            if is_local && shared.reachability.is_unreachable() =>
        {
            offline::reveal(shared, &request).map(|copy| encode(&copy))
        }
        Err(error) => {
            let alternative = match shared.mirrors.revealing(&KeyRange::prefix(request.key)) {
                Some(_) => "; its copy is available with local consistency (kvctl: --local)",
                None => "",
            };
            Err(failed(shared, error, false, alternative.to_owned()))
        }
    }
}

/// Sends a read to a server. If local consistency suffices, it fails fast, so that a mirror can be used instead.
async fn send_unless_offline(
    shared: &Shared,
    path: &PathAndQuery,
    message: Bytes,
    is_local: bool,
    timeout: Duration,
) -> Result<Response<Bytes>, NotForwarded> {
    if is_local && shared.reachability.is_unreachable() {
        return Err(NotForwarded::Unreachable(String::new()));
    }
    let how = Forwarding {
        to_leader: false,
        is_local,
        waits: false,
        is_isolated: false,
        timeout: if is_local {
            timeout.min(LOCAL_TIMEOUT)
        } else {
            timeout
        },
    };
    send(shared, path, message, how).await
}

pub(super) async fn send(
    shared: &Shared,
    path: &PathAndQuery,
    message: Bytes,
    how: Forwarding,
) -> Result<Response<Bytes>, NotForwarded> {
    match shared.client.forward(path, message, how).await {
        Ok(response) => {
            shared.reachability.mark_reachable();
            let metadata = api_metadata(response.metadata());
            let mut forwarded = Response::new(response.into_inner());
            *forwarded.metadata_mut() = metadata;
            Ok(forwarded)
        }
        Err(NotForwarded::Refused(status)) => {
            shared.reachability.mark_reachable();
            Err(NotForwarded::Refused(status))
        }
        Err(error) => {
            // A shorter timeout of the caller does not show that servers are unreachable.
            if how.is_local && how.timeout >= LOCAL_TIMEOUT {
                shared.reachability.mark_unreachable();
            }
            Err(error)
        }
    }
}

/// The error for a call without a response. `is_write`: the call may have changed something. `alternative` is
/// appended to the message.
pub(super) fn failed(
    shared: &Shared,
    error: NotForwarded,
    is_write: bool,
    alternative: String,
) -> Status {
    match error {
        NotForwarded::Refused(status) => server_error(&status),
        NotForwarded::Unknown(last) if is_write => Reason::UnknownOutcome.status(format!(
            "the agent of this node received no response (last error: {last}); the write may or may not have \
             been applied, repeat the same request to find out"
        )),
        NotForwarded::Unreachable(last) | NotForwarded::Unknown(last) => {
            let last = show_last_error(&last);
            let message = format!(
                "the agent of this node received no response{last}: {}; nothing was changed{alternative}",
                shared.reachability.outage()
            );
            Reason::NoQuorum.status(message)
        }
        NotForwarded::Untrusted(message) => Status::unauthenticated(format!(
            "the certificate check between the agent of this node and the servers failed: {message}"
        )),
    }
}

/// A server's error with its details and API metadata.
fn server_error(status: &Status) -> Status {
    let details = Bytes::copy_from_slice(status.details());
    let metadata = api_metadata(status.metadata());
    Status::with_details_and_metadata(status.code(), status.message(), details, metadata)
}

/// A message of a forwarded stream.
pub(super) fn item(message: Result<Bytes, Status>) -> Result<Bytes, Status> {
    message.map_err(|status| server_error(&status))
}

/// Keeps the metadata of the API; the rest belongs to the connection between agent and server.
pub(super) fn api_metadata(metadata: &MetadataMap) -> MetadataMap {
    let mut kept = MetadataMap::new();
    for entry in metadata.iter() {
        if let KeyAndValueRef::Ascii(key, value) = entry
            && key.as_str().starts_with("holdfast-")
        {
            kept.insert(key.clone(), value.clone());
        }
    }
    kept
}

/// How long a server may take if the agent can answer from a mirror instead.
pub(super) const LOCAL_TIMEOUT: Duration = Duration::from_secs(2);
const OUTAGE_TIMEOUT: Duration = Duration::from_millis(300);
