//! What most handlers need from a request.

use std::time::Instant;

use tonic::Request;

use crate::{access::Caller, context::deadline};

/// Returns the message of a short call, its caller and its [deadline](deadline::of).
pub fn unpack<T>(request: Request<T>) -> (T, Caller, Instant) {
    let deadline = deadline::of(request.metadata());
    let caller = Caller::of(&request);
    (request.into_inner(), caller, deadline)
}
