//! Errors as HTTP answers, in words for the customer.

use std::{error::Error, fmt::Display};

use axum::{http::StatusCode, response::Response};
use holdfast_server::client::{ReadError, Reason, SaveError, WriteError, config::FieldError};

pub(crate) type Answer<T = Response> = Result<T, Failure>;
type Failure = (StatusCode, String);

pub(crate) fn not_saved(error: SaveError) -> Failure {
    if let Some(error) = error.field_error() {
        return invalid(for_people(error));
    }
    match error {
        SaveError::Conflict => conflict(error),
        SaveError::Read(error @ ReadError::Unreachable { .. }) => not_read(error),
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
        WriteError::Unreachable { .. } => unavailable(NO_MAJORITY),
        WriteError::Unknown { .. } => unavailable(NOT_CONFIRMED),
        _ => unavailable(error),
    }
}

pub(crate) fn not_read(error: ReadError) -> Failure {
    match error {
        ReadError::Unreachable { .. } => unavailable(NO_MAJORITY),
        _ => unavailable(error),
    }
}

/// The page has shown a state that someone has changed since.
pub(crate) fn conflict(message: impl Display) -> Failure {
    (StatusCode::CONFLICT, message.to_string())
}

/// The page shows these lines, and repeats its request if the person agrees.
pub(crate) fn question(doubts: &[String]) -> Failure {
    (StatusCode::PRECONDITION_REQUIRED, doubts.join("\n"))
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

const NO_MAJORITY: &str =
    "too few nodes answer; check that they run and can reach each other, and try again";
const NOT_CONFIRMED: &str =
    "too few nodes have confirmed the change, but it may still take effect; check that they run";
