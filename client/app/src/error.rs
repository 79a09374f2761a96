//! Why an operation on an app has failed.

use holdfast_client::{ReadError, WriteError};
use holdfast_model::record::Violation;
use holdfast_os::DirectoryError;

/// No message contains the content of a file.
#[derive(Debug, thiserror::Error)]
pub enum AppError {
    /// A definition, a manifest or a file cannot be used. The text says what to do.
    #[error("{0}")]
    Invalid(String),
    /// The manifest has changed since it was read, or another condition has failed.
    #[error("someone else has just changed the files of the app; nothing was changed, try again")]
    Conflict,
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

pub(crate) fn require(holds: bool, why: impl FnOnce() -> String) -> Result<(), AppError> {
    holds.then_some(()).ok_or_else(|| AppError::Invalid(why()))
}
