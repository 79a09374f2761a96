//! Why an operation on an app has failed.

use holdfast_client::{ReadError, Revision, WriteError, internal::services::ServiceError};
use holdfast_model::record::Violation;
use holdfast_os::DirectoryError;

use crate::{AppName, Revert};

/// No message contains the content of a file.
#[derive(Debug, thiserror::Error)]
pub enum AppError {
    /// A definition, a manifest or a file cannot be used. The text says what to do.
    #[error("{0}")]
    Invalid(String),
    /// The manifest has changed since it was read, or another condition has failed.
    #[error("someone else has just changed the files of the app; nothing was changed, try again")]
    Conflict,
    /// A change has failed its trial.
    #[error("the change was reverted: {}", .0.reason)]
    Reverted(Revert),
    /// A restart was requested for an app whose agents cannot start its service.
    #[error("{0} has no unit, so --restart cannot restart it; nothing was published")]
    CannotRestart(AppName),
    /// The contents of an earlier revision cannot be read.
    #[error("cannot read the files of revision {0}: {1}")]
    Unreadable(Revision, Box<Self>),
    /// A path cannot be read or written.
    #[error(transparent)]
    Disk(#[from] DirectoryError),
    /// The store cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The store cannot be written.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl From<Violation> for AppError {
    fn from(violation: Violation) -> Self {
        Self::Invalid(violation.0)
    }
}

impl From<ServiceError> for AppError {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::Read(error) => error.into(),
            ServiceError::Write(error) => error.into(),
            ServiceError::Refused(violation) => violation.into(),
        }
    }
}

pub(crate) fn require(holds: bool, why: impl FnOnce() -> String) -> Result<(), AppError> {
    holds.then_some(()).ok_or_else(|| AppError::Invalid(why()))
}
