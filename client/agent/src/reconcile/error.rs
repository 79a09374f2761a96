//! Errors of a single run.

use holdfast_client::ReadError;

use crate::install::RecordError;

/// Why a set could not be brought up to date.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReconcileError {
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("{0}")]
    NotInstalled(String),
    #[error("the hook failed: {0}")]
    Hook(String),
}
