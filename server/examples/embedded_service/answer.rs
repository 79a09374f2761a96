//! Errors as HTTP answers, in words for the customer.

use std::error::Error;

use axum::{http::StatusCode, response::Response};
use holdfast_server::client::{ReadError, Reason, SaveError, WriteError, config::FieldError};

pub(crate) type Answer<T = Response> = Result<T, Failure>;
type Failure = (StatusCode, String);

pub(crate) fn not_saved(error: SaveError) -> Failure {
    if let Some(error) = error.field_error() {
        return invalid(for_people(error));
    }
    match error {
        SaveError::Conflict => (StatusCode::CONFLICT, error.to_string()),
        SaveError::Read(ReadError::Unreachable { .. }) => unavailable(error),
        SaveError::Write(error) => not_written(error),
        _ => invalid(error),
    }
}

pub(crate) fn not_written(error: WriteError) -> Failure {
    match error {
        WriteError::Invalid { message }
        | WriteError::Refused {
            reason: Reason::Invalid | Reason::TooLarge,
            message,
        } => invalid(message),
        _ => unavailable(error),
    }
}

/// People count the entries of a list from 1.
pub(crate) fn for_people(error: &FieldError) -> String {
    let parts = error.path().map(|part| match part.parse::<usize>() {
        Ok(position) => (position + 1).to_string(),
        Err(_) => part.replace('_', " "),
    });
    format!("{}: {}", Vec::from_iter(parts).join(" › "), error.message())
}

pub(crate) fn invalid(error: impl Into<Box<dyn Error + Send + Sync>>) -> Failure {
    (StatusCode::UNPROCESSABLE_ENTITY, with_causes(error.into()))
}

pub(crate) fn unavailable(error: impl Into<Box<dyn Error + Send + Sync>>) -> Failure {
    (StatusCode::SERVICE_UNAVAILABLE, with_causes(error.into()))
}

fn with_causes(error: Box<dyn Error + Send + Sync>) -> String {
    format!("{:#}", anyhow::Error::from_boxed(error))
}
